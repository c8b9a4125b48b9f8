//! Reads the repository's text files for the `tidy` rules.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::relative;

/// Folders that are skipped.
const FOREIGN: [&str; 4] = [".git", "target", "rdb-dev", "node_modules"];

/// The file extensions that the rules check.
const KINDS: [&str; 6] = ["rs", "md", "toml", "proto", "sh", "yml"];

/// One text file of the repository.
pub(crate) struct Text {
    /// Relative to the root, with `/`.
    pub path: String,
    /// The file's content.
    pub text: String,
}

impl Text {
    /// The file name without its folder.
    pub(crate) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(&self.path)
    }

    /// Whether the name ends in `.` and `kind`.
    pub(crate) fn is(&self, kind: &str) -> bool {
        self.name().rsplit_once('.').is_some_and(|(_, found)| found == kind)
    }
}

/// The root of the workspace.
pub(crate) fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_owned()
}

/// Every text file below `root`, by path.
pub(crate) fn read(root: &Path) -> Result<Vec<Text>, String> {
    let mut texts = Vec::new();
    walk(root, root, &mut texts).map_err(|error| format!("read {}: {error}", root.display()))?;
    texts.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(texts)
}

fn walk(root: &Path, folder: &Path, texts: &mut Vec<Text>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if kind.is_dir() {
            if !FOREIGN.iter().any(|foreign| name == *foreign) {
                walk(root, &path, texts)?;
            }
        } else if kind.is_file() && (has_known_kind(&path) || is_script(&path)) {
            let bytes = fs::read(&path)?;
            let text = String::from_utf8_lossy(&bytes).into_owned();
            texts.push(Text { path: relative(root, &path), text });
        }
    }
    Ok(())
}

/// Golden scripts are recognized by their folder.
fn is_script(path: &Path) -> bool {
    path.components().any(|component| component.as_os_str() == "scripts")
}

fn has_known_kind(path: &Path) -> bool {
    path.extension().is_some_and(|kind| KINDS.iter().any(|known| kind == *known))
}
