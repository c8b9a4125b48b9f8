//! Finds tests and examples that never run, because their target has `test = false` or
//! `doctest = false`. Targets without any set these to save build time.

use std::path::Path;

use serde_json::Value;

use crate::finding::Finding;
use crate::metadata::{list, text};
use crate::relative;
use crate::tree::Text;

/// Checks the libraries and binaries of the workspace.
pub(crate) fn check(metadata: &Value, texts: &[Text], findings: &mut Vec<Finding>) {
    let root = Path::new(text(metadata, "workspace_root"));
    for target in list(metadata, "packages").iter().flat_map(|package| list(package, "targets")) {
        let entry = relative(root, Path::new(text(target, "src_path")));
        // A library has all files of its folder. Our binaries without tests are single files.
        let folder = entry.strip_suffix("lib.rs");
        let is_off = |key| target.get(key) == Some(&Value::Bool(false));
        let files = texts.iter().filter(|file| file.path.starts_with(folder.unwrap_or(&entry)));
        for file in files {
            if is_off("test") && has_tests(&file.text) {
                let message = "its tests never run: remove `test = false` from the manifest";
                findings.push(Finding::in_file(&file.path, message));
            }
            if folder.is_some() && is_off("doctest") && has_examples(&file.text) {
                let message =
                    "`cargo test` skips its examples: remove `doctest = false` from the manifest";
                findings.push(Finding::in_file(&file.path, message));
            }
        }
    }
}

fn has_tests(source: &str) -> bool {
    source
        .lines()
        .any(|line| ["#[test]", "#[tokio::test"].iter().any(|mark| line.trim().starts_with(mark)))
}

/// Whether a doc comment has a code block that is not marked as plain text.
fn has_examples(source: &str) -> bool {
    let fences = source.lines().filter_map(|line| {
        ["/// ```", "//! ```"].iter().find_map(|fence| line.trim().strip_prefix(fence))
    });
    fences.step_by(2).any(|language| language != "text")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tests_and_examples_that_never_run_are_found() {
        for (test, doctest, source, expected) in [
            (false, false, "//! ```text\n//! a table\n//! ```\n", 0),
            (true, false, "/// ```\n/// run();\n/// ```\n", 1),
            (false, true, "    #[test]\n", 1),
            (true, true, "//! ```\n//! ```\n#[test]\n", 0),
        ] {
            let target = json!({"src_path": "/r/a/src/lib.rs", "test": test, "doctest": doctest});
            let metadata = json!({"workspace_root": "/r", "packages": [{"targets": [target]}]});
            let texts = ["a/src/b.rs", "c/src/d.rs"]
                .map(|path| Text { path: path.to_owned(), text: source.to_owned() });
            let mut findings = Vec::new();
            check(&metadata, &texts, &mut findings);
            assert_eq!(findings.len(), expected, "{source}");
        }
    }
}
