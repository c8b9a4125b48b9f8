//! Runs the shell blocks of the pages in docs/operations, and checks their claims.
//!
//! The blocks for containers run in `tests/cluster/compose`.

use std::fs;
use std::os::unix::fs::symlink;

use tests::compose::root;
use tests::{Cluster, Options, binary, readme, shell};

/// The page that runs by itself, because it needs known rows and a stand-in for the package.
const LMDB_TOOLS: &str = "docs/operations/lmdb-tools.md";

/// This page needs an S3 server, so the suite `s3` runs it.
const SITE: &str = "docs/operations/site.md";

#[test]
fn every_page_with_an_executable_block_is_run() {
    let mut executable = Vec::new();
    for entry in fs::read_dir(root().join("docs/operations")).unwrap() {
        let path = format!("docs/operations/{}", entry.unwrap().file_name().to_str().unwrap());
        if readme::page(&path).contains("```sh") {
            executable.push(path);
        }
    }
    executable.sort();
    let mut listed = [&readme::MANUAL[..], &[LMDB_TOOLS, SITE]].concat();
    listed.sort_unstable();
    assert_eq!(executable, listed, "update readme::MANUAL");
}

#[test]
fn every_procedure_is_there_for_machines_and_for_containers() {
    for page in readme::MANUAL.into_iter().chain([LMDB_TOOLS]).map(readme::page) {
        // Containers need no bootstrap procedure: `startupDev.sh` in install.md does it.
        for section in page.split("\n## ").filter(|it| !it.starts_with("Bootstrap a cluster\n")) {
            let both = ["```sh\n", "```sh containers\n"].map(|fence| section.contains(fence));
            assert_eq!(both[0], both[1], "{section}");
        }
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
    let mut replacements =
        vec![("127.0.0.1:8080".to_owned(), https), ("127.0.0.1:7402".to_owned(), peer)];
    for node in &cluster.nodes {
        let ours = node.client.base().replace("https://", "");
        replacements.push((format!("localhost:{}", 8443 + node.index), ours));
    }
    let lines = readme::manual("```sh", &replacements);
    assert!(lines.len() > 40, "{lines:?}");
    let mut shell = shell::program(&place, "bash");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), ""));

    // `config check` rejects an invalid configuration with the same message as a real start.
    for subcommand in [&["config", "check"][..], &["node"]] {
        let mut rdb = binary::command();
        rdb.current_dir(&place).args(subcommand).args(["--config", "db1.toml"]);
        let rejected =
            rdb.args(["--peer-cert", "ca.crt", "--peer-key", "ca.key"]).output().unwrap();
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert!(
            stderr.contains("ca.crt is not the certificate of db1"),
            "{subcommand:?}: {stderr}"
        );
        assert_eq!(rejected.status.code(), Some(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocks_that_bootstrap_a_new_cluster_work() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    // The cluster ends the nodes that the shell starts only if they work inside its directory.
    let place = cluster.directory().join("place");
    fs::create_dir(&place).unwrap();
    symlink(cluster.directory(), place.join("rdb-dev")).unwrap();
    let functions = shell_functions();
    let lines = readme::manual("```sh new-cluster", &[]);
    assert!(lines.len() > 10, "{lines:?}");
    let mut shell = shell::program(&place, "bash");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), &functions));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recipes_for_lmdb_tools_show_the_newest_row() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    // The package's blocks run on the first node, too.
    let page = readme::page(LMDB_TOOLS)
        .replace("/var/lib/rdb/", "rdb-dev/rdb_replica_0/")
        .replace("systemctl stop rdb", "stop 0")
        .replace("systemctl start rdb", "start 0 && rdbctl wait --for 2m");
    for (name, fence) in [("local", "```sh"), ("package", "```sh package")] {
        let place = cluster.directory().join(name);
        fs::create_dir(&place).unwrap();
        symlink(cluster.directory(), place.join("rdb-dev")).unwrap();
        // Some of these keys are in group 1. Their value is not in an earlier round's snapshot.
        let value = format!("written-for-{name}");
        let writes = format!(
            "for key in {{a..z}}; do rdbctl put rows $key {value}; done\n\
             rdbctl -e {} count rows",
            cluster.node(0).client.base()
        );
        let prelude = format!("{}\n{writes} >/dev/null", shell_functions());
        let page = page.replace("`database=rows`", &format!("`database=rows` and `{value}`"));
        let lines = readme::parse(&page, fence);
        assert!(lines.len() >= 7, "{lines:?}");
        let mut shell = shell::program(&place, "bash");
        tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), &prelude));
    }
}

/// The definitions of `stop` and `start` in the manual.
fn shell_functions() -> String {
    let page = readme::page("docs/operations/install.md");
    Vec::from_iter(page.lines().filter(|line| line.contains("() { "))).join("\n")
}
