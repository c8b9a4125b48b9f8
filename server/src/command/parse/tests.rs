//! Tests what the parser accepts and rejects, and that no input makes it panic.

use axum::http::StatusCode;
use proptest::prelude::*;

use super::*;

#[track_caller]
fn assert_unparsable(body: impl AsRef<[u8]>) {
    let text = rejection(body);
    assert!(text.starts_with("unable to parse JSON object: "), "{text}");
    assert!(text.contains(" at line ") && text.contains(" column "), "{text}");
}

fn rejection(body: impl AsRef<[u8]>) -> String {
    let body = body.as_ref();
    let error = match parse(body) {
        Ok(fields) => panic!("{} was taken: {fields:?}", String::from_utf8_lossy(body)),
        Err(error) => error,
    };
    assert_eq!(error.status, StatusCode::BAD_REQUEST);
    error.text.into_owned()
}

#[test]
fn known_fields_are_read() {
    let body = br#" {"action":"cas","payload":{"collection":"c","key":"k","value":"v",
        "expected":"e","if_version":3,"limit":5} }
    "#;
    let fields = parse(body).unwrap();
    assert_eq!(fields.action.as_deref(), Some("cas"));
    assert_eq!(fields.key.as_deref(), Some("k"));
    assert_eq!(fields.expected, Expected::Value(Text("e".into())));
    assert_eq!((fields.if_version, fields.limit), (Some(3), Some(5)));
}

#[test]
fn plain_texts_are_borrowed_and_escaped_ones_are_not() {
    let fields = parse(br#"{"payload":{"key":"plain","value":"a\nb\u0000\ud83d\ude00"}}"#).unwrap();
    assert!(matches!(fields.key, Some(Text(Cow::Borrowed("plain")))));
    assert_eq!(fields.value.as_deref(), Some("a\nb\0\u{1f600}"));
}

#[test]
fn null_is_absence_only_for_texts_other_than_the_key() {
    for field in ["key", "if_version", "limit", "ttl_ms", "by"] {
        let text = rejection(format!(r#"{{"payload":{{"{field}":null}}}}"#));
        assert!(text.starts_with(&format!("payload.{field} must be a")), "{text}");
    }

    let body = br#"{"action":null,"payload":{"collection":null,"value":null,"lease":null}}"#;
    assert_eq!(parse(body).unwrap(), Fields::default());
    assert_eq!(parse(br#"{"action":null,"payload":null}"#).unwrap(), Fields::default());
    let fields = parse(br#"{"payload":{"expected":null}}"#).unwrap();
    assert_eq!(fields.expected, Expected::Null);
}

#[test]
fn a_body_that_is_not_a_json_object_gets_rdbv2s_error() {
    let bodies: [&[u8]; 16] = [
        b"",
        b" ",
        b"null",
        b"[]",
        b"1",
        b"\"put\"",
        b"{",
        b"{}{}",
        b"{} x",
        b"{'action':'put'}",
        b"{\"action\":put}",
        b"{\"action\":\"put\",}",
        b"{\"action\":NaN}",
        b"{\"payload\":{\"value\":\"\\ud800\"}}",
        b"{\"payload\":{\"value\":\"\xff\"}}",
        b"{\"payload\":{\"value\":\"a\nb\"}}",
    ];
    for body in bodies {
        assert_unparsable(body);
    }
}

#[test]
fn a_field_of_a_wrong_type_is_named() {
    for (body, text) in [
        (r#"{"action":1}"#, "action must be a string"),
        (r#"{"action":{"x":1}}"#, "action must be a string"),
        (r#"{"payload":"x"}"#, "payload must be an object"),
        (r#"{"payload":[]}"#, "payload must be an object"),
        (r#"{"payload":{"value":1}}"#, "payload.value must be a string"),
        (r#"{"payload":{"limit":"1"}}"#, "payload.limit must be a whole number, without quotes"),
        (r#"{"payload":{"limit":1.5}}"#, "payload.limit must be a whole number, without quotes"),
        (r#"{"payload":{"limit":-1}}"#, "payload.limit must be a whole number, without quotes"),
        (
            r#"{"payload":{"if_version":18446744073709551616}}"#,
            "payload.if_version must be a whole number, without quotes",
        ),
    ] {
        assert_eq!(rejection(body), text, "{body}");
    }
    assert_eq!(rejection(r#"{"payload":{"value":1"#), "payload.value must be a string");
    assert_unparsable(r#"{"payload":{"value":"#);
}

#[test]
fn a_byte_order_mark_is_skipped() {
    let fields = parse("\u{feff}{\"action\":\"get\"}".as_bytes()).unwrap();
    assert_eq!(fields.action.as_deref(), Some("get"));
}

#[test]
fn a_field_given_twice_is_named() {
    let text = rejection(br#"{"action":"get","action":"put"}"#);
    assert_eq!(text, "field \"action\" is given twice; give it once");
    // The same name by another spelling.
    let text = rejection(br#"{"payload":{"key":"a","\u006bey":"b"}}"#);
    assert_eq!(text, "field \"key\" is given twice; give it once");
}

#[test]
fn an_unknown_field_is_named() {
    for (body, start) in [
        (r#"{"action":"put","if_version":1}"#, "field \"if_version\" is unknown: a command has"),
        (r#"{"payload":{"ifVersion":1}}"#, "field \"ifVersion\" is unknown: a payload has"),
        (r#"{"\u001b[31m":1}"#, "field \"\\u{1b}[31m\" is unknown"),
    ] {
        let text = rejection(body);
        assert!(text.starts_with(start), "{text}");
    }
}

#[test]
fn deep_nesting_is_rejected() {
    rejection(format!(r#"{{"payload":{{"by":{}"#, "[".repeat(1_000_000)));
    rejection(r#"{"payload":"#.repeat(100_000));
    assert_unparsable("[".repeat(1_000_000));
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected_or_read(body in any::<Vec<u8>>()) {
        if let Err(error) = parse(&body) {
            prop_assert_eq!(error.status, StatusCode::BAD_REQUEST);
        }
    }

    /// Bytes that look like requests get further than arbitrary ones.
    #[test]
    fn scrambled_requests_are_rejected_or_read(
        parts in prop::collection::vec(prop::sample::select(vec![
            "{", "}", "[", "]", ":", ",", "\"", "\\", "\\u", "d800", "null", "1e999", "-", "0.1",
            "\"action\"", "\"payload\"", "\"put\"", "\"value\"", "\"key\"", "\"expected\"",
            "\"limit\"", "\"ttl_ms\"", "\"x\"", " ", "\u{0}", "\u{fc}",
        ]), 0..40),
    ) {
        if let Err(error) = parse(parts.concat().as_bytes()) {
            prop_assert_eq!(error.status, StatusCode::BAD_REQUEST);
        }
    }

    #[test]
    fn texts_are_read_as_they_were_meant(value in any::<String>(), key in any::<String>()) {
        let body = serde_json::json!({ "payload": { "value": value, "key": key } }).to_string();
        let fields = parse(body.as_bytes()).unwrap();
        prop_assert_eq!(fields.value.as_deref(), Some(&*value));
        prop_assert_eq!(fields.key.as_deref(), Some(&*key));
    }
}
