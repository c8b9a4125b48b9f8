//! Runs the examples that need other languages' tools: Python, Go and grpcurl.
//!
//! `cargo xtask setup` installs those tools, and `cargo xtask ci examples` runs these tests.

use std::fs::{self, File};
use std::path::Path;

use tests::compose::root;
use tests::shell::{self, ShellOutput};
use tests::{Cluster, Options, go, readme};

async fn one_node() -> Cluster {
    Cluster::start_with(Options::default().nodes(1).replicas(1)).await
}

fn documented_output() -> String {
    let page = readme::page("examples/README.md");
    let (_, rest) = page.split_once("```text\n").unwrap();
    let (block, _) = rest.split_once("```").unwrap();
    block.to_owned()
}

/// Runs `go` with these arguments on a copy of `package` in `folder`.
fn run_go(package: &str, folder: &Path, arguments: &[&str]) {
    let cache = root().join("target/go-cache");
    fs::create_dir_all(&cache).unwrap();
    // Tests take turns, so that only the first compiles the libraries.
    let turn = File::open(&cache).unwrap();
    turn.lock().unwrap();
    let mut go = go::prepare(package, folder).unwrap();
    // One compiler at a time leaves a core to the clusters of other CI steps.
    go.args(arguments).args(["-p", "1"]).env("GOCACHE", cache);
    ShellOutput::of(&mut go).ok();
}

#[test]
fn the_go_workloads_of_the_benchmark_pass_gofmt_and_vet() {
    let mut gofmt = shell::program(&root(), "gofmt");
    assert_eq!(ShellOutput::of(gofmt.args(["-d", "bench/workloads"])).ok(), "");
    let folder = tempfile::tempdir().unwrap();
    run_go("bench/workloads", folder.path(), &["vet"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_python_example_prints_the_documented_lines() {
    let cluster = one_node().await;
    let mut python = shell::program(cluster.root(), "/usr/bin/python3");
    python.arg(root().join("examples/python/tour.py"));
    python.env("RDB_URL", cluster.node(0).client.base()).env("RDB_CACERT", &cluster.ca);
    assert_eq!(ShellOutput::of(&mut python).ok(), documented_output());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_go_example_prints_the_documented_lines() {
    let folder = tempfile::tempdir().unwrap();
    run_go("examples/go", folder.path(), &["build", "-o", "tour"]);
    let mut cluster = one_node().await;
    let [url] = cluster.listen_etcd(0, ["http://"]).await;
    let mut tour = shell::command(folder.path(), &format!("./tour -endpoint {url}"));
    assert_eq!(ShellOutput::of(&mut tour).ok(), documented_output());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_requests_of_the_grpc_page_work_as_pasted() {
    let cluster = one_node().await;
    let address = cluster.node(0).client.base().replace("https://", "");
    let page = readme::page("docs/reference/grpc-api.md")
        .replace("localhost:8443", &address)
        .replace("rdb-dev/certs/ca.crt", "\"$CA\"");
    let lines = readme::parse(&page, "```sh");
    assert!(!lines.is_empty());
    let mut bash = shell::program(cluster.root(), "bash");
    bash.env("CA", &cluster.ca).env("TOOLS", root().join("target/tools"));
    let prelude = "PATH=$TOOLS/bin:$PATH";
    tokio::task::block_in_place(|| readme::check(&lines, &mut bash, cluster.root(), prelude));
}
