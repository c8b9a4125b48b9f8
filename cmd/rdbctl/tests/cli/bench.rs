//! Tests `rdbctl bench` against a fake node.

use api::{GroupId, Unavailable};
use fake::Fault;
use serde_json::Value;

use crate::process::{ran, unused_address};
use crate::servers::Servers;

fn bench(servers: &Servers, flags: &[&str]) -> (i32, String, String) {
    let args = ["bench", "--seconds", "1", "--keys", "10", "-o", "json", "-e", &servers.endpoints];
    ran(&[&args[..], flags].concat(), b"")
}

/// All that a successful run prints to stderr. The fake nodes count as optimized.
fn optimization_note() -> String {
    if cli::optimization::IS_OFF { cli::optimization::note("rdbctl") + "\n" } else { String::new() }
}

#[test]
fn a_bench_counts_its_calls_and_leaves_nothing() {
    let servers = Servers::open(2);
    let (code, out, err) = bench(&servers, &[]);
    assert_eq!((code, err), (0, optimization_note()), "{out}");
    let json: Value = serde_json::from_str(&out).unwrap();
    for action in ["put", "get"] {
        let calls = &json["calls"][action];
        assert!(calls["ok"].as_u64().unwrap() > 0, "{out}");
        assert_eq!(calls["failed"], 0, "{out}");
        assert!(calls["p50_us"].as_f64() <= calls["max_us"].as_f64(), "{out}");
    }
    assert!(!servers.fake.has_collection("rdb-bench"));
}

#[test]
fn a_collection_that_a_bench_kept_is_its_own() {
    let servers = Servers::open(1);
    let (code, out, _) = bench(&servers, &["--workload", "put", "--keep", "--value-bytes", "8"]);
    assert_eq!(code, 0, "{out}");
    assert_eq!(servers.fake.value("rdb-bench", b"key-00000003").unwrap(), "00000003");
    let (code, out, err) = bench(&servers, &["--workload", "get"]);
    assert_eq!(code, 0, "{out}{err}");
    assert!(!servers.fake.has_collection("rdb-bench"));
}

#[test]
fn a_foreign_collection_is_not_touched_without_confirmation() {
    let servers = Servers::open(1);
    servers.fake.plant("users", b"alice", b"1");
    let (code, out, err) = bench(&servers, &["--collection", "users"]);
    assert_eq!((code, &*out), (2, ""));
    assert!(err.contains("collection `users`, which bench did not create,"), "{err}");
    assert_eq!(servers.fake.value("users", b"alice").unwrap(), "1");
    let (code, _, err) = bench(&servers, &["--collection", "users", "--yes"]);
    assert_eq!(code, 0, "{err}");
    assert!(!servers.fake.has_collection("users"));
}

#[test]
fn a_failed_call_is_reported_and_sets_the_exit_code() {
    let servers = Servers::open(1);
    let failure = || Fault::Fail(Unavailable::DiskFull { free_bytes: 1, reserve_bytes: 2 }.into());
    // The listing of collections, the mark, and then calls of the load.
    servers.fake.plan([Fault::Smooth, Fault::Smooth, failure(), Fault::Smooth, failure()]);
    let (code, out, err) = bench(&servers, &["--workload", "put"]);
    assert_eq!(code, 10, "{out}{err}");
    let json: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(json["calls"]["put"]["failed"], 2, "{out}");
    assert_eq!(json["failures"]["disk_full (rejected)"], 2, "{out}");
}

#[test]
fn an_unexpected_value_is_a_failure() {
    let servers = Servers::open(1);
    bench(&servers, &["--workload", "put", "--keep"]);
    servers.fake.plant("rdb-bench", b"key-00000003", b"corrupt");
    let (code, out, _) = bench(&servers, &["--workload", "get"]);
    let json: Value = serde_json::from_str(&out).unwrap();
    assert!(code == 10 && json["failures"]["wrong answer"].as_u64().unwrap() > 0, "{out}");
}

#[test]
fn without_a_cluster_there_is_no_report() {
    let (code, out, err) = ran(&["bench", "--timeout", "200ms", "-e", &unused_address()], b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
    let servers = Servers::open(1);
    let no_leader = || Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into());
    servers.fake.plan([Fault::Smooth, Fault::Smooth]);
    servers.fake.plan(std::iter::repeat_with(no_leader).take(100_000));
    let (code, out, err) = bench(&servers, &["--timeout", "100ms"]);
    assert_eq!((code, &*out), (5, ""), "{err}");
}

#[test]
fn every_workload_runs_in_the_requested_number_of_collections() {
    let servers = Servers::open(1);
    for workload in ["append", "range"] {
        let (code, out, err) = bench(&servers, &["--workload", workload, "--collections", "2"]);
        assert_eq!((code, err), (0, optimization_note()), "{out}");
        let json: Value = serde_json::from_str(&out).unwrap();
        assert!(json["calls"][workload]["ok"].as_u64().unwrap() > 0, "{out}");
        assert!(!servers.fake.has_collection("rdb-bench-2"));
    }
    bench(&servers, &["--workload", "put", "--collections", "2", "--keep"]);
    assert!(servers.fake.value("rdb-bench-2", b"key-00000003").is_some());
}

#[test]
fn at_a_fixed_rate_there_are_as_many_calls_as_were_due() {
    let servers = Servers::open(1);
    let (code, out, err) = bench(&servers, &["--rate", "100", "--workload", "get"]);
    assert_eq!((code, err), (0, optimization_note()), "{out}");
    let json: Value = serde_json::from_str(&out).unwrap();
    let number = |of: &Value| of.as_u64().unwrap();
    assert_eq!(number(&json["calls"]["get"]["ok"]) + number(&json["missed"]), 100, "{out}");
}
