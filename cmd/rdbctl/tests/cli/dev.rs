//! Tests the discovery of an `rdb-dev` folder through `rdbctl config`, which opens no connection.

use std::fs;

use serde_json::json;
use tempfile::TempDir;

use crate::process::command;

const NODES: [&str; 2] = ["https://localhost:9443", "https://localhost:9444"];
const DEV_CA: &str = "cacert\trdb-dev/ca.crt\trdb-dev/dev.json\n";
const NO_CA: &str = "cacert\t-\tdefault\n";
const DEFAULT: &str = "endpoints\thttps://localhost:8443\tdefault\n";

fn beside(nodes: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let nodes: Vec<_> = nodes.iter().map(|url| json!({"https": url, "pid": 1})).collect();
    let file = json!({"ca": "rdb-dev/ca.crt", "nodes": nodes});
    fs::create_dir(dir.path().join("rdb-dev")).unwrap();
    fs::write(dir.path().join("rdb-dev/ca.crt"), "").unwrap();
    fs::write(dir.path().join("rdb-dev/dev.json"), file.to_string()).unwrap();
    dir
}

/// Runs `rdbctl config`, and returns its stdout followed by its stderr.
fn config(dir: &TempDir, args: &[&str], environment: &[(&str, &str)]) -> String {
    let mut rdbctl = command(&["config", "-oplain"]);
    rdbctl.args(args).envs(environment.iter().copied()).current_dir(dir);
    let output = rdbctl.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_nodes_and_ca_of_a_dev_cluster_are_discovered() {
    let shown = config(&beside(&NODES), &[], &[]);
    let expected = format!("endpoints\t{}\trdb-dev/dev.json\n{DEV_CA}", NODES.join(","));
    assert!(shown.starts_with(&expected) && shown.contains("note: using the nodes"), "{shown}");
    let shown = config(&beside(&["https://localhost:8443"]), &[], &[]);
    assert!(shown.contains(DEV_CA) && !shown.contains("note:"), "{shown}");
}

#[test]
fn the_dev_ca_is_trusted_for_dev_nodes_only() {
    let dir = beside(&NODES);
    for (given, ca) in [
        ("https://localhost:9444", DEV_CA),
        ("https://127.0.0.1:9443/", DEV_CA),
        ("https://localhost:8443", NO_CA),
        ("https://db.invalid:9443", NO_CA),
        ("https://localhost:9443@db.invalid:9443", NO_CA),
        ("https://localhost:9443,https://db.invalid:9443", NO_CA),
    ] {
        let by_variable = config(&dir, &[], &[("RDBCTL_ENDPOINTS", given)]);
        for shown in [config(&dir, &["-e", given], &[]), by_variable] {
            assert!(shown.starts_with(&format!("endpoints\t{given}\t")), "{shown}");
            assert!(shown.contains(ca), "{shown}");
        }
    }
}

#[test]
fn a_choice_of_whom_to_trust_keeps_the_default_endpoint() {
    let dir = beside(&NODES);
    for shown in [
        config(&dir, &["--cacert", "own.crt"], &[]),
        config(&dir, &[], &[("RDBCTL_CACERT", "own.crt")]),
        config(&dir, &["--insecure-skip-verify"], &[]),
    ] {
        assert!(shown.starts_with(DEFAULT) && !shown.contains("rdb-dev"), "{shown}");
    }
}

#[test]
fn a_dev_file_that_is_broken_or_names_other_hosts_is_ignored() {
    let (broken, without_ca) = (beside(&NODES), beside(&NODES));
    fs::write(broken.path().join("rdb-dev/dev.json"), "{").unwrap();
    fs::remove_file(without_ca.path().join("rdb-dev/ca.crt")).unwrap();
    let foreign = beside(&[NODES[0], "https://db.invalid:9443"]);
    for dir in [broken, without_ca, foreign, beside(&["http://localhost:9443"]), beside(&[])] {
        let shown = config(&dir, &[], &[]);
        assert!(shown.starts_with(DEFAULT) && shown.contains(NO_CA), "{shown}");
    }
}
