//! `rdbctl inspect-key`: shows where a row is stored, and which version each replica has.

mod lookup;

use std::ffi::OsString;

use clap::Args;
use client::Error;
use futures::future::join_all;
use serde_json::{Value, json};

use self::lookup::Lookup;
use super::status::report;
use crate::connect::connect_each;
use crate::context::Connection;
use crate::entry;
use crate::error::{CommandError, error_reason, read_error};
use crate::exit::Exit;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::input::EscapeFlag;
use crate::output::Output;
use crate::table::{Table, or_dash};

/// Show where a row is stored: its shard, group and leader, and the node that served the read.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl inspect-key users alice
  rdbctl inspect-key users alice --replicas
  rdbctl inspect-key users alice --replicas -e localhost:8443,localhost:8444,localhost:8445

The exit code is 3 if the row does not exist. During writes, a replica may briefly be behind.")]
pub(super) struct InspectKeyArgs {
    /// Collection name.
    collection: String,
    /// Key of the row.
    key: OsString,
    /// Also show the version on each endpoint, using stale reads.
    #[arg(long)]
    replicas: bool,
    #[command(flatten)]
    escape: EscapeFlag,
}

pub(super) async fn run(
    global: &GlobalFlags,
    args: &InspectKeyArgs,
) -> Result<Output, CommandError> {
    let connection = Connection::new(global)?;
    let format = connection.format();
    let InspectKeyArgs { collection, key, replicas, escape } = args;
    let key = escape.key(key)?;
    let client = &connection.client;

    let (located, seen) = tokio::join!(Lookup::locate(client, collection, &key), client.diagnose());
    let located = located.map_err(read_error)?;
    let seen = Vec::from_iter(seen.into_iter().map(|(seen, _)| seen));
    let report = report::from_statuses(&seen);
    let group = report.groups.iter().find(|group| Some(group.gid) == located.group);

    // The stale reads follow the linearizable one, so an older version means that a replica lags.
    let mut held = None;
    if *replicas {
        let clients = connect_each(global)?;
        let reads = clients.iter().zip(&seen).map(async |(client, seen)| {
            let node = seen.status.as_ref().ok().map(|status| status.node.clone());
            let read = Lookup::read(&client.stale(), collection, &key).await;
            let located = read.map(|read| Lookup { served_by: read.served_by.or(node), ..read });
            Held { endpoint: seen.endpoint.clone(), located }
        });
        held = Some(join_all(reads).await);
    }

    let exit = if located.version.is_some() { Exit::Success } else { Exit::NotFound };
    let location = Location {
        collection: collection.clone(),
        key,
        leader: group.and_then(|group| group.leader.clone()),
        holders: group
            .map(|group| group.replicas.iter().map(|replica| replica.node.clone()).collect()),
        located,
        held,
    };
    Ok(Output { text: render(&location, format), exit, ..Output::default() })
}

/// Where a row is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Location {
    /// The row's collection.
    collection: String,
    /// The row's key.
    key: Vec<u8>,
    /// The result of a linearizable read.
    located: Lookup,
    /// The leader of the row's group, if known.
    leader: Option<String>,
    /// The nodes with a replica of the row's group, if known.
    holders: Option<Vec<String>>,
    /// The result of a stale read on each endpoint. `None` without `--replicas`.
    held: Option<Vec<Held>>,
}

/// The result of a stale read on one endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    endpoint: String,
    located: Result<Lookup, Error>,
}

impl Location {
    /// Classifies the result of one stale read. A node without a replica serves the read from
    /// another node, so its result is not compared.
    fn state_at(&self, held: &Lookup) -> &'static str {
        match (&self.holders, &held.served_by) {
            (Some(holders), Some(node)) if !holders.contains(node) => "no replica",
            _ => state(&self.located, held),
        }
    }
}

/// Formats the location.
fn render(location: &Location, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => {
            let replicas =
                location.held.as_deref().map(|held| replica_table(location, held).aligned());
            fields(location).aligned_with_names(&["VALUE"])
                + &replicas.map(|table| format!("\n{table}")).unwrap_or_default()
        }
        OutputFormat::Plain => {
            let held = location.held.as_deref().unwrap_or_default();
            fields(location).plain() + &replica_table(location, held).plain()
        }
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", object(location)),
    }
}

fn fields(location: &Location) -> Table {
    let Lookup { version, shard, group, served_by, .. } = &location.located;
    let mut table = Table::new(["FIELD", "VALUE"]);
    table.add_bytes(["collection", location.collection.as_str()]);
    table.add_bytes([b"key".as_slice(), location.key.as_slice()]);
    for (field, value) in [
        ("shard", shard.map(|shard| shard.to_string())),
        ("group", group.map(|group| group.to_string())),
        ("leader", location.leader.clone()),
        ("version", version.map(|version| version.to_string())),
        ("bytes", location.located.bytes().map(|bytes| bytes.to_string())),
        ("answered by", served_by.clone()),
    ] {
        table.add([field.to_owned(), or_dash(value)]);
    }
    table
}

fn replica_table(location: &Location, held: &[Held]) -> Table {
    let mut table = Table::new(["ENDPOINT", "NODE", "VERSION", "BYTES", "STATE"]);
    for Held { endpoint, located } in held {
        let found = located.as_ref().ok();
        let state = match located {
            Ok(located) => location.state_at(located).to_owned(),
            Err(error) => error_reason(error),
        };
        table.add([
            endpoint.clone(),
            or_dash(found.and_then(|located| located.served_by.clone())),
            or_dash(found.and_then(|located| located.version)),
            or_dash(found.and_then(Lookup::bytes)),
            state,
        ]);
    }
    table
}

/// Compares the result of a stale read with that of an earlier linearizable read.
fn state(truth: &Lookup, held: &Lookup) -> &'static str {
    match (truth.version, held.version) {
        (None, None) => "same",
        // Either the replica has not applied a delete yet, or the row was written since.
        (None, Some(_)) => "has a row",
        (Some(_), None) => "has no row",
        (Some(current), Some(version)) => match version.cmp(&current) {
            std::cmp::Ordering::Less => "behind",
            std::cmp::Ordering::Greater => "newer",
            std::cmp::Ordering::Equal if held.value == truth.value => "same",
            std::cmp::Ordering::Equal => "differs",
        },
    }
}

fn object(location: &Location) -> Value {
    let Lookup { version, shard, group, served_by, .. } = &location.located;
    let mut object = json!({
        "collection": location.collection,
        "shard": shard,
        "group": group,
        "leader": location.leader,
        "version": version,
        "bytes": location.located.bytes(),
        "served_by": served_by,
    });
    let fields = object.as_object_mut().expect("the literal is an object");
    fields.extend(entry::fields(&[("key", location.key.as_slice())]));
    if let Some(held) = &location.held {
        let replicas = held.iter().map(|held| replica_object(location, held)).collect();
        fields.insert("replicas".to_owned(), Value::Array(replicas));
    }
    object
}

fn replica_object(location: &Location, held: &Held) -> Value {
    let endpoint = &held.endpoint;
    match &held.located {
        Ok(located) => json!({
            "endpoint": endpoint,
            "node": located.served_by,
            "version": located.version,
            "bytes": located.bytes(),
            "state": location.state_at(located),
        }),
        Err(error) => json!({"endpoint": endpoint, "silence": error_reason(error)}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn located(row: Option<(&str, u64)>, node: &str) -> Lookup {
        let version = row.map(|(_, version)| version);
        let value = row.map(|(value, _)| value.into());
        Lookup {
            version,
            value,
            shard: Some(417),
            group: Some(1),
            served_by: Some(node.to_owned()),
        }
    }

    fn location() -> Location {
        Location {
            collection: "users".to_owned(),
            key: "alice".into(),
            located: located(Some(("12345", 7)), "a"),
            leader: Some("b".to_owned()),
            holders: None,
            held: None,
        }
    }

    fn with_replicas() -> Location {
        let (code, message) = ("unreachable".to_owned(), "refused".to_owned());
        let held = |endpoint: &str, located| Held { endpoint: endpoint.to_owned(), located };
        let held = vec![
            held("https://a:1", Ok(located(Some(("12345", 7)), "a"))),
            held("https://b:1", Ok(located(Some(("123", 6)), "b"))),
            held("https://c:1", Err(Error::NotApplied { code, message })),
        ];
        Location { held: Some(held), ..location() }
    }

    #[test]
    fn a_place_is_a_line_per_thing() {
        let expected = "\
FIELD        VALUE
collection   users
key          alice
shard        417
group        1
leader       b
version      7
bytes        5
answered by  a

ENDPOINT     NODE  VERSION  BYTES  STATE
https://a:1  a     7        5      same
https://b:1  b     6        3      behind
https://c:1  -     -        -      refused
";
        assert_eq!(render(&with_replicas(), OutputFormat::Table), expected);
        let alone = render(&location(), OutputFormat::Table);
        assert!(expected.starts_with(&alone) && !alone.contains("ENDPOINT"), "{alone}");
    }

    #[test]
    fn a_node_without_a_replica_is_not_behind() {
        let location = Location { holders: Some(vec!["a".to_owned()]), ..with_replicas() };
        let text = render(&location, OutputFormat::Plain);
        assert!(text.contains("a\t7\t5\tsame\n") && text.contains("3\tno replica\n"), "{text}");
    }

    #[test]
    fn programs_get_the_same() {
        let json: Value =
            serde_json::from_str(&render(&with_replicas(), OutputFormat::Json)).unwrap();
        assert_eq!(json["version"], 7);
        assert_eq!(json["replicas"][1]["state"], "behind");
        assert_eq!(json["replicas"][2]["silence"], "refused");
        assert!(render(&location(), OutputFormat::Plain).contains("answered by\ta\n"));
    }

    #[test]
    fn the_same_version_with_another_value_is_not_the_same() {
        let truth = located(Some(("x", 7)), "a");
        let beside = |row| state(&truth, &located(row, "b"));
        assert_eq!(beside(Some(("x", 7))), "same");
        assert_eq!(beside(Some(("y", 7))), "differs");
        assert_eq!(beside(Some(("y", 8))), "newer");
        assert_eq!(beside(None), "has no row");
        let gone = located(None, "a");
        assert_eq!(state(&gone, &located(None, "b")), "same");
        assert_eq!(state(&gone, &located(Some(("x", 7)), "b")), "has a row");
    }
}
