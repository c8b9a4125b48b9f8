//! Readme: does every line of the page do what the page says?

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use tests::{Cluster, NODES, Options, binary, readme};

/// The port of the first node in the page.
const PORT: usize = 8443;

#[tokio::test(flavor = "multi_thread")]
async fn the_page_is_true_from_every_action_to_the_end_of_the_tour() {
    let cluster = Cluster::start_with(Options::default().replicas(NODES)).await;
    // The reader's place: the cluster, the binary and the ports as the page names them.
    let place = cluster.directory().join("place");
    fs::create_dir_all(place.join("target/quick")).unwrap();
    symlink(cluster.directory(), place.join("rdb-dev")).unwrap();
    symlink(binary::path(), place.join("target/quick/rdb")).unwrap();
    symlink(binary::path().with_file_name("rdbctl"), place.join("target/quick/rdbctl")).unwrap();
    let (_, first) = cluster.node(0).client.base().rsplit_once(':').unwrap();
    let first: usize = first.parse().unwrap();
    let mut curl = String::new();
    // The tour adds one.
    for n in 0..=NODES {
        writeln!(curl, "connect-to = \"localhost:{}:localhost:{}\"", PORT + n, first + n).unwrap();
    }
    fs::write(place.join(".curlrc"), curl).unwrap();
    let lines = readme::lines("## Every action", "## Limits");
    assert!(lines.len() > 30, "{lines:?}");
    let mut shell = Command::new("bash");
    shell.current_dir(&place).env("HOME", &place).env_remove("CURL_HOME");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), ""));
}
