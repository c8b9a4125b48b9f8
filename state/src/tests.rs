//! Test helpers shared by several modules: an environment, a table dump, and the golden script
//! runner.

use std::fmt::Write;
use std::fs;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Environment, Options, Sync};

use crate::format::blob::Pointer;
use crate::format::tables::{TABLES_MAX, Tables};
use crate::read::view::View;

/// The contents of all tables, as table name, key and value.
pub(crate) type Dump = Vec<(&'static str, Vec<u8>, Vec<u8>)>;

/// Opens the tables in `directory`, or creates them.
pub(crate) fn open(directory: &Path) -> (Environment, Arc<Tables>) {
    let sync = Sync::OnRequest;
    let options = Options { map_bytes: 1 << 30, databases: TABLES_MAX, readers: 16, sync };
    let environment = Environment::open(directory, &options).unwrap();
    let tables = Tables::create(&environment).unwrap();
    (environment, tables)
}

/// Dumps all readable data, and checks that a point lookup finds each row too. The dump does not
/// show whether a row is in the memtable or a blob, because that differs between replicas.
pub(crate) fn dump(view: &View) -> Dump {
    let mut dump = Dump::new();
    for row in view.range(&(Bound::Unbounded, Bound::Unbounded)).unwrap() {
        let (key, value) = row.unwrap();
        assert_eq!(view.rows.stored(&view.txn, key).unwrap(), Some(value));
        dump.push(("rows", key.to_vec(), value.to_vec()));
    }
    let tables = view.tables.named().into_iter();
    for (name, table) in tables.filter(|(name, _)| !matches!(*name, "rows" | "recent")) {
        for row in table.iter(&view.txn).unwrap() {
            let (key, value) = row.unwrap();
            assert_eq!(table.get(&view.txn, key).unwrap(), Some(value));
            if name != "meta" || Pointer::parse(key).is_none() {
                dump.push((name, key.to_vec(), value.to_vec()));
            }
        }
    }
    dump
}

/// Runs each golden script in `state/scripts/<folder>` on a new subject.
///
/// A block consists of commands, `---`, and their expected output, up to an empty line. With
/// `RDB_WRITE_SCRIPTS=1`, the scripts are rewritten with the actual output.
pub(crate) fn run_scripts<S>(folder: &str, new: fn() -> S, run: fn(&mut S, &[&str], &mut String)) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(folder);
    let mut scripts: Vec<PathBuf> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    assert!(!scripts.is_empty());
    for path in scripts {
        let script = fs::read_to_string(&path).unwrap();
        let (mut subject, mut output, mut block) = (new(), String::new(), Vec::new());
        let mut lines = script.lines();
        while let Some(line) = lines.next() {
            writeln!(output, "{line}").unwrap();
            if line == "---" {
                run(&mut subject, &block, &mut output);
                block.clear();
                if lines.any(str::is_empty) {
                    output.push('\n');
                }
            } else if !line.is_empty() && !line.starts_with('#') {
                block.push(line);
            }
        }
        assert!(block.is_empty(), "commands without expected output: {block:?}");
        if std::env::var_os("RDB_WRITE_SCRIPTS").is_some() {
            fs::write(&path, &output).unwrap();
        } else {
            let name = path.display();
            assert!(script == output, "{name}: expected\n{script}\nfound\n{output}");
        }
    }
}
