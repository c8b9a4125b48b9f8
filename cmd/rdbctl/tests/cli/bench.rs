//! Tests `rdbctl bench` against a fake node.

use api::{GroupId, Unavailable};
use fake::Mishap;
use serde_json::Value;

use crate::process::{nobody, ran};
use crate::servers::Doors;

fn bench(doors: &Doors, flags: &[&str]) -> (i32, String, String) {
    let args = ["bench", "--seconds", "1", "--keys", "10", "-o", "json", "-e", &doors.endpoints];
    ran(&[&args[..], flags].concat(), b"")
}

#[test]
fn a_bench_counts_its_calls_and_leaves_nothing() {
    let doors = Doors::open(2);
    let (code, out, err) = bench(&doors, &[]);
    assert_eq!((code, &*err), (0, ""), "{out}");
    let json: Value = serde_json::from_str(&out).unwrap();
    for action in ["put", "get"] {
        let calls = &json["calls"][action];
        assert!(calls["ok"].as_u64().unwrap() > 0, "{out}");
        assert_eq!(calls["failed"], 0, "{out}");
        assert!(calls["p50_us"].as_f64() <= calls["max_us"].as_f64(), "{out}");
    }
    assert!(!doors.fake.has_collection("rdb-bench"));
}

#[test]
fn a_collection_that_a_bench_kept_is_its_own() {
    let doors = Doors::open(1);
    let (code, out, _) = bench(&doors, &["--workload", "put", "--keep", "--value-bytes", "8"]);
    assert_eq!(code, 0, "{out}");
    assert_eq!(doors.fake.value("rdb-bench", b"key-00000003").unwrap(), "00000003");
    let (code, out, err) = bench(&doors, &["--workload", "get"]);
    assert_eq!(code, 0, "{out}{err}");
    assert!(!doors.fake.has_collection("rdb-bench"));
}

#[test]
fn a_collection_of_somebody_else_is_not_touched_unasked() {
    let doors = Doors::open(1);
    doors.fake.plant("users", b"alice", b"1");
    let (code, out, err) = bench(&doors, &["--collection", "users"]);
    assert_eq!((code, &*out), (2, ""));
    assert!(err.contains("collection `users`, which bench did not create,"), "{err}");
    assert_eq!(doors.fake.value("users", b"alice").unwrap(), "1");
    let (code, _, err) = bench(&doors, &["--collection", "users", "--yes"]);
    assert_eq!(code, 0, "{err}");
    assert!(!doors.fake.has_collection("users"));
}

#[test]
fn a_call_that_fails_is_told_and_makes_the_code() {
    let doors = Doors::open(1);
    let failure = || Mishap::Fail(Unavailable::DiskFull { free_bytes: 1, reserve_bytes: 2 }.into());
    // The listing of collections, the mark, and then calls of the load.
    doors.fake.plan([Mishap::Smooth, Mishap::Smooth, failure(), Mishap::Smooth, failure()]);
    let (code, out, err) = bench(&doors, &["--workload", "put"]);
    assert_eq!(code, 10, "{out}{err}");
    let json: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(json["calls"]["put"]["failed"], 2, "{out}");
    assert_eq!(json["failures"]["disk_full (rejected)"], 2, "{out}");
}

#[test]
fn a_value_that_nobody_wrote_is_a_failure() {
    let doors = Doors::open(1);
    bench(&doors, &["--workload", "put", "--keep"]);
    doors.fake.plant("rdb-bench", b"key-00000003", b"corrupt");
    let (code, out, _) = bench(&doors, &["--workload", "get"]);
    let json: Value = serde_json::from_str(&out).unwrap();
    assert!(code == 10 && json["failures"]["wrong answer"].as_u64().unwrap() > 0, "{out}");
}

#[test]
fn without_a_cluster_there_is_no_report() {
    let (code, out, err) = ran(&["bench", "--timeout", "200ms", "-e", &nobody()], b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
    let doors = Doors::open(1);
    let no_leader = || Mishap::Fail(Unavailable::NoLeader { group: GroupId(1) }.into());
    doors.fake.plan([Mishap::Smooth, Mishap::Smooth]);
    doors.fake.plan(std::iter::repeat_with(no_leader).take(100_000));
    let (code, out, err) = bench(&doors, &["--timeout", "100ms"]);
    assert_eq!((code, &*out), (5, ""), "{err}");
}

#[test]
fn every_workload_runs_in_as_many_collections_as_asked() {
    let doors = Doors::open(1);
    for workload in ["append", "range"] {
        let (code, out, err) = bench(&doors, &["--workload", workload, "--collections", "2"]);
        assert_eq!((code, &*err), (0, ""), "{out}");
        let json: Value = serde_json::from_str(&out).unwrap();
        assert!(json["calls"][workload]["ok"].as_u64().unwrap() > 0, "{out}");
        assert!(!doors.fake.has_collection("rdb-bench-2"));
    }
    bench(&doors, &["--workload", "put", "--collections", "2", "--keep"]);
    assert!(doors.fake.value("rdb-bench-2", b"key-00000003").is_some());
}

#[test]
fn at_a_fixed_rate_there_are_as_many_calls_as_were_due() {
    let doors = Doors::open(1);
    let (code, out, err) = bench(&doors, &["--rate", "100", "--workload", "get"]);
    assert_eq!((code, &*err), (0, ""), "{out}");
    let json: Value = serde_json::from_str(&out).unwrap();
    let number = |of: &Value| of.as_u64().unwrap();
    assert_eq!(number(&json["calls"]["get"]["ok"]) + number(&json["missed"]), 100, "{out}");
}
