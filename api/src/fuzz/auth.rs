//! Samples of the encodings of cluster version 3, which pin their bytes and seed the fuzzer.

use bytes::Bytes;

use super::KEY;
use crate::auth::audit::Actor;
use crate::{Command, Condition, Header, MetaCommand, MetaOperation, Operation, topology};

const ACTOR: &str = r#"{"principal":"token:a","address":"::1","node":"n1"}"#;

/// `HASH` stands for 64 hex digits.
const CHANGES: [&str; 8] = [
    r#"{"enable":{"hash":"HASH","closed":true}}"#,
    concat!(
        r#"{"put_role":{"name":"r","change":{"rules":[{"collection":"c","prefix":"p","allow":"#,
        r#"["read","write","admin","monitor"]}],"limits":{"requests_per_second":1,"#,
        r#""bytes_per_second":null,"queue_percent":3}},"replace":false}}"#
    ),
    r#"{"delete_role":"r"}"#,
    r#"{"create_token":{"hash":"HASH","role":"r","name":"n","ttl_ms":5}}"#,
    r#"{"revoke_token":"0707070707070707"}"#,
    r#"{"put_certificate":{"name":"n","role":"r"}}"#,
    r#"{"delete_certificate":"n"}"#,
    r#"{"used":["0707070707070707"]}"#,
];

const RESTORE: [&str; 10] = [
    r#"{"begin":"07070707070707070707070707070707"}"#,
    r#"{"collections":{"next":3,"collections":[{"name":"c","id":2,"indexed":true}]}}"#,
    r#"{"settings":[["c",{"layout":"ordered","history":"unset"}]]}"#,
    r#"{"jump":5}"#,
    r#"{"roles":[]}"#,
    r#"{"tokens":[]}"#,
    r#"{"certificates":[]}"#,
    r#"{"mark":{"successor":5}}"#,
    r#"{"mark":"copy"}"#,
    r#"{"finish":null}"#,
];

pub(super) fn restore_commands() -> [Bytes; 10] {
    RESTORE.map(|json| {
        let operation = MetaOperation::Restore(topology::decode(json.as_bytes()).unwrap());
        MetaCommand { header: Header::sample(), operation, actor: None, wall_ms: None }.encode()
    })
}

pub(super) fn operations() -> [Operation; 3] {
    let delete = |condition| Operation::Delete { key: KEY, condition };
    let increment = Operation::Increment { key: KEY, by: -2 };
    [increment, delete(Condition::Among(vec![7])), delete(Condition::NotAmong(vec![0]))]
}

fn changes() -> [String; 8] {
    CHANGES.map(|json| json.replace("HASH", &"07".repeat(32)))
}

pub(super) fn meta_commands() -> [Bytes; 8] {
    changes().map(|json| {
        let operation = MetaOperation::Auth(topology::decode(json.as_bytes()).unwrap());
        let actor: Actor = topology::decode(ACTOR.as_bytes()).unwrap();
        MetaCommand { header: Header::sample(), operation, actor: Some(actor), wall_ms: None }
            .encode()
    })
}

#[test]
fn the_entries_of_cluster_version_three_never_change() {
    let encodings = [
        "06000000036b6579fffffffffffffffe",
        "03000000036b657904000000010000000000000007",
        "03000000036b657905000000010000000000000000",
    ];
    for (operation, encoded) in operations().into_iter().zip(encodings) {
        let command =
            Command { header: Header::sample(), action: operation.into(), author: None }.encode();
        assert_eq!(hex::encode(&command[Header::ENCODED_BYTES..]), encoded);
    }
    let counted =
        |json: &str| [&[0, 0, 0, json.len().try_into().unwrap()], json.as_bytes()].concat();
    for (encoded, json) in restore_commands().iter().zip(RESTORE) {
        assert_eq!(encoded[Header::ENCODED_BYTES..], [vec![10], counted(json)].concat());
    }
    for (encoded, json) in meta_commands().iter().zip(changes()) {
        assert_eq!(
            encoded[Header::ENCODED_BYTES..],
            [vec![9], counted(&json), counted(ACTOR)].concat()
        );
    }
}
