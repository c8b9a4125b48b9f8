//! Finds the targets that may have a test of a given name, without building them.
//!
//! It searches their sources for the parts of the name. A target that is found in vain costs only
//! its build.

use std::path::Path;

use serde_json::Value;

use crate::metadata::{self, list, text};
use crate::{relative, tree};

/// The prefixes of the test names that `tests/sim/tests/main.rs` generates.
const SIMULATIONS: [&str; 4] = ["scenario::", "seed::", "kept_seed::", "same_seed::"];

/// A target that has tests.
#[derive(Debug)]
pub(crate) struct Target {
    pub package: String,
    /// The flag that selects it in its package, such as `--lib`.
    pub flag: String,
}

/// Returns the targets that may have a test with one of these texts in its name.
pub(crate) fn targets(root: &Path, names: &[&str]) -> Result<Vec<Target>, String> {
    let workspace = metadata::query(root)?;
    let files = tree::read(root)?;

    let mut found = Vec::new();
    for package in list(&workspace, "packages") {
        for target in list(package, "targets") {
            let Some(flag) = flag(target) else { continue };
            let entry = relative(root, Path::new(text(target, "src_path")));
            let folder = entry.trim_end_matches("lib.rs").trim_end_matches("main.rs");
            let sources = |folder: &str| -> Vec<&str> {
                let own = files.iter().filter(|file| file.path.starts_with(folder));
                own.map(|file| file.text.as_str()).collect()
            };

            let words = match flag.as_str() {
                "--test=runs" => simulation_words(&sources("tests/sim/")),
                _ => test_words(&sources(folder)),
            };
            let is_numbered = |name: &str| flag == "--test=runs" && name.contains("seed::");
            if names.iter().any(|name| is_numbered(name) || may_contain(&words, name)) {
                found.push(Target { package: text(package, "name").to_owned(), flag });
            }
        }
    }
    Ok(found)
}

/// Returns the flag that selects a target, or `None` if the target has no tests.
fn flag(target: &Value) -> Option<String> {
    let has_tests = target.get("test")?.as_bool()?;
    has_tests.then_some(match list(target, "kind").first()?.as_str()? {
        "lib" => "--lib".to_owned(),
        kind => format!("--{kind}={}", text(target, "name")),
    })
}

/// Returns the parts that the names of these sources' tests consist of: `module::` and `function`.
fn test_words(sources: &[&str]) -> Vec<String> {
    let mut words = Vec::new();
    let mut is_test = false;
    for line in sources.iter().flat_map(|source| source.lines()) {
        is_test |= line.contains("#[test]") || line.contains("#[tokio::test");
        if let Some(module) = name_after(line, "mod ") {
            words.push(format!("{module}::"));
        } else if is_test && let Some(function) = name_after(line, "fn ") {
            words.push(function.to_owned());
            is_test = false;
        }
    }
    words
}

/// The simulator's tests have their names in string literals.
fn simulation_words(sources: &[&str]) -> Vec<String> {
    let pieces = sources.iter().flat_map(|source| source.split('"'));
    let literals = pieces.filter(|piece| piece.chars().all(is_in_name));
    literals.chain(SIMULATIONS).map(str::to_owned).collect()
}

fn name_after<'l>(line: &'l str, keyword: &str) -> Option<&'l str> {
    line.split_once(keyword)?.1.split(|character| !is_in_name(character)).next()
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn may_contain(words: &[String], name: &str) -> bool {
    name.split_inclusive("::").all(|part| words.iter().any(|word| word.contains(part)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_only_the_targets_that_have_it() {
        let found = |name| -> Vec<String> {
            let targets = targets(&tree::root(), &[name]).unwrap();
            targets.iter().map(|target| format!("{} {}", target.package, target.flag)).collect()
        };

        assert_eq!(found("locate::tests::a_name_selects_only"), ["xtask --bin=xtask"]);
        assert_eq!(found("memberships_survive_their_message"), ["state --lib"]);
        assert_eq!(found("pass_openrafts_suite"), ["raft --test=openraft_suite"]);
        assert_eq!(found("readme::the_quick_start"), ["tests --test=cluster"]);
        assert_eq!(found("scenario::figure_8"), ["sim --test=runs"]);
        assert_eq!(found("kept_seed::2"), ["sim --test=runs"]);
        assert!(found("simulation_words").is_empty(), "that function is not a test");
    }
}
