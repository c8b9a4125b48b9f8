//! Runs the golden scripts in `state/scripts/meta`, each of which tests one behaviour.
//!
//! The commands are:
//!
//! * `bootstrap cluster groups [shards]`, `create name`, `drop name`, `fence cid group`,
//!   `sweep cid group`, `index cid`, `change json`, `auth json`, `reshard json`,
//!   `ordered name` (which creates an ordered collection): a command in its own entry.
//!   `HASH` stands for a token's hash, and `name*times` repeats a name. `@number` after a command
//!   sets its request id, to cause a retry or a collision
//! * `time MS`: the time of the entries that follow
//! * `state`: prints the whole state; `worker group`: prints that group's pending work
//! * `groups`: prints the data groups with their pins, and the undecided moves
//! * `as principal`: the actor of the commands that follow; `keep n`: the audit log's length;
//!   `audit`: prints the audit log
//! * `reopen`

use std::fmt::Write;

use api::auth::audit::Actor;
use api::collection::{CatalogChange, Settings};
use api::limits::SHARDS;
use api::meta::ReshardResult;
use api::{ClusterId, CollectionId, CommandResult, GroupId, MetaOperation, ShardId};

use super::harness::{Harness, member, payload_by};
use crate::tests::run_scripts;

/// Request ids start here for commands without an explicit id.
const FIRST_ID: u64 = 1000;

struct Run {
    harness: Harness,
    next_id: u64,
    time_ms: u64,
    actor: Option<Actor>,
}

#[test]
fn scripts_produce_their_expected_output() {
    let new =
        || Run { harness: Harness::new(), next_id: FIRST_ID, time_ms: 1_000_000, actor: None };
    run_scripts("meta", new, |run, block, output| {
        for command in block {
            run.perform(command, output);
        }
    });
}

impl Run {
    fn perform(&mut self, line: &str, output: &mut String) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[0] {
            "time" => self.time_ms = words[1].parse().unwrap(),
            "reopen" => self.harness.reopen(),
            "keep" => self.harness.keep_changes(words[1].parse().unwrap()),
            "as" => {
                let (address, node) = ("::1".to_owned(), "n".to_owned());
                self.actor = Some(Actor { principal: words[1].to_owned(), address, node });
            }
            "audit" => {
                let start = api::auth::audit::Start::After(0);
                for it in self.harness.view().audit(start, &self.harness.state().topology).unwrap()
                {
                    let (number, who) = (it.number, it.actor.principal);
                    writeln!(output, "{number} {} {who} {} {}", it.time, it.action, it.detail)
                        .unwrap();
                }
            }
            "state" => self.show_state(output),
            "groups" => self.show_groups(output),
            "worker" => self.show_worker(GroupId(words[1].parse().unwrap()), output),
            _ => self.run(&words, output),
        }
    }

    fn run(&mut self, words: &[&str], output: &mut String) {
        let id = match words.last().unwrap().strip_prefix('@') {
            Some(id) => id.parse().unwrap(),
            None => {
                self.next_id += 1;
                self.next_id
            }
        };
        let operation = parse(words);
        let payload = payload_by(self.actor.as_ref(), id, self.time_ms, &[operation]);
        let results = self.harness.apply_all(&[payload]);
        match &results[0].0[..] {
            [CommandResult::Executed { outcome, replay }] => {
                let again = if *replay { " again" } else { "" };
                let (verdict, version) = (outcome.verdict, outcome.number);
                let config = self.harness.state().config;
                let added = ReshardResult::from(outcome.clone()).added;
                let group = added.map(|gid| format!(", group {gid}")).unwrap_or_default();
                writeln!(output, "{verdict:?} {version}{again}, config {config}{group}").unwrap();
            }
            [CommandResult::Rejected(rejection)] => writeln!(output, "{rejection:?}").unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn show_state(&self, output: &mut String) {
        let state = self.harness.state();
        let cluster = state.cluster().map_or("none".to_owned(), |id| id.0[0].to_string());
        let (config, next) = (state.config, state.next_collection);
        writeln!(output, "cluster {cluster} config {config} next {next}").unwrap();
        for (id, member) in state.topology.members() {
            writeln!(output, "node {id} {} {}", member.name, member.peer).unwrap();
        }
        for group in state.groups.iter() {
            let shards = state.shards_of(*group);
            let (first, last) = (shards.first().unwrap(), shards.last().unwrap());
            let (from, to, epoch) = (first.0, last.0, last.1);
            writeln!(output, "group {group} shards {from}-{to} epoch {epoch}").unwrap();
            assert_eq!(state.owner(ShardId(from.0)), Some(*group));
        }
        for (name, collection) in state.collections.iter() {
            let dropping = if collection.dropping { " dropping" } else { "" };
            let indexed = if collection.indexed { " indexed" } else { "" };
            writeln!(output, "collection {name} {}{dropping}{indexed}", collection.id).unwrap();
        }
        for (id, drop) in state.drops.iter() {
            let ids = |groups: &std::collections::BTreeSet<GroupId>| {
                let texts: Vec<String> = groups.iter().map(GroupId::to_string).collect();
                texts.join(",")
            };
            let (fenced, swept) = (ids(&drop.fenced), ids(&drop.swept));
            let config = drop.config;
            writeln!(output, "drop {id} config {config} fenced [{fenced}] swept [{swept}]")
                .unwrap();
        }
    }

    fn show_groups(&self, output: &mut String) {
        let state = self.harness.state();
        for (gid, placement) in state.topology.data_groups() {
            let kind = if placement.dedicated { "dedicated" } else { "shared" };
            let pinned = state.sharding.pinned_to(gid);
            let names = Vec::from_iter(state.ordered_in(pinned));
            writeln!(output, "group {gid} {:?} {kind} pins [{pinned}] {names:?}", placement.state)
                .unwrap();
        }
        for (id, undecided) in state.sharding.undecided() {
            writeln!(output, "move {id} of [{}]", undecided.shards).unwrap();
        }
    }

    fn show_worker(&self, group: GroupId, output: &mut String) {
        let state = self.harness.state();
        for (id, config) in state.unfenced(group) {
            writeln!(output, "fence {id} config {config}").unwrap();
        }
        for id in state.unswept(group) {
            writeln!(output, "sweep {id}").unwrap();
        }
        for id in state.indexed() {
            writeln!(output, "index {id}").unwrap();
        }
    }
}

fn parse(words: &[&str]) -> MetaOperation {
    let name = || match words[1].split_once('*') {
        Some((text, times)) => text.repeat(times.parse().unwrap()),
        None => words[1].replace("EMPTY", ""),
    };
    let number = |at: usize| words[at].parse::<u32>().unwrap();
    match words[0] {
        "bootstrap" => MetaOperation::Bootstrap {
            cluster: ClusterId([u8::try_from(number(1)).unwrap(); 16]),
            shards: words.get(3).map_or(SHARDS, |shards| shards.parse().unwrap_or(SHARDS)),
            groups: number(2),
            members: (1..=3).map(member).collect(),
        },
        "change" => MetaOperation::Change(api::topology::decode(words[1].as_bytes()).unwrap()),
        "auth" => {
            let json = words[1].replace("HASH", &"07".repeat(32));
            MetaOperation::Auth(serde_json::from_str(&json).unwrap())
        }
        "reshard" => MetaOperation::Reshard(api::topology::decode(words[1].as_bytes()).unwrap()),
        "ordered" => CatalogChange::Create { name: name(), settings: Settings::ORDERED }.into(),
        "create" => MetaOperation::CreateCollection { name: name() },
        "drop" => MetaOperation::BeginDrop { name: name() },
        "fence" => MetaOperation::AckFence {
            collection: CollectionId(number(1)),
            group: GroupId(number(2)),
        },
        "sweep" => MetaOperation::AckSwept {
            collection: CollectionId(number(1)),
            group: GroupId(number(2)),
        },
        "index" => MetaOperation::IndexValues { collection: CollectionId(number(1)) },
        verb => panic!("no such command: {verb}"),
    }
}
