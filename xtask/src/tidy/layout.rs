//! Checks the repository's folders, and the dependencies between them.
//!
//! The root shows the product. What only tests or measures it is under `tests/` and `bench/`,
//! and no released program links that. The crates in [`LAYERED`] consist of layers, which import
//! each other without a cycle.

use std::path::Path;

use serde_json::Value;

use super::source::{is_test_file, production_lines};
use crate::finding::Finding;
use crate::metadata::{list, text};
use crate::relative;
use crate::tree::Text;

/// The folders at the root that hold the product: its crates, the console and the Python client.
const PRODUCT: [&str; 15] = [
    "api", "client", "cmd", "console", "control", "fitness", "gateway", "lib", "node", "python",
    "raft", "server", "space", "state", "wal",
];

/// The other folders at the root. Hidden ones belong to tools and are not checked.
const SUPPORT: [&str; 6] = ["bench", "deploy", "docs", "examples", "tests", "xtask"];

/// A crate whose modules form layers.
struct Layered {
    /// The crate's source folder.
    source: &'static str,
    /// Its folders and top-level files, bottom up. Each may import only those before it.
    layers: &'static [&'static str],
}

const LAYERED: &[Layered] = &[
    Layered {
        source: "raft/src/",
        layers: &[
            "consensus",
            "host",
            "transport",
            "identity",
            "group",
            "campaign",
            "replication",
            "snapshot",
            "request",
            "comparison",
            "start",
        ],
    },
    Layered {
        source: "node/src/",
        layers: &["shared", "membership", "repair", "progress", "supervisor"],
    },
    Layered {
        source: "state/src/",
        layers: &[
            "overlay", "format", "rows", "read", "dedup", "data", "meta", "machine", "digest",
            "files", "snapshot", "store", "inspect",
        ],
    },
    Layered {
        source: "server/src/",
        layers: &[
            "clock",
            "options",
            "metrics",
            "backend",
            "scheduler",
            "activity",
            "http",
            "framing",
            "auth",
            "state",
            "call",
            "guard",
            "request",
            "command",
            "rest",
            "console",
            "admin",
            "grpc",
            "compat",
            "etcd",
            "router",
            "net",
        ],
    },
];

/// The top-level modules that are above all layers.
const UNLAYERED: [&str; 3] = ["lib", "fuzz", "tests"];

/// Checks where a file is; `path` is relative to the root.
pub(crate) fn check_file(path: &str, findings: &mut Vec<Finding>) {
    let Some((folder, _)) = path.split_once('/') else { return };
    if !folder.starts_with('.') && !PRODUCT.contains(&folder) && !SUPPORT.contains(&folder) {
        let message = "xtask/src/tidy/layout.rs does not allow this folder at the root";
        findings.push(Finding::in_file(folder, message));
    }
    if let Some((Layered { source, layers }, module)) = top_module(path)
        && !layers.contains(&module)
        && !UNLAYERED.contains(&module)
    {
        findings.push(Finding::in_file(path, format!("{source} has only {}", layers.join(", "))));
    }
}

/// The layered crate and the top-level module that `path` belongs to.
fn top_module(path: &str) -> Option<(&'static Layered, &str)> {
    LAYERED
        .iter()
        .find_map(|layered| Some((layered, first_name(path.strip_prefix(layered.source)?))))
}

/// The identifier at the start of a file path or a module path.
fn first_name(path: &str) -> &str {
    path.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Checks that product code in a layered crate imports no higher layer.
pub(crate) fn check_imports(file: &Text, findings: &mut Vec<Finding>) {
    if !file.is("rs") || is_test_file(file) || file.name() == "fuzz.rs" {
        return;
    }
    let Some((Layered { source, layers }, module)) = top_module(&file.path) else { return };
    let Some(layer) = layers.iter().position(|layer| *layer == module) else { return };
    let depth = file.path.trim_start_matches(source).trim_end_matches("/mod.rs").split('/').count();
    let relative_root = "super::".repeat(depth);
    for (number, line) in production_lines(&file.text) {
        let code = line.split("//").next().unwrap_or_default().replace(&relative_root, "crate::");
        for imported in code.split("crate::").skip(1).map(first_name) {
            if !layers.iter().take(layer + 1).any(|lower| *lower == imported) {
                let message = format!("import a layer that {source}lib.rs lists earlier, by name");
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
            ("raft/src/group/mod.rs", 0),
            ("sim/src/lib.rs", 1),
            ("state/src/machine.rs", 0),
            ("state/src/tests.rs", 0),
            ("raft/src/other.rs", 1),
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
            ("use crate::host::clock::Clock;", 0),
            ("use crate::group::Group;", 0),
            ("//! See [`crate::start`].", 0),
            ("use crate::start::replica;", 1),
            ("use crate::{host, start};", 1),
        ] {
            let file = Text { path: "raft/src/group/view.rs".to_owned(), text: text.to_owned() };
            let mut findings = Vec::new();
            check_imports(&file, &mut findings);
            assert_eq!(findings.len(), expected, "{text}");
        }
    }

    #[test]
    fn imports_of_higher_layers_are_found_in_product_files_at_any_depth() {
        for (path, text, expected) in [
            ("machine.rs", "use crate::data::batch;", 0),
            ("machine.rs", "use crate::store::Entry;", 1),
            ("machine.rs", "use crate::metadata;", 1),
            ("data/mod.rs", "use super::store;", 1),
            ("data/txn.rs", "use super::batch;", 0),
            ("data/txn.rs", "use super::super::store;", 1),
            ("data/tests/crash.rs", "use crate::store;", 0),
        ] {
            let file = Text { path: format!("state/src/{path}"), text: text.to_owned() };
            let mut findings = Vec::new();
            check_imports(&file, &mut findings);
            assert_eq!(findings.len(), expected, "{path}: {text}");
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
