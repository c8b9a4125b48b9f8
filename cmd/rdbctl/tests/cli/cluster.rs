//! Tests the commands that show the state of nodes and groups, against a fake node.

use std::io::{BufRead, BufReader, Read};
use std::process::Command;

use api::status::Status;
use serde_json::Value;

use crate::process::{ran, started, unused_address};
use crate::servers::{Servers, whole};

/// Sends SIGINT, as Ctrl-C does.
pub(crate) fn interrupt(process: u32) {
    // Use the shell's builtin, because not every machine has a `kill` binary.
    let sent = Command::new("sh").args(["-c", &format!("kill -INT {process}")]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn nodes_and_groups_are_lists_of_their_own() {
    let servers = Servers::open(1);
    servers.knows(whole());
    let (code, out, err) = ran(&["nodes", "-e", &servers.endpoints], b"");
    let expected = "\
NODE  ID  READY  REACHABLE  LEADS  LAG  LOG      FREE     RELEASE  REASON
n0    1   yes    yes        0,1    0    3.0 MiB  5.0 GiB  VERSION
n1    2   ?      yes        -      0    -        -        -
n2    3   ?      yes        -      0    -        -        -
";
    let expected = expected.replace("VERSION", env!("CARGO_PKG_VERSION"));
    assert_eq!((code, &*out, &*err), (0, &*expected, ""));
    let (code, out, _) = ran(&["groups", "-o", "plain", "-e", &servers.endpoints], b"");
    let expected = "\
0 (meta)\tn0\t1\t9\t9\t0\t3 of 3\t4194304\t-
1\tn0\t1\t9\t9\t1024\t3 of 3\t4194304\t7
";
    assert_eq!((code, &*out), (0, expected));
    for (command, field, values) in
        [("nodes", "name", ["n0", "n1"]), ("groups", "leader", ["n0"; 2])]
    {
        let (_, out, _) = ran(&[command, "-o", "ndjson", "-e", &servers.endpoints], b"");
        for (line, value) in out.lines().zip(values) {
            let object: Value = serde_json::from_str(line).unwrap();
            assert_eq!(object[field], value, "{line}");
        }
    }
    let (code, out, err) = ran(&["nodes", "-e", &unused_address()], b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
}

#[test]
fn a_node_that_has_just_died_is_not_counted() {
    let servers = Servers::open(1);
    let mut known = whole();
    known.nodes[1].reachable = false;
    servers.knows(known.clone());
    let endpoints = format!("{},{}", servers.endpoints, unused_address());
    let mut status = started(&["status", "-v", "-o", "json", "-e", &endpoints]);
    let mut trace = BufReader::new(status.stderr.take().unwrap()).lines().map(Result::unwrap);
    // A third request shows that the first round of responses, which counted the node, is over.
    assert!(trace.by_ref().filter(|line| line.starts_with("request ")).nth(2).is_some());
    known.nodes[2].reachable = false;
    servers.knows(known);
    let json: Value = serde_json::from_slice(&status.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(json.get("spare"), Some(&Value::Null));
}

#[test]
fn health_is_a_code_and_a_reason() {
    let servers = Servers::open(2);
    let health = |flags: &[&str], endpoints: &str| {
        ran(&[&["health", "-e", endpoints][..], flags].concat(), b"")
    };
    let (code, out, err) = health(&["-o", "plain"], &servers.endpoints);
    let two = servers.endpoints.replace(',', "\tyes\t\n") + "\tyes\t\n";
    assert_eq!((code, &*out, &*err), (0, &*two, ""));
    assert_eq!(health(&["-q"], &servers.endpoints), (0, String::new(), String::new()));

    *servers.fake.unready.lock() = Some("disk is full".to_owned());
    let (code, out, err) = health(&[], &servers.endpoints);
    assert!(code == 10 && err.starts_with("hint: "), "{out}{err}");
    let (code, out, _) = health(&["-q"], &servers.endpoints);
    assert!(code == 10 && out.contains("no     storage: disk is full\n"), "{out}");
    assert_eq!(health(&["--live"], &servers.endpoints).0, 0);

    let one_is_gone = format!("{},{}", servers.endpoints, unused_address());
    let (code, out, _) = health(&["--live", "-o", "plain"], &one_is_gone);
    assert!(code == 10 && out.contains("\tno\tno response: "), "{out}");
    let (code, out, err) = health(&["-q"], &unused_address());
    assert!(code == 4 && out.is_empty(), "{out}");
    assert!(
        err.starts_with("error: no endpoint responded to the health check:\n  http://"),
        "{err}"
    );
}

#[test]
fn a_wait_ends_when_the_cluster_is_whole() {
    let servers = Servers::open(1);
    let mut bootstrapping = whole();
    bootstrapping.groups.truncate(1);
    servers.knows(bootstrapping);
    let mut waits = started(&["wait", "-o", "json", "-e", &servers.endpoints]);
    // The command reports what it waits for before the cluster is complete.
    let mut reasons = BufReader::new(waits.stderr.take().unwrap()).lines();
    assert_eq!(reasons.next().unwrap().unwrap(), "only 0 of 1024 shards are assigned");
    servers.knows(whole());
    assert_eq!(reasons.next().unwrap().unwrap(), "1 of 3 nodes are ready; no status from n1");
    let _peers = [2, 3].map(|node_id| servers.add_peer(node_id));
    let output = waits.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&json["ready"], &json["groups"]), (&3.into(), &2.into()));
}

#[test]
fn a_wait_that_is_over_says_what_is_missing() {
    let servers = Servers::open(1);
    let mut halved = whole();
    halved.nodes[2].reachable = false;
    servers.knows(halved.clone());
    let peer = servers.add_peer(2);
    peer.knows(Status { node: "n1".to_owned(), node_id: 2, ..halved });
    let wait = |flags: &[&str]| {
        ran(&[&["wait", "-q", "--for", "300ms", "-e", &*servers.endpoints], flags].concat(), b"")
    };
    let (code, out, err) = wait(&[]);
    assert_eq!((code, &*out), (5, ""));
    let expected = "error: after 300ms: 2 of 3 nodes are ready; n2 is not reachable\nhint: ";
    assert!(err.starts_with(expected), "{err}");
    assert_eq!(wait(&["--nodes", "2"]).0, 0);
    let (code, _, err) = ran(&["wait", "-q", "--for", "200ms", "-e", &unused_address()], b"");
    assert!(code == 5 && err.contains("no endpoint responds"), "{err}");
}

#[test]
fn a_row_has_a_place_and_replicas() {
    let servers = Servers::open(2);
    servers.knows(whole());
    servers.fake.plant("c", b"k", b"value");
    let args = ["inspect-key", "c", "k", "--replicas", "-o", "json", "-e", &servers.endpoints];
    let (code, out, err) = ran(&args, b"");
    assert_eq!((code, &*err), (0, ""));
    let place: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&place["group"], &place["leader"]), (&1.into(), &"n0".into()), "{out}");
    assert_eq!((&place["version"], &place["bytes"]), (&1.into(), &5.into()), "{out}");
    for (n, replica) in place["replicas"].as_array().unwrap().iter().enumerate() {
        assert_eq!(replica["state"], "same", "{out}");
        assert_eq!(replica["node"], format!("n{n}"), "{out}");
    }
    let (code, out, _) = ran(&["inspect-key", "c", "other", "-e", &servers.endpoints], b"");
    assert!(code == 3 && out.contains("version      -\n"), "{out}");
    let args = ["inspect-key", "c", "k", "--timeout", "300ms", "-e", &unused_address()];
    let (code, out, err) = ran(&args, b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
}

#[test]
fn a_watch_shows_changes_until_an_interrupt() {
    let servers = Servers::open(1);
    let args =
        ["status", "--watch", "--interval", "10ms", "-o", "ndjson", "-e", &servers.endpoints];
    servers.knows(whole());
    let mut watch = started(&args);
    let mut screens = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    let sees = |line: &str, id: &str| line.contains(&format!("\"cluster_id\":\"{id}\""));
    assert!(sees(&screens.next().unwrap(), "c1"));
    let mut other = whole();
    other.cluster_id = "c2".to_owned();
    servers.knows(other);
    assert!(screens.any(|line| sees(&line, "c2")));
    interrupt(watch.id());
    assert!(screens.all(|line| line.is_empty() || sees(&line, "c2")));
    let mut err = String::new();
    watch.stderr.take().unwrap().read_to_string(&mut err).unwrap();
    assert_eq!((watch.wait().unwrap().code(), &*err), (Some(0), ""));
}

#[test]
fn a_watch_ends_when_stdout_is_closed() {
    let servers = Servers::open(1);
    let args = ["status", "--watch", "--interval", "10ms", "-e", &servers.endpoints];
    let mut watch = started(&args);
    drop(watch.stdout.take());
    assert_eq!(watch.wait().unwrap().code(), Some(0));
}

#[test]
fn status_without_any_node_says_unavailable_and_what_to_start() {
    let address = unused_address();
    let (code, _, err) = ran(&["status", "-e", &address], b"");
    assert!(code == 4 && err.starts_with("error: unavailable: "), "{err}");
    assert!(err.contains(&address) && err.contains("hint: start the node there"), "{err}");
}

#[test]
fn a_wait_gives_nodes_time_to_reach_each_other_but_does_not_require_it() {
    let both = [Servers::open(1), Servers::open(1)];
    let mut unaware = whole();
    unaware.nodes[1].reachable = false;
    both[0].knows(unaware);
    let mut restarted = whole();
    restarted.node = "n1".to_owned();
    both[1].knows(restarted);
    let _third = both[0].add_peer(3);
    let endpoints = format!("{},{}", both[0].endpoints, both[1].endpoints);
    let (code, out, err) = ran(&["wait", "-o", "json", "-e", &endpoints], b"");
    assert_eq!(code, 0, "{err}");
    let json: Value = serde_json::from_str(&out).unwrap();
    assert!(json["waited_ms"].as_u64() >= Some(2_000), "{out}");
}
