//! Tests which fields make which request, and the errors for invalid ones.

use api::limits::{RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX};
use axum::http::StatusCode;
use proptest::prelude::*;

use super::*;
use crate::command::parse::parse;

const VALUE_BYTES_MAX: usize = 1000;

fn read(body: &str) -> Result<CheckedCommand, HttpError> {
    let body = Bytes::copy_from_slice(body.as_bytes());
    check_fields(&body, None)
}

fn check_fields(body: &Bytes, requested: Option<Consistency>) -> Result<CheckedCommand, HttpError> {
    let fields = parse(body)?;
    check(Verb::for_action(fields.action.as_deref())?, fields, body, VALUE_BYTES_MAX, requested)
}

fn action(body: &str) -> Action {
    read(body).unwrap_or_else(|error| panic!("{body}: {error:?}")).action
}

/// The action of a request in collection `c` with these further fields.
fn of(action_name: &str, payload: &str) -> Action {
    action(&request(action_name, payload))
}

fn request(action: &str, payload: &str) -> String {
    let comma = if payload.is_empty() { "" } else { "," };
    format!(r#"{{"action":"{action}","payload":{{"collection":"c"{comma}{payload}}}}}"#)
}

fn write(operation: Operation) -> Action {
    Action::Write(Write::new("c".to_owned(), operation, VALUE_BYTES_MAX).unwrap())
}

fn put(condition: Condition) -> Action {
    let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
    write(Operation::Put { key, value, condition })
}

#[test]
fn values_without_a_key_are_found_under_their_hash() {
    let (key, value) = (api::shard::key_of_value("c", b"v"), Bytes::from_static(b"v"));
    let (k, v) = (key.clone(), value.clone());
    let by_value = write(Operation::PutValue { key: k, value: v });
    assert_eq!(of("put", r#""value":"v""#), by_value);
    let (k, v) = (key.clone(), value.clone());
    assert_eq!(of("get", r#""value":"v""#), Action::GetValue { key: k, value: v });
    let by_value = write(Operation::DeleteValue { key, value });
    assert_eq!(of("delete", r#""value":"v""#), by_value);
}

#[test]
fn conditions_are_what_the_fields_say() {
    let of_fields = |action, fields| of(action, &format!(r#""key":"k","value":"v"{fields}"#));
    assert_eq!(of_fields("put", ""), put(Condition::Always));
    assert_eq!(of_fields("put", r#","if_version":0"#), put(Condition::Absent));
    assert_eq!(of_fields("put", r#","if_version":7"#), put(Condition::Version(7)));
    assert_eq!(of_fields("cas", r#","if_version":0"#), put(Condition::Absent));
    assert_eq!(of_fields("cas", r#","if_version":7"#), put(Condition::Version(7)));
    assert_eq!(of_fields("cas", r#","expected":null"#), put(Condition::Absent));
    let value = |text: &'static str| put(Condition::Value(Bytes::from_static(text.as_bytes())));
    assert_eq!(of_fields("cas", r#","expected":"e""#), value("e"));
    assert_eq!(of_fields("cas", r#","expected":"""#), value(""));
    let key = Bytes::from_static(b"k");
    let condition = Condition::Version(7);
    let delete = write(Operation::Delete { key, condition });
    assert_eq!(of("delete", r#""key":"k","if_version":7"#), delete);
}

#[test]
fn ranges_go_by_value_unless_a_key_is_there() {
    let bounds = Bounds {
        start: Bytes::from_static(b"a"),
        end: Some(Bytes::from_static(b"z")),
        prefix: Bytes::from_static(b"p"),
    };
    let scan = |range, limit| Action::Scan { range, limit, cursor: None };
    let fields = r#""end":"z","prefix":"p""#;
    let by_value = of("range", &format!(r#""value":"a",{fields}"#));
    assert_eq!(by_value, scan(Range::Values(bounds.clone()), RANGE_ROWS_DEFAULT));
    let by_key = of("range", &format!(r#""key":"a","value":"",{fields},"limit":2"#));
    assert_eq!(by_key, scan(Range::Keys(bounds), 2));
    let all = scan(Range::Values(Bounds::default()), RANGE_ROWS_DEFAULT);
    assert_eq!(of("range", ""), all);
    let all = scan(Range::Keys(Bounds::default()), RANGE_ROWS_MAX);
    assert_eq!(of("range", r#""key":"","limit":10000"#), all);
    let found = of("find", r#""value":"v","cursor":"here""#);
    let range = Range::Value(Bytes::from_static(b"v"));
    let cursor = Some("here".to_owned());
    assert_eq!(found, Action::Scan { range, limit: RANGE_ROWS_DEFAULT, cursor });
}

#[test]
fn the_catalogues_actions_take_rdbv2s_superfluous_fields() {
    assert_eq!(action(r#"{"action":"list collections"}"#), Action::List);
    assert_eq!(of("list collections", r#""value":"x""#), Action::List);
    assert_eq!(of("drop collection", r#""value":"x""#), Action::Drop);
    assert_eq!(of("create collection", r#""value":"""#), Action::Create(None));
}

#[test]
fn errors_name_the_field_and_what_to_do() {
    let key = "k".repeat(KEY_BYTES_MAX + 1);
    let long_key = format!(r#""key":"{key}""#);
    let cases = [
        ("get", r#""key":"k","value":"v""#, "payload.key and payload.value are both given"),
        ("get", "", "payload.value is missing or empty: give a value, or a payload.key"),
        ("get", r#""key":"""#, "payload.key is empty: give 1 to 1536 bytes"),
        ("get", &long_key, "payload.key is too long: at most 1536 bytes"),
        ("range", &long_key, "payload.key is too long: at most 1536 bytes"),
        ("put", r#""value":"""#, "payload.value is missing or empty"),
        ("put", r#""key":"k""#, "payload.value is missing or empty"),
        ("put", r#""value":"v","if_version":1"#, "payload.if_version is given without payload.key"),
        ("put", r#""value":"v","expected":null"#, "expected means nothing to this action"),
        ("put", r#""value":"v","ttl_ms":0"#, "ttl_ms must be in 1..="),
        ("put", r#""value":"v","ttl_ms":1,"lease":"1""#, "ttl_ms and lease are both given"),
        ("put", r#""value":"v","lease":"x""#, "payload.lease is invalid"),
        ("delete", r#""key":"k","ttl_ms":1"#, "ttl_ms means nothing to this action"),
        ("delete", r#""key":"k","if_version":0"#, "payload.if_version is 0, which means no row"),
        ("append", r#""value":"v""#, "payload.key is missing"),
        ("append", r#""key":"k","value":"v","if_version":1"#, "if_version means nothing"),
        ("cas", r#""key":"k","value":"v""#, "payload.expected is missing"),
        ("cas", r#""value":"v","expected":null"#, "payload.key is missing"),
        ("cas", r#""key":"k","value":"v","expected":"e","if_version":1"#, "are both given"),
        ("put", r#""key":"k","value":"v","by":1"#, "by means nothing to this action"),
        ("put", r#""key":"k","value":"v","layout":"ordered""#, "layout means nothing"),
        ("create collection", r#""layout":"sorted""#, "payload.layout must be hashed or ordered"),
        ("drop collection", r#""key":"k""#, "key means nothing to this action"),
        ("range", r#""limit":0"#, "payload.limit must be in 1..=10000"),
        ("range", r#""limit":10001"#, "payload.limit must be in 1..=10000"),
        ("range", r#""key":"a","value":"b""#, "payload.key and payload.value are both given"),
        ("find", "", "payload.value is missing or empty"),
        ("get", r#""key":"k","consistency":"weak""#, "consistency is unknown"),
        ("fly", "", "action is unknown: give one of put, get"),
    ];
    for (action, payload, expected) in cases {
        let error = read(&request(action, payload)).unwrap_err();
        assert_eq!(error.status, StatusCode::BAD_REQUEST, "{action} {payload}");
        assert!(error.text.contains(expected), "{action} {payload}: {}", error.text);
    }
    for body in ["{}", r#"{"action":""}"#, r#"{"payload":{"collection":"c"}}"#] {
        assert!(read(body).unwrap_err().text.starts_with("action is missing"), "{body}");
    }
    for payload in ["{}", r#"{"collection":""}"#, "null"] {
        let body = format!(r#"{{"action":"put","payload":{payload}}}"#);
        let error = read(&body).unwrap_err();
        assert!(error.text.starts_with("payload.collection is missing or empty"), "{body}");
    }
}

#[test]
fn limits_hold_to_the_byte() {
    let value = |bytes: usize| request("put", &format!(r#""value":"{}""#, "v".repeat(bytes)));
    assert!(read(&value(VALUE_BYTES_MAX)).is_ok());
    let error = read(&value(VALUE_BYTES_MAX + 1)).unwrap_err();
    assert_eq!(error.status, StatusCode::PAYLOAD_TOO_LARGE);
    assert!(error.text.contains("at most 1000 bytes (setting limits.value_bytes_max)"));
    let key = |bytes: usize| request("get", &format!(r#""key":"{}""#, "k".repeat(bytes)));
    assert!(read(&key(KEY_BYTES_MAX)).is_ok());
    assert!(read(&key(KEY_BYTES_MAX + 1)).is_err());
    let name = |bytes: usize| {
        let name = "\u{fc}".repeat(bytes / 2);
        format!(r#"{{"action":"create collection","payload":{{"collection":"{name}"}}}}"#)
    };
    assert!(read(&name(254)).is_ok());
    assert!(read(&name(256)).is_err());
}

#[test]
fn field_and_query_may_name_one_consistency() {
    let body = Bytes::from(request("get", r#""key":"k","consistency":"stale""#));
    let check = |requested| check_fields(&body, requested);
    assert_eq!(check(None).unwrap().consistency, Consistency::Stale);
    assert_eq!(check(Some(Consistency::Stale)).unwrap().consistency, Consistency::Stale);
    assert!(check(Some(Consistency::Linearizable)).is_err());
}

proptest! {
    #[test]
    fn any_parsed_command_becomes_a_request_or_a_client_error(
        action in prop::sample::select(vec![
            "put", "get", "delete", "append", "cas", "range", "find", "create collection",
            "drop collection", "list collections", "fly", "",
        ]),
        fields in prop::collection::btree_map(
            prop::sample::select(vec![
                "collection", "value", "key", "expected", "end", "prefix", "cursor", "consistency",
            ]),
            ".{0,3}",
            0..8,
        ),
        numbers in prop::collection::btree_map(
            prop::sample::select(vec!["if_version", "limit"]), any::<u64>(), 0..2,
        ),
    ) {
        let mut payload = serde_json::Map::new();
        payload.extend(fields.into_iter().map(|(name, text)| (name.to_owned(), text.into())));
        payload.extend(numbers.into_iter().map(|(name, n)| (name.to_owned(), n.into())));
        let body = serde_json::json!({ "action": action, "payload": payload }).to_string();
        if let Err(error) = read(&body) {
            prop_assert!(error.status.is_client_error());
        }
    }
}

#[test]
fn the_error_for_an_unknown_action_lists_all_actions() {
    assert_eq!(
        read(&request("sing", "")).unwrap_err().text,
        "action is unknown: give one of put, get, delete, append, increment, cas, range, find, \
         \"create collection\", \"drop collection\", \"list collections\""
    );
}
