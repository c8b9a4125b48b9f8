//! Decodes log records into human-readable descriptions.
//!
//! A record's body is an entry, encoded as the protobuf message that nodes exchange. The entry's
//! payload holds the commands to apply, in the encoding that `api` defines.

use api::backup::Restore;
use api::codec::Malformed;
use api::wire::peer;
use api::{Command, Content, GroupId, MetaCommand, MetaOperation, NodeId, Payload};
use bytes::Bytes;
use prost::Message;

use crate::inspect::{action, sharding, topology};

// At most this many commands are shown per entry. The `commands` column has the total.
const COMMANDS_SHOWN: usize = 4;

/// The description of one log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// The term in which the entry was proposed.
    pub term: Option<u64>,
    /// The node that proposed the entry.
    pub node: Option<u64>,
    /// The timestamp that the leader assigned, in milliseconds.
    pub time_ms: Option<u64>,
    /// The type of the entry.
    pub kind: &'static str,
    /// The number of commands in the entry.
    pub commands: usize,
    /// A summary of what the entry does.
    pub detail: String,
}

/// Describes the body of a record from the log of `group`.
pub fn describe(group: GroupId, body: &[u8]) -> Result<Described, String> {
    let entry = peer::Entry::decode(body).map_err(|error| error.to_string())?;
    let id = entry.id.ok_or("entry without an id")?;
    let mut described = match entry.content.ok_or("entry without content")? {
        peer::entry::Content::Blank(_) => Described { kind: "blank", ..Described::default() },
        peer::entry::Content::Membership(membership) => {
            let detail = voters(&membership) + &learners(&membership);
            Described { kind: "membership", detail, ..Described::default() }
        }
        peer::entry::Content::Payload(payload) => {
            describe_payload(group, &Payload(payload)).map_err(|error| error.to_string())?
        }
    };
    described.term = Some(id.term);
    described.node = Some(id.node);
    Ok(described)
}

/// Formats the voters of a membership: one set, or two during joint consensus.
pub fn voters(membership: &peer::Membership) -> String {
    let sets = membership.configs.iter().map(|voters| {
        let ids: Vec<_> = voters.ids.iter().map(ToString::to_string).collect();
        ids.join(",")
    });
    sets.collect::<Vec<_>>().join(" -> ")
}

fn learners(membership: &peer::Membership) -> String {
    let votes = |id: &u64| membership.configs.iter().any(|voters| voters.ids.contains(id));
    let ids = membership.members.iter().map(|member| member.id).filter(|id| !votes(id));
    topology::ids("learners", &ids.map(NodeId).collect())
}

fn describe_payload(group: GroupId, payload: &Payload) -> Result<Described, Malformed> {
    let (time_ms, content) = payload.decode()?;
    let (kind, commands, detail) = match content {
        Content::Commands(batch) => {
            let shown: Result<Vec<_>, _> =
                batch.iter().take(COMMANDS_SHOWN).map(|encoded| command(group, encoded)).collect();
            let more = if batch.len() > COMMANDS_SHOWN { "; ..." } else { "" };
            ("commands", batch.len(), format!("{}{more}", shown?.join("; ")))
        }
        Content::Assign { epoch, shards } => {
            let first = shards.first();
            let last = shards.last();
            let range = first.zip(last).map(|(first, last)| format!(" {first}..{last}"));
            let range = range.unwrap_or_default();
            ("assign", 0, format!("{} shards{range}, epoch {epoch}", shards.len()))
        }
        Content::Fence { collection, config } => {
            ("fence", 0, format!("collection {collection}, config {config}"))
        }
        Content::Sweep { collection, rows_max } => {
            ("sweep", 0, format!("collection {collection}, {rows_max} rows at most"))
        }
        Content::Index { collection, rows_max } => {
            ("index", 0, format!("collection {collection}, {rows_max} rows at most"))
        }
        Content::Move(id, step) => (step.name(), 0, sharding::step(id, &step)),
        Content::Prepare(prepare) => ("prepare", 0, sharding::preparation(&prepare)),
        Content::Close => ("close", 0, String::new()),
        Content::SkipTime { to_ms } => ("skip_time", 0, format!("to {to_ms}")),
        Content::RaiseFloor { shard, version } => {
            let shards = shard.map_or("all shards".to_owned(), |shard| format!("shard {shard}"));
            ("raise_floor", 0, format!("{shards} to version {version}"))
        }
    };
    Ok(Described { time_ms: Some(time_ms), kind, commands, detail, ..Described::default() })
}

fn command(group: GroupId, encoded: &Bytes) -> Result<String, Malformed> {
    if group == GroupId::META {
        let command = MetaCommand::decode(encoded.clone())?;
        return Ok(match command.operation {
            MetaOperation::Change(change) => topology::describe(&change),
            MetaOperation::Reshard(reshard) => sharding::decision(&reshard),
            MetaOperation::Auth(change) => {
                let (action, detail) = api::auth::audit::describe_auth(&change);
                format!("auth: {action} {detail}")
            }
            MetaOperation::Report { act, outcome } => {
                let (action, detail) = act.describe(outcome);
                format!("audit: {action} {detail}")
            }
            MetaOperation::Restore(Restore::Begin(id)) => format!("begin restoring backup {id}"),
            MetaOperation::Restore(Restore::Finish(_)) => "finish the restore".to_owned(),
            MetaOperation::Restore(Restore::Jump(version)) => {
                format!("restore with versions above {version}")
            }
            MetaOperation::Restore(Restore::Mark(role)) => format!("restore as {role:?}"),
            MetaOperation::Restore(_) => {
                "restore collections, settings, roles or tokens".to_owned()
            }
            MetaOperation::Bootstrap { cluster, groups, members, .. } => {
                format!("bootstrap {cluster}, {groups} groups, {} members", members.len())
            }
            MetaOperation::CreateCollection { name } => format!("create collection {name:?}"),
            MetaOperation::Collection(change) => action::collection_change(&change),
            MetaOperation::BeginDrop { name } => format!("drop collection {name:?}"),
            MetaOperation::AckFence { collection, group } => {
                format!("collection {collection} fenced in group {group}")
            }
            MetaOperation::ReportVersions { group, config, highest, .. } => {
                format!("group {group} is at version {highest} after the drops of config {config}")
            }
            MetaOperation::AckSwept { collection, group } => {
                format!("collection {collection} swept in group {group}")
            }
            MetaOperation::IndexValues { collection } => {
                format!("index the values of collection {collection}")
            }
        });
    }

    let Command { header, action, author } = Command::decode(encoded.clone())?;
    let shard = header.shard;
    let collection = header.collection;
    let by = author.map(|author| format!(" by {:?}", author.as_str())).unwrap_or_default();
    Ok(format!("{}{by} (shard {shard}, collection {collection})", action::describe(&action)))
}

#[cfg(test)]
mod tests {
    use api::{
        CollectionId, Condition, Fingerprint, Header, Operation, RequestClass, RequestId, ShardId,
    };

    use super::*;

    fn body(content: peer::entry::Content) -> Vec<u8> {
        let id = Some(peer::LogId { term: 3, node: 2, index: 9 });
        peer::Entry { id, content: Some(content) }.encode_to_vec()
    }

    #[test]
    fn commands_are_described_with_key_and_length() {
        let header = Header {
            id: RequestId([1; 16]),
            class: RequestClass::Client,
            issued_at_ms: 1,
            fingerprint: Fingerprint(2),
            shard: ShardId(7),
            collection: CollectionId(4),
        };
        let (key, value) = (Bytes::from_static(b"k\xff"), Bytes::from_static(b"secret"));
        let operation = Operation::Put { key, value, condition: Condition::Always };
        let encoded = Command { header, action: operation.into(), author: None }.encode();
        let payload = Payload::encode(50, &Content::Commands(vec![encoded; 5]));
        let body = body(peer::entry::Content::Payload(payload.0));
        let described = describe(GroupId(1), &body).unwrap();
        assert_eq!(
            (described.term, described.node, described.time_ms),
            (Some(3), Some(2), Some(50))
        );
        assert_eq!((described.kind, described.commands), ("commands", 5));
        assert!(described.detail.starts_with(r"put k\xff 6 bytes (shard 7, collection 4); "));
        assert!(described.detail.ends_with("; ..."), "{}", described.detail);
    }

    #[test]
    fn system_entries_are_described() {
        let described = describe(GroupId(1), &body(peer::entry::Content::Blank(peer::Blank {})));
        assert_eq!(described.unwrap().kind, "blank");
        let configs = vec![peer::Voters { ids: vec![1, 2] }, peer::Voters { ids: vec![2, 3] }];
        let membership = peer::Membership { configs, members: Vec::new() };
        let body = body(peer::entry::Content::Membership(membership));
        assert_eq!(describe(GroupId(1), &body).unwrap().detail, "1,2 -> 2,3");
    }

    #[test]
    fn describing_a_malformed_entry_fails() {
        assert!(describe(GroupId(1), &[0xff; 4]).is_err());
        assert_eq!(describe(GroupId(1), &[]).unwrap_err(), "entry without an id");
        let nonsense = body(peer::entry::Content::Payload(Bytes::from_static(b"?")));
        assert!(describe(GroupId(1), &nonsense).is_err());
    }
}
