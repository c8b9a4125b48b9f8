//! Tests that `rdbctl snapshot` requests snapshots, waits for them, and reports missing ones.

use std::io::{BufRead, BufReader};
use std::sync::atomic::Ordering;

use api::Unavailable;
use api::status::{SnapshotStatus, Status};
use serde_json::Value;

use crate::process::{ran, started, unused_address};
use crate::servers::{Servers, whole};

/// A cluster whose first node has a snapshot of each group up to `index`.
fn saved(index: u64) -> Status {
    let mut status = whole();
    for group in &mut status.groups {
        let file = format!("state_{}_{index}.gz", group.gid);
        group.snapshot = Some(SnapshotStatus { index, bytes: 4096, file });
    }
    status
}

#[test]
fn it_ends_when_the_snapshots_are_there() {
    let servers = Servers::open(1);
    servers.knows(saved(8));
    let mut snapshot = started(&["snapshot", "-e", &servers.endpoints]);
    let mut steps = BufReader::new(snapshot.stderr.take().unwrap()).lines().map(Result::unwrap);
    let expected = "0 of 2 snapshots are complete; missing: group 0, 1 of n0";
    assert_eq!(steps.next().unwrap(), expected);
    servers.knows(saved(9));
    let output = snapshot.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let expected = "\
NODE  GROUP  INDEX  BYTES    FILE
n0    0      9      4.0 KiB  state_0_9.gz
n0    1      9      4.0 KiB  state_1_9.gz
";
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    let note = "not requested from n1, n2; add each node to --endpoints";
    assert_eq!(steps.collect::<Vec<_>>(), [note]);
    assert_eq!(servers.fake.snapshot_requests.load(Ordering::SeqCst), 1, "requested once");
}

#[test]
fn snapshot_reports_current_snapshots_without_waiting() {
    let servers = Servers::open(2);
    servers.knows(saved(9));
    let args = ["snapshot", "-q", "-o", "ndjson", "-e", &servers.endpoints];
    let (code, out, err) = ran(&args, b"");
    assert_eq!((code, &*err), (0, ""));
    let objects: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(objects.len(), 2, "two endpoints, one node: {out}");
    assert_eq!((&objects[1]["node"], &objects[1]["group"]), (&"n0".into(), &1.into()));
    assert_eq!((&objects[1]["wanted"], &objects[1]["index"]), (&9.into(), &9.into()));
    assert_eq!((&objects[1]["bytes"], &objects[1]["file"]), (&4096.into(), &"state_1_9.gz".into()));
}

#[test]
fn out_of_time_it_says_what_is_missing() {
    let servers = Servers::open(1);
    let mut status = saved(9);
    status.groups[1].snapshot = None;
    servers.knows(status);
    let args = ["snapshot", "-q", "--for", "300ms", "-o", "plain", "-e", &servers.endpoints];
    let (code, out, err) = ran(&args, b"");
    assert_eq!((code, &*out), (5, "n0\t0\t9\t4096\tstate_0_9.gz\nn0\t1\t-\t-\t-\n"));
    let expected = "error: 1 of 2 snapshots are complete; missing: group 1 of n0\n\
                    hint: the nodes are still working";
    assert!(err.starts_with(expected), "{err}");
}

#[test]
fn behind_a_proxy_the_snapshots_of_another_node_do_not_count() {
    let servers = Servers::open(1);
    servers.knows(saved(8));
    let mut snapshot = started(&["snapshot", "--for", "2s", "-e", &servers.endpoints]);
    let mut steps = BufReader::new(snapshot.stderr.take().unwrap()).lines().map(Result::unwrap);
    // n0 accepted the request and was polled. From now on n1 responds, which has what n0 lacks.
    assert!(steps.next().unwrap().ends_with("missing: group 0, 1 of n0"));
    servers.knows(Status { node: "n1".to_owned(), ..saved(9) });
    let output = snapshot.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(5));
    let steps: Vec<_> = steps.collect();
    let [.., error, hint] = &*steps else { panic!("{steps:?}") };
    let expected =
        "error: 0 of 2 snapshots are complete; missing: group 0, 1 of n0, which did not respond";
    assert_eq!(error, expected);
    assert!(hint.starts_with("hint: a proxy reaches only one node per request"), "{hint}");
}

#[test]
fn a_failed_request_is_an_error_with_an_exit_code() {
    let servers = Servers::open(1);
    servers.knows(saved(9));
    let one_is_gone = format!("{},{}", servers.endpoints, unused_address());
    let (code, out, err) = ran(&["snapshot", "-q", "-e", &one_is_gone], b"");
    assert!(code == 5 && out.contains("state_1_9.gz"), "{out}{err}");
    assert!(err.contains("; request failed at http://") && err.contains("\nhint: retry"), "{err}");

    let reason = "waiting for n2".to_owned();
    *servers.fake.snapshot_error.lock() = Some(Unavailable::NotReady { reason }.into());
    let (code, out, err) = ran(&["snapshot", "-e", &servers.endpoints], b"");
    assert_eq!((code, &*out), (5, ""));
    assert!(
        err.starts_with("error: no endpoint accepted the snapshot request:\n  http://"),
        "{err}"
    );
    assert!(err.contains("waiting for n2"), "{err}");

    let (code, out, err) = ran(&["snapshot", "-e", &unused_address()], b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
}
