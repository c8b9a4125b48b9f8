//! Restores backups whose content depends on the release that took them.

use serde_json::Value;
use tests::released::{self, V0_2, V0_3};
use tests::{Cluster, Options};

use crate::backup::clocks::{assert_ttls_kept, write_after_a_wrong_clock};
use crate::backup::coordination::Written;
use crate::backup::fill;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_0_2_restores_and_0_2_rejects_one_of_format_2() {
    let release = released::binary(V0_2).await;
    let rdbctl = released::rdbctl(V0_2).await;
    let old = Cluster::start_with(Options::default().nodes(1).binary(&release)).await;
    fill(&old, 100);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    old.shell(&format!("{} backup {}", rdbctl.display(), file.display())).ok();
    let verified: Value =
        old.shell(&format!("rdbctl backup verify {} -o json", file.display())).json();
    assert_eq!(verified["backup"]["format"], 1);
    let rows = old.shell(&format!("{} export", rdbctl.display())).ok();
    drop(old);
    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    assert_eq!(new.shell("rdbctl export").ok(), rows);
    Written::to(&new).await;
    new.shell("rdbctl backup ./newer").ok();
    let restore = format!("{} dev --data-dir older --restore newer", release.display());
    new.shell(&restore).fails(22, "format 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_0_3_restores_above_a_chain_of_restores_by_0_3() {
    let release = released::binary(V0_3).await;
    let options = || Options::default().nodes(1);
    let folder = tempfile::tempdir().unwrap();
    let files = ["first", "second"].map(|name| folder.path().join(name));
    let mut old = Cluster::start_with(options().binary(&release)).await;
    let written = Written::to(&old).await;
    for file in &files {
        old.shell(&format!("rdbctl backup {}", file.display())).ok();
        drop(old);
        old = Cluster::start_with(options().binary(&release).restored(file, &[])).await;
    }
    let highest = old.library().kv("jobs").put("k", "v").await.unwrap().version;
    drop(old);
    let new = Cluster::start_with(options().restored(&files[0], &[])).await;
    assert!(written.assert_kept(&new).await > highest);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_0_3_took_after_a_wrong_clock_keeps_its_ttls() {
    let release = released::binary(V0_3).await;
    let mut old = Cluster::start_with(Options::default().nodes(1).binary(&release)).await;
    let written = write_after_a_wrong_clock(&mut old).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    old.shell(&format!("rdbctl backup {}", file.display())).ok();
    drop(old);
    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    assert_ttls_kept(&new, written).await;
}
