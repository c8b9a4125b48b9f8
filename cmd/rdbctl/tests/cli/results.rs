//! Tests that data goes to stdout and errors to stderr, and that each result has its exit code.

use crate::process::{node, problem, ran, row, unused_address};
use crate::servers::Servers;

#[test]
fn rows_come_as_values_and_as_json() {
    let node = node("200 OK", "rdb-version: 7\r\n", "v");
    assert_eq!(ran(&["get", "c", "k", "-e", &node], b"").1, "v\n");
    assert_eq!(ran(&["get", "c", "k", "-n", "-e", &node], b"").1, "v");
    let json = "{\"key\":\"k\",\"value\":\"v\",\"version\":7}\n";
    assert_eq!(ran(&["get", "c", "k", "-ojson", "-e", &node], b"").1, json);
    let (code, out, err) = ran(&["put", "c", "k", "-", "-o", "plain", "-e", &node], b"v\n");
    assert_eq!((code, &*out, &*err), (0, "k\t7\n", ""));
}

#[test]
fn a_row_that_is_not_there_is_3() {
    let servers = Servers::open(1);
    for command in ["get", "del"] {
        let (code, out, err) = ran(&[command, "c", "k", "-e", &servers.endpoints], b"");
        assert_eq!((code, &*out), (3, ""));
        assert!(err.contains("error: ") && err.contains("\nhint: "), "{err}");
    }
}

// These errors are final, so the client does not retry. On a slow machine a retry could time out,
// which would correctly be reported as an unknown outcome.
#[test]
fn failures_have_their_codes_and_hints() {
    let unused_address = unused_address();
    for (expected, node) in [
        (2, problem("400 Bad Request", "no", "bad_request", false)),
        (4, unused_address),
        (6, node("412 Precondition Failed", "rdb-version: 7\r\n", "")),
        (8, problem("504 Gateway Timeout", "unknown", "outcome_unknown", false)),
        (9, problem("507 Insufficient Storage", "no", "disk_full", false)),
    ] {
        let args = ["cas", "c", "k", "v", "--if-absent", "--timeout", "2s", "-e", &node];
        let (code, out, err) = ran(&args, b"");
        assert_eq!((code, &*out), (expected, ""), "{err}");
        assert!(err.starts_with("error: ") && err.contains("\nhint: "), "{err}");
    }
}

#[test]
fn a_connection_error_names_the_address() {
    let address = unused_address();
    let (_, _, err) = ran(&["get", "c", "k", "-e", &address], b"");
    assert!(err.starts_with(&format!("error: cannot connect to {address}: ")), "{err}");
}

#[test]
fn a_path_that_no_route_matches_fails_without_retries() {
    let node = node("404 Not Found", "rdb-served-by: n1\r\n", "no such path");
    let (code, _, err) = ran(&["get", "c", "k", "--timeout", "2m", "-e", &node], b"");
    assert!(code == 2 && err.contains("no such path"), "{code}: {err}");
}

#[test]
fn a_cluster_that_is_not_available_is_5() {
    let node = problem("503 Service Unavailable", "no", "no_leader", true);
    let (code, out, err) = ran(&["get", "c", "k", "--timeout", "500ms", "-e", &node], b"");
    assert_eq!((code, &*out), (5, ""), "{err}");
    assert!(err.starts_with("error: ") && err.contains("\nhint: "), "{err}");
}

#[test]
fn an_unknown_outcome_names_the_key_to_repeat_it_with() {
    let node = problem("504 Gateway Timeout", "unknown", "outcome_unknown", true);
    let args = ["append", "c", "k", "v", "--timeout", "300ms", "-e", &node];
    let given = [&args[..], &["--idempotency-key", "order-1"]].concat();
    assert!(ran(&given, b"").2.contains("--idempotency-key order-1 within"));
    let (_, _, err) = ran(&args, b"");
    let made = err.split("--idempotency-key ").nth(1).unwrap().split(' ').next().unwrap();
    assert_eq!(made.len(), 32, "{err}");
}

#[test]
fn a_condition_on_an_empty_value_neither_takes_nor_suggests_an_idempotency_key() {
    // The read finds an empty value, and the response to the write lacks its version.
    let node = node("200 OK", "", "");
    let args = ["cas", "c", "k", "v", "--expect", "", "-e", &node];
    let (code, _, err) = ran(&args, b"");
    assert!(code == 8 && err.contains("hint: check the row"), "{code}: {err}");
    let (code, _, err) = ran(&[&args[..], &["--idempotency-key", "swap"]].concat(), b"");
    assert!(code == 2 && err.contains("use --if-version"), "{code}: {err}");
}

#[test]
fn nothing_is_dropped_without_confirmation() {
    let node = row("200 OK", "", "dropped");
    let (code, out, err) = ran(&["collections", "drop", "c", "-e", &node], b"c\n");
    assert_eq!((code, &*out), (2, ""));
    assert!(err.contains("hint: add --yes"), "{err}");
    let (code, out, _) = ran(&["collections", "drop", "c", "--yes", "-e", &node], b"");
    assert_eq!((code, &*out), (0, "COLLECTION  STATE\nc           dropped\n"));
}

#[test]
fn status_reports_problems_and_check_sets_the_exit_code() {
    let body = r#"{"cluster_id":"c1","node":"a","node_id":1,"ready":false,"reason":"alone",
        "nodes":[{"name":"a","node_id":1,"reachable":true}],"groups":[]}"#;
    let node = node("200 OK", "content-type: application/json\r\n", body);
    let (code, out, err) = ran(&["status", "-e", &node], b"");
    assert_eq!((code, &*err), (0, ""));
    assert!(out.contains("problem: a is not ready: alone\n"), "{out}");
    assert_eq!(ran(&["status", "--check", "-e", &node], b"").0, 10);
    let unused_address = unused_address();
    let (code, out, err) = ran(&["status", "-e", &unused_address], b"");
    assert_eq!((code, &*out), (4, ""), "{err}");
    assert!(err.contains(&unused_address) && err.contains("\nhint: "), "{err}");
}

#[test]
fn a_missing_file_argument_or_input_is_a_usage_error() {
    let (code, _, err) = ran(&["get", "c", "k", "--cacert", "/nowhere"], b"");
    assert_eq!(code, 2);
    assert!(err.contains("read /nowhere") && err.contains("\nhint: "), "{err}");
    let (code, _, err) = ran(&["put", "c"], b"");
    assert_eq!(code, 2);
    assert!(err.starts_with("error: ") && err.contains("\nhint: "), "{err}");
    let (code, _, err) = ran(&["put", "c", "k", "-"], b"");
    assert_eq!(code, 2);
    assert!(err.contains("stdin is empty"), "{err}");
    let (code, _, err) = ran(&["put", "c", "", "v", "-e", &unused_address()], b"");
    assert!(code == 2 && err.contains("the key is empty"), "{err}");
}

#[test]
fn a_transaction_file_that_is_ambiguous_or_not_json_is_never_sent() {
    for (file, cause) in [
        (r#"{"compare": [], "compare": []}"#, "duplicate field `compare`"),
        (r#"{"then": [{"get": {"key": "a"}, "get": {"key": "b"}}]}"#, "duplicate field `get`"),
        (r#"{"then": [{"delete": {"key": "a", "key": "b"}}]}"#, "duplicate field `key`"),
        ("// transfer\n{}", "without comments"),
    ] {
        let (code, _, err) = ran(&["txn", "c", "-e", &unused_address()], file.as_bytes());
        assert!(code == 2 && err.contains(cause), "{code}: {err}");
    }
}
