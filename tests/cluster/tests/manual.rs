//! Manual: does every block of docs/operations.md do what the page says?
//!
//! Those for containers run in `tests/cluster/compose`.

use std::fs;
use std::os::unix::fs::symlink;

use tests::compose::root;
use tests::{Cluster, Options, binary, readme, shell};

#[test]
fn every_procedure_is_there_for_machines_and_for_containers() {
    for section in readme::page("docs/operations.md").split("\n## ") {
        let both = ["```sh\n", "```sh containers\n"].map(|fence| section.contains(fence));
        assert_eq!(both[0], both[1], "{section}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_block_for_machines_works() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    let place = cluster.directory().join("place");
    fs::create_dir(&place).unwrap();
    symlink(cluster.directory(), place.join("rdb-dev")).unwrap();
    symlink(root().join("deploy"), place.join("deploy")).unwrap();
    let [https, peer] = cluster.spare_addresses();
    let mut places =
        vec![("127.0.0.1:8080".to_owned(), https), ("127.0.0.1:7402".to_owned(), peer)];
    for node in &cluster.nodes {
        let ours = node.client.base().replace("https://", "");
        places.push((format!("localhost:{}", 8443 + node.index), ours));
    }
    let lines = readme::manual("```sh", &places);
    assert!(lines.len() > 40, "{lines:?}");
    let mut shell = shell::program(&place, "bash");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), ""));

    // What the start refuses, the check refuses in the same words.
    for verb in [&["config", "check"][..], &["node"]] {
        let mut rdb = binary::command();
        rdb.current_dir(&place).args(verb).args(["--config", "db1.toml"]);
        let refused = rdb.args(["--peer-cert", "ca.crt", "--peer-key", "ca.key"]).output().unwrap();
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(said.contains("ca.crt is not the certificate of db1"), "{verb:?}: {said}");
        assert_eq!(refused.status.code(), Some(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocks_that_found_a_new_cluster_work() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    symlink(cluster.directory(), cluster.root().join("rdb-dev")).unwrap();
    let page = readme::page("docs/operations.md");
    let functions = Vec::from_iter(page.lines().filter(|line| line.contains("() { "))).join("\n");
    let lines = readme::manual("```sh new-cluster", &[]);
    assert!(lines.len() > 10, "{lines:?}");
    let mut shell = shell::program(cluster.root(), "bash");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), &functions));
}
