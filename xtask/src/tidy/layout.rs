//! Checks the repository's folders, and the dependencies between them.
//!
//! The root shows the product. What only tests or measures it is under `tests/` and `bench/`,
//! and no released program links that. In `raft/src`, each subject has a folder, and the folders
//! import each other without a cycle.

use std::path::Path;

use serde_json::Value;

use crate::finding::Finding;
use crate::metadata::{list, text};
use crate::relative;
use crate::tree::Text;

/// The folders at the root that hold the product: its crates, and the web console.
const PRODUCT: [&str; 11] = [
    "api", "client", "cmd", "console", "control", "gateway", "lib", "raft", "server", "state",
    "wal",
];

/// The other folders at the root. Hidden ones belong to tools and are not checked.
const SUPPORT: [&str; 5] = ["bench", "deploy", "docs", "tests", "xtask"];

/// The folders of `raft/src`, bottom up. Each may import only those before it.
const RAFT: [&str; 12] = [
    "consensus",
    "host",
    "transport",
    "identity",
    "group",
    "node",
    "campaign",
    "replication",
    "snapshot",
    "request",
    "membership",
    "supervisor",
];

/// Checks where a file is; `path` is relative to the root.
pub(crate) fn check_file(path: &str, findings: &mut Vec<Finding>) {
    let Some((folder, _)) = path.split_once('/') else { return };
    if !folder.starts_with('.') && !PRODUCT.contains(&folder) && !SUPPORT.contains(&folder) {
        let message = "xtask/src/tidy/layout.rs does not allow this folder at the root";
        findings.push(Finding::in_file(folder, message));
    }
    if path.starts_with("raft/src/")
        && !["raft/src/lib.rs", "raft/src/fuzz.rs"].contains(&path)
        && raft_layer(path).is_none()
    {
        findings.push(Finding::in_file(path, format!("raft/src has only {}", RAFT.join(", "))));
    }
}

/// The position in [`RAFT`] of the folder that holds `path`.
fn raft_layer(path: &str) -> Option<usize> {
    let (folder, _) = path.strip_prefix("raft/src/")?.split_once('/')?;
    RAFT.iter().position(|it| *it == folder)
}

/// Checks that product code in `raft` imports no higher layer.
pub(crate) fn check_imports(file: &Text, findings: &mut Vec<Finding>) {
    let Some(layer) = raft_layer(&file.path).filter(|_| file.name() != "tests.rs") else { return };
    for (number, line) in super::source::production_lines(&file.text) {
        let code = line.split("//").next().unwrap_or_default();
        for path in code.split("crate::").skip(1) {
            if !RAFT.iter().take(layer + 1).any(|lower| path.starts_with(lower)) {
                let message = "import a folder that is listed earlier in raft/src/lib.rs, by name";
                findings.push(Finding::at(&file.path, number, message));
            }
        }
    }
}

/// Checks that product crates use our other crates only as dev-dependencies.
pub(crate) fn check_dependencies(metadata: &Value, findings: &mut Vec<Finding>) {
    let root = Path::new(text(metadata, "workspace_root"));
    let is_in = |folders: &[&str], path: &str| {
        folders.iter().any(|folder| Path::new(path).starts_with(root.join(folder)))
    };
    for package in list(metadata, "packages") {
        let manifest = text(package, "manifest_path");
        if !is_in(&PRODUCT, manifest) {
            continue;
        }
        for dependency in list(package, "dependencies") {
            if text(dependency, "kind") != "dev" && is_in(&SUPPORT, text(dependency, "path")) {
                let name = text(dependency, "name");
                let message = format!("`{name}` is not product: it may only be a dev-dependency");
                findings.push(Finding::in_file(&relative(root, Path::new(manifest)), message));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn files_outside_the_known_folders_are_found() {
        for (path, expected) in [
            ("README.md", 0),
            (".cargo/config.toml", 0),
            ("tests/sim/src/lib.rs", 0),
            ("raft/src/lib.rs", 0),
            ("raft/src/node/mod.rs", 0),
            ("sim/src/lib.rs", 1),
            ("raft/src/node.rs", 1),
            ("raft/src/other/mod.rs", 1),
        ] {
            let mut findings = Vec::new();
            check_file(path, &mut findings);
            assert_eq!(findings.len(), expected, "{path}");
        }
    }

    #[test]
    fn the_folders_of_raft_import_only_lower_ones() {
        for (text, expected) in [
            ("use crate::host::space::Space;", 0),
            ("use crate::group::Group;", 0),
            ("//! See [`crate::node`].", 0),
            ("use crate::node::Node;", 1),
            ("use crate::{host, node};", 1),
        ] {
            let file = Text { path: "raft/src/group/view.rs".to_owned(), text: text.to_owned() };
            let mut findings = Vec::new();
            check_imports(&file, &mut findings);
            assert_eq!(findings.len(), expected, "{text}");
        }
    }

    #[test]
    fn the_product_links_nothing_that_tests_or_measures_it() {
        for (from, to, kind, expected) in [
            ("wal", "lib/disk", None, 0),
            ("wal", "tests/fuzz", Some("dev"), 0),
            ("bench", "tests/cluster", None, 0),
            ("wal", "tests/fuzz", None, 1),
            ("cmd/rdb", "bench", Some("build"), 1),
        ] {
            let metadata = json!({"workspace_root": "/r", "packages": [{
                "manifest_path": format!("/r/{from}/Cargo.toml"),
                "dependencies": [{"name": to, "path": format!("/r/{to}"), "kind": kind}],
            }]});
            let mut findings = Vec::new();
            check_dependencies(&metadata, &mut findings);
            assert_eq!(findings.len(), expected, "{from} -> {to}");
        }
    }
}
