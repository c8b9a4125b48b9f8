//! Runs the manual's upgrade from the last release and its way back, on three nodes with auth.
//!
//! Each release uses its own scripts and Compose file, so the last release must also accept the
//! files that this one leaves in the cluster's directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tests::compose::{Compose, printed};
use tests::{binary, readme, released};

use crate::backups::{has_rows, put};
use crate::proxy;

const OLD: &str = "0.6.0";
const NEW: &str = env!("CARGO_PKG_VERSION");
const NODES: usize = 3;

/// Creates `~/checkout` with a tag for each release, and checks out the old one.
const CREATE_CHECKOUT: &str = r#"
    source=$PWD files='.dockerignore deploy generateCerts.sh startupDev.sh stopDev.sh'
    release() {
        git add --all
        git -c user.name=test -c user.email=test@rdb.invalid commit --quiet --allow-empty -m "$1"
        git tag "v$1"
    }
    git init --quiet ~/checkout
    git archive "$COMMIT" $files | tar -x -C ~/checkout
    cd ~/checkout
    release "$OLD"
    rm -r $files
    tar -C "$source" -c $files | tar -x --no-same-owner
    release "$NEW"
    git checkout --quiet "v$OLD"
"#;

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_and_its_way_back_keep_all_rows() {
    let compose = Compose::prepare();
    let old = [released::binary(released::V0_6).await, released::rdbctl(released::V0_6).await];
    provide_programs(&compose, OLD, &old[0], &old[1]);
    provide_programs(&compose, NEW, &binary::path(), &binary::built("rdbctl"));
    let mut create = shell(&compose, CREATE_CHECKOUT);
    printed(create.env("COMMIT", released::V0_6).env("OLD", OLD).env("NEW", NEW));

    let start = format!("cd ~/checkout && ./startupDev.sh --auth --binaries ~/programs/{OLD}");
    let mut start = shell(&compose, &start);
    start.env("RDB_NODES", NODES.to_string());
    printed(start.env("RDB_BACKUP_TO", compose.home().join("rdb-backups")));
    assert_runs(&compose, OLD);
    put(&compose, "before");

    let forward = block();
    follow(&compose, &forward).await;
    assert_runs(&compose, NEW);
    assert_eq!(remove_backup(&compose)["backup"]["rows"], 1);
    has_rows(&compose, &["before"]).await;
    put(&compose, "between");

    let (_, back) = forward.split_once("# to go back: ").expect("the block names its way back");
    follow(&compose, back).await;
    assert_runs(&compose, OLD);
    assert_eq!(remove_backup(&compose)["backup"]["rows"], 2);
    put(&compose, "after");
    has_rows(&compose, &["before", "between", "after"]).await;
}

/// Copies a release's programs to `~/programs/VERSION`.
fn provide_programs(compose: &Compose, version: &str, rdb: &Path, rdbctl: &Path) {
    let folder = compose.home().join("programs").join(version);
    fs::create_dir_all(&folder).unwrap();
    fs::copy(rdb, folder.join("rdb")).unwrap();
    fs::copy(rdbctl, folder.join("rdbctl")).unwrap();
}

fn shell(compose: &Compose, script: &str) -> Command {
    let mut shell = compose.shell();
    // A Git hook that runs the tests sets these to the real repository.
    shell.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
    shell.args(["-euo", "pipefail", "-c", script]);
    shell
}

/// Returns the manual's block, changed to use prebuilt programs.
fn block() -> String {
    let page = readme::page("docs/operations/upgrade.md");
    let (_, rest) = page.split_once("```sh containers-upgrade\n").expect("a block for Compose");
    let (block, _) = rest.split_once("```").expect("the block ends");
    block.replace("./startupDev.sh", "./startupDev.sh --binaries ~/programs/$version")
}

/// Runs a block in the checkout, and waits for the proxy that it has replaced.
async fn follow(compose: &Compose, block: &str) {
    let token = "export RDBCTL_TOKEN=$(cat ~/rdb/admin.token)";
    printed(&mut shell(compose, &format!("{}\n{token}\ncd ~/checkout\n{block}", proxy::names())));
    compose.wait_backends(NODES).await;
}

/// Checks the release in every container, and that the nodes have kept their backup settings.
fn assert_runs(compose: &Compose, version: &str) {
    for name in (0..NODES).map(|n| compose.node(n)).chain([compose.proxy()]) {
        let shown = compose.docker(&["exec", &name, "rdb", "--version"]);
        assert_eq!(shown.split_whitespace().nth(1), Some(version), "{name}");
    }
    for n in 0..NODES {
        let variables =
            compose.docker(&["inspect", "--format", "{{.Config.Env}}", &compose.node(n)]);
        assert!(variables.contains("RDB_BACKUP_TO=/var/backups/rdb"), "{variables}");
    }
}

/// Verifies the block's backup with the old release, deletes it, and returns its summary.
fn remove_backup(compose: &Compose) -> Value {
    let file = "~/rdb/before-*.backup";
    let script = format!("~/programs/{OLD}/rdbctl backup verify -o json {file} && rm {file}");
    serde_json::from_str(&printed(&mut shell(compose, &script))).unwrap()
}
