//! Reads the variables that systemd gives the service `rdb`, for commands that run outside it.
//!
//! It reads the unit's files, because those apply to the next start, and also work in a chroot.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const UNIT: &str = "rdb.service";

/// The folders with units. A file hides those of the same name in later folders.
const FOLDERS: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];

/// Returns the `RDB_*` variables of the unit below `root`, if it runs a node with `config`.
pub(super) fn variables(root: &Path, config: &Path) -> BTreeMap<String, String> {
    let texts = files(root).into_iter().filter_map(|file| text::read(&file).ok());
    let unit = texts.collect::<Vec<_>>().join("\n").replace("\\\n", " ");

    let mut assignments = words(&unit, "Environment");
    for file in words(&unit, "EnvironmentFile") {
        let path = root.join(file.trim_start_matches(['-', '/']));
        let text = text::read(&path).unwrap_or_default();
        assignments.extend(text.lines().filter_map(shlex::split).map(|words| words.join(" ")));
    }

    // The file is named by a flag or by a variable, with or without `=`.
    let command = words(&unit, "ExecStart");
    let mut values = command.iter().chain(&assignments).filter_map(|word| word.rsplit('=').next());
    let real = |value: &str| root.join(value.trim_start_matches('/')).canonicalize().ok();
    let Ok(config) = config.canonicalize() else { return BTreeMap::new() };
    if !values.any(|value| real(value).as_ref() == Some(&config)) {
        return BTreeMap::new();
    }

    let pairs = assignments.iter().filter_map(|assignment| assignment.split_once('='));
    let own = pairs.filter(|(name, _)| name.starts_with("RDB_"));
    own.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
}

/// Returns the unit's file and its drop-ins, in the order in which they apply.
fn files(root: &Path) -> Vec<PathBuf> {
    let folders = FOLDERS.map(|folder| root.join(folder));
    let unit = folders.iter().map(|folder| folder.join(UNIT)).find(|file| file.exists());

    let mut drop_ins = BTreeMap::new();
    for folder in &folders {
        let entries = folder.join(format!("{UNIT}.d")).read_dir().into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.path().extension() == Some("conf".as_ref())) {
            drop_ins.entry(entry.file_name()).or_insert_with(|| entry.path());
        }
    }
    unit.into_iter().chain(drop_ins.into_values()).collect()
}

/// Returns the words of all lines with this key. An empty value discards the earlier ones.
fn words(unit: &str, key: &str) -> Vec<String> {
    let mut words = Vec::new();
    let settings = unit.lines().filter_map(|line| line.split_once('='));
    for (_, value) in settings.filter(|(name, _)| name.trim() == key) {
        if value.trim().is_empty() {
            words.clear();
        }
        words.extend(shlex::split(value).unwrap_or_default());
    }
    words
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn drop_ins_and_environment_files_apply_in_order_to_the_units_own_config() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        for (file, text) in [
            ("etc/rdb/node.toml", ""),
            ("etc/rdb/draft.toml", ""),
            ("etc/default/rdb", "# RDB_D=1\nRDB_C='from file'\nHOME=/x\n"),
            (
                "lib/systemd/system/rdb.service",
                "ExecStart=rdb node \\\n --config /etc/rdb/node.toml\nEnvironment=RDB_GONE=1",
            ),
            (
                "lib/systemd/system/rdb.service.d/a.conf",
                "Environment=\nEnvironment=RDB_A=1 RDB_C=1",
            ),
            ("lib/systemd/system/rdb.service.d/b.conf", "Environment=RDB_HIDDEN=1"),
            (
                "etc/systemd/system/rdb.service.d/b.conf",
                "Environment=\"RDB_B=a b\"\n#Environment=RDB_A=2\n\
                 EnvironmentFile=-/etc/default/rdb",
            ),
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), text).unwrap();
        }

        let found = variables(root, &root.join("etc/rdb/node.toml"));
        let found: Vec<_> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(found, ["RDB_A=1", "RDB_B=a b", "RDB_C=from file"]);
        assert!(variables(root, &root.join("etc/rdb/draft.toml")).is_empty());
    }
}
