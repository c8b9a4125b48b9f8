//! Tests the commands that change nodes and cluster settings, against a fake node.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStderr};

use api::cluster::{AdminOp, NodeState, Setting, Warning, WarningCode};
use api::service::RequestError;
use fake::Fault;
use serde_json::{Value, json};

use crate::cluster::interrupt;
use crate::process::{ran, started};
use crate::servers::Servers;

fn servers(state: NodeState) -> Servers {
    let servers = Servers::open(1);
    servers.fake.becomes(state);
    servers
}

fn run(servers: &Servers, line: &str) -> (i32, String, String) {
    ran(&Vec::from_iter(line.split_whitespace().chain(["-e", &servers.endpoints])), b"")
}

/// A command that has submitted its operation and is waiting for it.
pub(crate) struct Waiting(pub(crate) Child, BufReader<ChildStderr>);

impl Waiting {
    fn start(action: &str, endpoints: &str) -> Self {
        Self::printing(
            &["node", action, "n1", "-e", endpoints],
            "1 step left: drop n1 from group 1",
        )
    }

    pub(crate) fn printing(args: &[&str], first: &str) -> Self {
        let mut child = started(args);
        let stderr = BufReader::new(child.stderr.take().unwrap());
        let mut waiting = Self(child, stderr);
        assert_eq!(waiting.line(), first);
        waiting
    }

    pub(crate) fn line(&mut self) -> String {
        self.1.by_ref().lines().next().unwrap().unwrap()
    }

    pub(crate) fn ends(mut self, code: i32, expected: &str) {
        let mut output = std::io::read_to_string(self.1).unwrap();
        self.0.stdout.take().unwrap().read_to_string(&mut output).unwrap();
        assert_eq!(self.0.wait().unwrap().code(), Some(code), "{output}");
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn nodes_and_settings_are_shown() {
    let servers = servers(NodeState::Spare);
    let expected = "\
NODE  ID  MACHINE  STATE  REACHABLE  LEADS  VOTER  LEARNER  COPYING
n1    1   -        spare  no         -      -      0        -
";
    assert_eq!(run(&servers, "node list").1, expected);
    let nodes: Value = serde_json::from_str(&run(&servers, "node list -o json").1).unwrap();
    assert_eq!(nodes[0]["replicas"], json!([{"gid": 0, "role": "learner"}]));
    let expected = "cluster.replicas\t5\ncluster.replace_after\t10m\n\
                    cluster.leader_zone\t-\ncluster.auto_groups\tfalse\n";
    assert_eq!(run(&servers, "cluster show -o plain").1, expected);
}

#[test]
fn a_dry_run_and_no_wait_return_the_plan() {
    let servers = servers(NodeState::Draining);
    let expected = "dry run: would drain n1\n\nGROUP  ACTION  NODE  ID\n1      drop    n1    1\n";
    assert_eq!(run(&servers, "node drain n1 --dry-run"), (0, expected.into(), String::new()));
    let (code, out, _) = run(&servers, "node undrain n1 --no-wait -o json");
    let plan: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &plan["done"], &plan["steps"][0]["gid"]), (0, &json!(false), &json!(1)));
    let ops = [(AdminOp::Drain("n1".into()), true), (AdminOp::Undrain("n1".into()), false)];
    assert_eq!(*servers.fake.admin_ops.lock(), ops);
}

#[test]
fn finishing_an_upgrade_says_that_it_cannot_be_undone() {
    let servers = servers(NodeState::Active);
    let (code, out, _) = run(&servers, "cluster finish-upgrade --dry-run");
    assert!(code == 0 && out.starts_with("would raise the cluster version from "), "{out}");
    let (code, out, _) = run(&servers, "cluster finish-upgrade");
    assert!(code == 0 && out.starts_with("raised") && out.contains("cannot be undone"), "{out}");
}

#[test]
fn settings_are_taken_in_every_spelling_and_checked_first() {
    let servers = servers(NodeState::Active);
    let set = |words| run(&servers, &format!("cluster set {words} --no-wait")).0;
    for (words, millis) in [
        ("replicas=3 replace_after=5s", Some(5_000)),
        ("cluster.replicas 3 cluster.replace_after never", None),
        ("--replicas 3 --replace-after never", None),
        ("--replicas=3 replace-after 2m", Some(120_000)),
    ] {
        assert_eq!(set(words), 0, "{words}");
        let op = AdminOp::Set(vec![Setting::Replicas(3), Setting::ReplaceAfterMs(millis)]);
        assert_eq!(servers.fake.admin_ops.lock().pop(), Some((op, false)));
    }
    let twice = "replicas=3 --replicas 5";
    for words in ["", "replicas", "replicas=0", "groups=3", "replace_after=1ms", twice] {
        assert_eq!(set(words), 2, "{words}");
    }
    assert_eq!(*servers.fake.admin_ops.lock(), []);
}

#[test]
fn a_change_that_is_rejected_or_not_done_has_its_exit_code() {
    let servers = servers(NodeState::Draining);
    assert_eq!(run(&servers, "node drain n9").0, 3);
    assert_eq!(run(&servers, "node drain n1 --for 50ms").0, 8);
    servers.fake.plan([Fault::Fail(RequestError::ChangeRefused("drain it first".into()))]);
    let (code, _, err) = run(&servers, "node remove n1");
    assert!(code == 6 && err.starts_with("error: drain it first\n"), "{err}");
}

#[test]
fn a_wait_shows_warnings_and_outlives_the_node_that_accepted_the_change() {
    let mut both = [NodeState::Draining; 2].map(servers);
    let mut waiting = Waiting::start("drain", &[&*both[0].endpoints, &both[1].endpoints].join(","));
    both.sort_by_key(|servers| servers.fake.calls());
    let [other, contacted] = both;
    drop(contacted);
    let warning = Warning { code: WarningCode::NoSpare, message: "add a node".into() };
    other.fake.known.lock().as_mut().unwrap().cluster.as_mut().unwrap().warnings.push(warning);
    assert_eq!(waiting.line(), "warning: add a node");
    other.fake.becomes(NodeState::Drained);
    waiting.ends(0, "drained n1\n");
}

#[test]
fn a_wait_ends_on_an_interrupt_or_when_the_change_is_reverted() {
    let servers = servers(NodeState::Draining);
    let waiting = Waiting::start("drain", &servers.endpoints);
    interrupt(waiting.0.id());
    waiting.ends(8, "interrupted; an accepted change continues");
    let waiting = Waiting::start("drain", &servers.endpoints);
    servers.fake.becomes(NodeState::Active);
    waiting.ends(6, "reverted");
}

#[test]
fn the_only_endpoint_may_be_the_node_that_is_removed() {
    let servers = servers(NodeState::Leaving);
    let waiting = Waiting::start("remove", &servers.endpoints);
    drop(servers);
    waiting.ends(0, "accepted its own removal and has exited");
}
