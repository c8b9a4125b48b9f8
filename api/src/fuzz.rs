//! Fuzzes the decoders of log entries, peer messages and ids.
//!
//! The binary formats are canonical: whatever decodes must encode to the same bytes again.

mod auth;
mod coordination;
mod resharding;

use bytes::Bytes;
use fuzz::{Taken, Target};

use crate::replay::PayloadFormat;
use crate::topology::TopologyChange;
use crate::{
    ApplyError, ClusterId, CollectionId, Command, CommandResult, CommandResults, Condition,
    ConfigVersion, Content, Epoch, GroupId, Header, Incarnation, Member, MetaCommand,
    MetaOperation, NodeId, Operation, Outcome, Payload, ShardId, Verdict, outcome::Value,
};

const KEY: Bytes = Bytes::from_static(b"key");
const VALUE: Bytes = Bytes::from_static(b"value");

/// Commands share their entry's memory.
const COMMAND_MEMORY: fn(usize) -> usize = |_| 512;
/// A decoded member takes a bounded multiple of its encoded size.
const MEMBERS_MEMORY: fn(usize) -> usize = |bytes| 16 * bytes + 512;
/// Enough for the most commands or results of one entry, in a vector that grows by doubling.
const BATCH_MEMORY: fn(usize) -> usize = |_| 256 << 10;

fn commands() -> Vec<Bytes> {
    let put = |condition| Operation::Put { key: KEY, value: VALUE, condition };
    let operations = [
        put(Condition::Always),
        put(Condition::Absent),
        put(Condition::Version(7)),
        put(Condition::Value(VALUE)),
        Operation::PutValue { key: KEY, value: VALUE },
        Operation::Delete { key: KEY, condition: Condition::Always },
        Operation::DeleteValue { key: KEY, value: VALUE },
        Operation::Append { key: KEY, value: VALUE, bytes_max: 1 << 20 },
    ];
    let operations = operations.into_iter().chain(auth::operations());
    operations
        .map(|operation| {
            Command { header: Header::sample(), action: operation.into(), author: None }.encode()
        })
        .collect()
}

fn meta_commands() -> Vec<Bytes> {
    let member = |id| {
        let (name, peer) = (format!("rdb_replica_{id}"), format!("localhost:742{id}"));
        (NodeId(id), Member { name, peer, incarnation: Incarnation([4; 16]) })
    };
    let (collection, group) = (CollectionId(1), GroupId(2));
    let operations = [
        MetaOperation::Bootstrap {
            cluster: ClusterId([1; 16]),
            shards: 1024,
            groups: 2,
            members: vec![member(1), member(2)],
        },
        MetaOperation::CreateCollection { name: "books".to_owned() },
        MetaOperation::BeginDrop { name: "b\u{fc}cher".to_owned() },
        MetaOperation::AckFence { collection, group },
        MetaOperation::AckSwept { collection, group },
        MetaOperation::IndexValues { collection },
        MetaOperation::Change(TopologyChange::Register {
            member: member(3).1,
            replaces: Some(NodeId(1)),
        }),
        MetaOperation::Change(TopologyChange::Advance { group, node: NodeId(3), id: 2, to: None }),
    ];
    let operations = operations
        .into_iter()
        .chain(resharding::decisions())
        .chain(coordination::catalog_changes());
    operations
        .map(|operation| {
            MetaCommand { header: Header::sample(), operation, actor: None, wall_ms: None }.encode()
        })
        .chain(auth::meta_commands())
        .chain(auth::restore_commands())
        .collect()
}

#[test]
fn fuzz_commands() {
    Target::new("commands", commands()).memory(COMMAND_MEMORY).run(|input| {
        let encoded = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| Command::decode(encoded.clone())) {
            Ok(command) => {
                assert_eq!(command.encode(), encoded);
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

#[test]
fn fuzz_meta_commands() {
    Target::new("meta commands", meta_commands()).memory(MEMBERS_MEMORY).run(|input| {
        let encoded = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| MetaCommand::decode(encoded.clone())) {
            Ok(command) => {
                assert_eq!(command.encode(), encoded);
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

#[test]
fn fuzz_payloads() {
    let contents = [
        Content::Commands(vec![]),
        Content::Commands(commands()),
        Content::Commands(meta_commands()),
        Content::Assign { epoch: Epoch(1), shards: vec![ShardId(0), ShardId(1023)] },
        Content::Fence { collection: CollectionId(3), config: ConfigVersion(9) },
        Content::Sweep { collection: CollectionId(3), rows_max: 10 },
        Content::Index { collection: CollectionId(3), rows_max: 10 },
    ];
    let contents = contents.into_iter().chain(resharding::entries().map(|(content, ..)| content));
    let seeds = contents.map(|content| Payload::encode(42, &content).0);
    Target::new("payloads", seeds).memory(BATCH_MEMORY).run(|input| {
        let payload = Payload(Bytes::copy_from_slice(input.bytes));
        match input.decode(|_| payload.decode()) {
            Ok((time_ms, content)) => {
                let encode = |format| Payload::encode_as(format, time_ms, &content);
                assert!(PayloadFormat::ALL.map(encode).contains(&payload));
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

#[test]
fn fuzz_results() {
    let executed = |value, replay| {
        let outcome = Outcome { verdict: Verdict::Mismatch, number: 3, value };
        CommandResult::Executed { outcome, replay }
    };
    let results = [
        vec![],
        vec![executed(Value::Bytes(VALUE), true), executed(Value::None, false)],
        vec![executed(Value::Omitted, true), CommandResult::Rejected(ApplyError::Dropping)],
        vec![
            CommandResult::Rejected(ApplyError::NotOwner { epoch: Epoch(4) }),
            CommandResult::Rejected(ApplyError::IdReused),
            CommandResult::Rejected(ApplyError::Stale { group_time_ms: 1 }),
            CommandResult::Rejected(ApplyError::FromFuture { group_time_ms: 2 }),
        ],
    ];
    let seeds = results.map(|results| CommandResults(results).encode());
    Target::new("results", seeds).memory(BATCH_MEMORY).run(|input| {
        let encoded = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| CommandResults::decode(encoded.clone())) {
            Ok(results) => {
                assert_eq!(results.encode(), encoded);
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

#[test]
fn fuzz_ids() {
    let seeds = [ClusterId([0xa7; 16]).to_string(), "0123456789abcdefABCDEF0123456789".into()];
    Target::new("ids", seeds).words(["0", "f", "\u{fc}"]).run(|input| {
        let text = String::from_utf8_lossy(input.bytes);
        match input.decode(|_| text.parse::<ClusterId>()) {
            Ok(id) => {
                assert_eq!(id.to_string(), text.to_ascii_lowercase());
                Taken::Read
            }
            Err(error) => Taken::refused(error),
        }
    });
}
