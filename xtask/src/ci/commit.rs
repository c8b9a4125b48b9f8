//! Reads from git what CI needs to know about the commit under test.

use std::path::Path;

use crate::cargo;

/// A clone does not record which commit CI tested last. Unless the caller names it, the commits of
/// this period before `HEAD` count as new.
const RECENT_SECONDS: u64 = 3 * 3600;

/// The commit that is checked out.
#[derive(Debug)]
pub(super) struct Commit {
    pub id: String,
    /// The number of commits up to this one.
    pub number: String,
    /// Whether the working tree has changes or new files.
    pub is_modified: bool,
    /// In seconds since the Unix epoch.
    time: u64,
}

impl Commit {
    pub(super) fn read(root: &Path) -> Result<Self, String> {
        let time = git(root, &["log", "-1", "--format=%ct"])?.parse();
        Ok(Self {
            id: git(root, &["rev-parse", "HEAD"])?,
            number: git(root, &["rev-list", "--count", "HEAD"])?,
            is_modified: !git(root, &["status", "--porcelain"])?.is_empty(),
            time: time.map_err(|error| format!("the commit's time: {error}"))?,
        })
    }

    /// Decides the seeds and the turn, so that a fix on the same day meets what failed.
    pub(super) fn day(&self) -> u64 {
        self.time / 86_400
    }

    /// Returns the files that differ from the commit `since`, or that changed recently.
    pub(super) fn changed_files(
        &self,
        root: &Path,
        since: Option<&str>,
    ) -> Result<Vec<String>, String> {
        let before = format!("--min-age={}", self.time.saturating_sub(RECENT_SECONDS));
        let base = match since {
            Some(base) => base.to_owned(),
            None => git(root, &["rev-list", "-1", &before, "HEAD"])?,
        };

        // In a shallow clone, any file may have changed.
        let files = match base.as_str() {
            "" => git(root, &["ls-files"])?,
            base => git(root, &["diff", "--name-only", "--no-renames", base, "--"])?,
        };
        Ok(files.lines().map(str::to_owned).collect())
    }
}

fn git(root: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = cargo::command(root, "git").args(arguments).output();
    let output = output.map_err(|error| format!("start git: {error}"))?;
    if !output.status.success() {
        return Err(format!("git: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
