//! Tests the commands that change nodes and cluster settings, against a fake node.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStderr};

use api::cluster::{AdminOp, NodeState, Setting, Warning, WarningCode};
use api::service::RequestError;
use fake::Mishap;
use serde_json::{Value, json};

use crate::cluster::interrupt;
use crate::process::{ran, started};
use crate::servers::Doors;

fn doors(state: NodeState) -> Doors {
    let doors = Doors::open(1);
    doors.fake.becomes(state);
    doors
}

fn run(doors: &Doors, line: &str) -> (i32, String, String) {
    ran(&Vec::from_iter(line.split_whitespace().chain(["-e", &doors.endpoints])), b"")
}

/// A command that has submitted its operation and is waiting for it.
pub(crate) struct Waiting(pub(crate) Child, BufReader<ChildStderr>);

impl Waiting {
    fn start(verb: &str, endpoints: &str) -> Self {
        Self::saying(&["node", verb, "n1", "-e", endpoints], "1 step left: drop n1 from group 1")
    }

    pub(crate) fn saying(args: &[&str], first: &str) -> Self {
        let mut child = started(args);
        let stderr = BufReader::new(child.stderr.take().unwrap());
        let mut waiting = Self(child, stderr);
        assert_eq!(waiting.line(), first);
        waiting
    }

    pub(crate) fn line(&mut self) -> String {
        self.1.by_ref().lines().next().unwrap().unwrap()
    }

    pub(crate) fn ends(mut self, code: i32, saying: &str) {
        let mut said = std::io::read_to_string(self.1).unwrap();
        self.0.stdout.take().unwrap().read_to_string(&mut said).unwrap();
        assert_eq!(self.0.wait().unwrap().code(), Some(code), "{said}");
        assert!(said.contains(saying), "{said}");
    }
}

#[test]
fn nodes_and_settings_are_shown() {
    let doors = doors(NodeState::Spare);
    let expected = "\
NODE  ID  MACHINE  STATE  REACHABLE  LEADS  VOTER  LEARNER  COPYING
n1    1   -        spare  no         -      -      0        -
";
    assert_eq!(run(&doors, "node list").1, expected);
    let nodes: Value = serde_json::from_str(&run(&doors, "node list -o json").1).unwrap();
    assert_eq!(nodes[0]["replicas"], json!([{"gid": 0, "role": "learner"}]));
    let expected = "cluster.replicas\t5\ncluster.replace_after\t10m\n";
    assert_eq!(run(&doors, "cluster show -o plain").1, expected);
}

#[test]
fn a_dry_run_and_no_wait_return_the_plan() {
    let doors = doors(NodeState::Draining);
    let expected = "dry run: would drain n1\n\nGROUP  ACTION  NODE  ID\n1      drop    n1    1\n";
    assert_eq!(run(&doors, "node drain n1 --dry-run"), (0, expected.into(), String::new()));
    let (code, out, _) = run(&doors, "node undrain n1 --no-wait -o json");
    let plan: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &plan["done"], &plan["steps"][0]["gid"]), (0, &json!(false), &json!(1)));
    let orders = [(AdminOp::Drain("n1".into()), true), (AdminOp::Undrain("n1".into()), false)];
    assert_eq!(*doors.fake.orders.lock(), orders);
}

#[test]
fn settings_are_taken_in_every_spelling_and_checked_first() {
    let doors = doors(NodeState::Active);
    let set = |words| run(&doors, &format!("cluster set {words} --no-wait")).0;
    for (words, millis) in [
        ("replicas=3 replace_after=5s", Some(5_000)),
        ("cluster.replicas 3 cluster.replace_after never", None),
        ("--replicas 3 --replace-after never", None),
        ("--replicas=3 replace-after 2m", Some(120_000)),
    ] {
        assert_eq!(set(words), 0, "{words}");
        let order = AdminOp::Set(vec![Setting::Replicas(3), Setting::ReplaceAfterMs(millis)]);
        assert_eq!(doors.fake.orders.lock().pop(), Some((order, false)));
    }
    let twice = "replicas=3 --replicas 5";
    for words in ["", "replicas", "replicas=0", "groups=3", "replace_after=1ms", twice] {
        assert_eq!(set(words), 2, "{words}");
    }
    assert_eq!(*doors.fake.orders.lock(), []);
}

#[test]
fn a_change_that_is_refused_or_not_done_has_its_exit_code() {
    let doors = doors(NodeState::Draining);
    assert_eq!(run(&doors, "node drain n9").0, 3);
    assert_eq!(run(&doors, "node drain n1 --for 50ms").0, 8);
    doors.fake.plan([Mishap::Fail(RequestError::ChangeRefused("drain it first".into()))]);
    let (code, _, err) = run(&doors, "node remove n1");
    assert!(code == 6 && err.starts_with("error: drain it first\n"), "{err}");
}

#[test]
fn a_wait_shows_warnings_and_outlives_the_node_that_took_the_order() {
    let mut both = [NodeState::Draining; 2].map(doors);
    let mut waiting = Waiting::start("drain", &[&*both[0].endpoints, &both[1].endpoints].join(","));
    both.sort_by_key(|doors| doors.fake.calls());
    let [other, asked] = both;
    drop(asked);
    let warning = Warning { code: WarningCode::NoSpare, message: "add a node".into() };
    other.fake.known.lock().as_mut().unwrap().cluster.as_mut().unwrap().warnings.push(warning);
    assert_eq!(waiting.line(), "warning: add a node");
    other.fake.becomes(NodeState::Drained);
    waiting.ends(0, "drained n1\n");
}

#[test]
fn a_wait_ends_on_an_interrupt_or_when_the_order_is_taken_back() {
    let doors = doors(NodeState::Draining);
    let waiting = Waiting::start("drain", &doors.endpoints);
    interrupt(waiting.0.id());
    waiting.ends(8, "interrupted; an accepted change continues");
    let waiting = Waiting::start("drain", &doors.endpoints);
    doors.fake.becomes(NodeState::Active);
    waiting.ends(6, "reverted");
}

#[test]
fn the_only_endpoint_may_be_the_node_that_is_removed() {
    let doors = doors(NodeState::Leaving);
    let waiting = Waiting::start("remove", &doors.endpoints);
    drop(doors);
    waiting.ends(0, "accepted its own removal and has exited");
}
