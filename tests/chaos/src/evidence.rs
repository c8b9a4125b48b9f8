//! Saves the artifacts of a failed run.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use oracle::History;
use tests::binary;

use crate::plan::Plan;
use crate::shell;
use crate::testbed::Testbed;

/// Saves the history, plan, logs, data and the binary's hash in a new directory below `folder`.
///
/// # Errors
///
/// If a file cannot be written.
pub fn keep(
    folder: &Path,
    plan: &Plan,
    testbed: &Testbed,
    (history, report): (&History, &str),
) -> Result<PathBuf, String> {
    let kept = folder.join(format!("seed-{}-{}", plan.seed, std::process::id()));
    let describe = |error: io::Error| format!("{}: {error}", kept.display());
    fs::create_dir_all(&kept).map_err(describe)?;
    history.save(&kept.join("history.jsonl")).map_err(describe)?;
    let binary = binary::path().display().to_string();
    let hash = shell::run(&["sha256sum", &binary]).unwrap_or(binary);
    fs::write(kept.join("report.txt"), format!("{report}\n\n{hash}\n{plan:#?}\n"))
        .map_err(describe)?;
    let target = kept.display().to_string();
    for member in testbed.hosts.iter().filter(|member| !member.node.log().is_empty()) {
        // The node's file system is unmounted when the run ends.
        let disk = member.disk.display().to_string();
        shell::run(&["cp", "-a", "--sparse=always", &disk, &target])?;
        let logs = member.disk.with_file_name(format!("{}.log", member.node.name));
        shell::run(&["cp", "-a", &logs.display().to_string(), &target])?;
    }
    if let Some(archive) = &testbed.archive {
        shell::run(&["cp", "-a", &archive.folder(), &target])?;
    }
    Ok(kept)
}
