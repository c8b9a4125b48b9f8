//! Runs the commands of the README's quick start, the guides and the API pages, and checks their
//! output.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use tests::compose::root;
use tests::readme::{self, Line};
use tests::{Cluster, NODES, Options, binary};

/// The first node's port in the pages.
const PORT: usize = 8443;
/// The end of the README's first code block, which starts the cluster.
const START: &str = "target/debug/rdb dev\n```";

/// Checks `lines` against a new cluster, in a directory that looks like the reader's clone.
async fn check(nodes: usize, lines: &[Line]) {
    let cluster = Cluster::start_with(Options::default().nodes(nodes).replicas(nodes)).await;
    let clone = cluster.directory().join("clone");
    fs::create_dir_all(clone.join("target/debug")).unwrap();
    symlink(cluster.directory(), clone.join("rdb-dev")).unwrap();
    symlink(binary::path(), clone.join("target/debug/rdb")).unwrap();
    symlink(binary::path().with_file_name("rdbctl"), clone.join("target/debug/rdbctl")).unwrap();
    let (_, first) = cluster.node(0).client.base().rsplit_once(':').unwrap();
    let first: usize = first.parse().unwrap();
    let mut curl = String::new();
    // Map the pages' ports to this cluster's, including that of the node which the tutorial adds.
    for n in 0..=nodes {
        writeln!(curl, "connect-to = \"localhost:{}:localhost:{}\"", PORT + n, first + n).unwrap();
    }
    fs::write(clone.join(".curlrc"), curl).unwrap();
    let mut shell = Command::new("bash");
    shell.current_dir(&clone).env("HOME", &clone).env_remove("CURL_HOME");
    tokio::task::block_in_place(|| readme::check(lines, &mut shell, cluster.root(), ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quick_start_works_as_written() {
    let lines = readme::lines("README.md", START, "<!-- test command -->");
    assert!(lines.len() >= 4, "{lines:?}");
    check(NODES, &lines).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tutorial_works_as_written() {
    let lines = readme::lines("docs/guides/tutorial.md", "rdb dev --fresh\n```", "## Next steps");
    assert!(lines.len() > 30, "{lines:?}");
    check(NODES, &lines).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coordination_recipes_work_as_written() {
    let lines = readme::lines("docs/guides/coordination.md", "shell functions", "## Next steps");
    assert!(lines.len() > 30, "{lines:?}");
    check(NODES, &lines).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_http_api_page_has_requests_that_work_as_pasted() {
    let files = fs::read_dir(root().join("docs/reference")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    // The gRPC page needs grpcurl, so `examples.rs` runs it.
    let pages = names.filter(|name| name.ends_with("api.md") && name != "grpc-api.md");
    let mut lines = Vec::new();
    for name in pages.chain(["compatibility.md".to_owned()]) {
        let requests = readme::lines(&format!("docs/reference/{name}"), "## Example", "\n## ");
        assert!(!requests.is_empty(), "{name} has no request");
        lines.extend(requests);
    }
    check(1, &lines).await;
}
