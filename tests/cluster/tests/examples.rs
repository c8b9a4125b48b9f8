//! Runs the examples that need other languages' tools: Python, Go and grpcurl.
//!
//! `cargo xtask ci examples` installs those tools, and runs these tests.

use std::fs;
use std::path::Path;

use tests::compose::root;
use tests::shell::{self, ShellOutput};
use tests::{Cluster, Options, readme};

/// Where Debian installs the sources of Go libraries.
const GOPATH: &str = "/usr/share/gocode";

/// The import path of etcd's client before 3.5. Debian 12 has 3.4.
const OLD_IMPORT: &str = "go.etcd.io/etcd/clientv3";

async fn one_node() -> Cluster {
    Cluster::start_with(Options::default().nodes(1).replicas(1)).await
}

fn documented_output() -> String {
    let page = readme::page("examples/README.md");
    let (_, rest) = page.split_once("```text\n").unwrap();
    let (block, _) = rest.split_once("```").unwrap();
    block.to_owned()
}

/// Builds the Go example as `folder/tour`, from Debian's libraries instead of downloaded modules.
fn build_go(folder: &Path) {
    let mut source = readme::page("examples/go/main.go");
    if Path::new(GOPATH).join("src").join(OLD_IMPORT).is_dir() {
        source = source.replace("go.etcd.io/etcd/client/v3", OLD_IMPORT);
    }
    fs::write(folder.join("main.go"), source).unwrap();
    let mut go = shell::program(folder, "/usr/bin/go");
    // One compiler at a time leaves a core to the clusters of other CI steps.
    go.args(["build", "-p", "1", "-o", "tour", "main.go"]);
    go.env("GO111MODULE", "off").env("GOPATH", GOPATH).env_remove("GOFLAGS").env_remove("GOROOT");
    ShellOutput::of(go.env("GOCACHE", root().join("target/go-cache"))).ok();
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
    build_go(folder.path());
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
    let prelude = "PATH=$TOOLS/grpcurl/bin:$PATH";
    tokio::task::block_in_place(|| readme::check(&lines, &mut bash, cluster.root(), prelude));
}
