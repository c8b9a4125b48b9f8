//! Checks that documents which repeat facts from the code still agree with it.
//!
//! * docs/reference/configuration.md lists every setting with its default.
//! * docs/reference/exit-codes.md lists the exit codes of each program, in a section per program.
//! * README.md marks the test command that .ci/run executes.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::tree::Text;

const SETTINGS: &str = "cmd/rdb/src/config/setting.rs";
/// Each program's name, and the file that lists its exit codes.
const EXITS: [(&str, &str); 2] =
    [("rdb", "cmd/rdb/src/exit.rs"), ("rdbctl", "cmd/rdbctl/src/exit.rs")];
const EXIT_NUMBERS: &str = "lib/cli/src/exit.rs";
const SETTINGS_PAGE: &str = "docs/reference/configuration.md";
const EXITS_PAGE: &str = "docs/reference/exit-codes.md";
const README: &str = "README.md";
const TEST_MARK: &str = "<!-- test command -->";

/// Compares each document with its source file, if that file is in `texts`.
pub(crate) fn check(texts: &[Text], findings: &mut Vec<Finding>) {
    let text =
        |path: &str| texts.iter().find(|text| text.path == path).map(|text| text.text.as_str());
    if let Some(code) = text(SETTINGS) {
        let documented = documented_settings(text(SETTINGS_PAGE).unwrap_or_default());
        compare(SETTINGS_PAGE, &settings(code), &documented, findings);
    }
    for (program, path) in EXITS {
        let Some(code) = text(path) else { continue };
        let numbers = text(EXIT_NUMBERS).unwrap_or_default();
        let documented = documented_exits(section(text(EXITS_PAGE).unwrap_or_default(), program));
        compare(EXITS_PAGE, &exits(numbers, code), &documented, findings);
    }
    if test_command(text(README).unwrap_or_default()).is_none() {
        let message = format!("`{TEST_MARK}` must precede a block with one command");
        findings.push(Finding::in_file(README, message));
    }
}

fn compare(
    page: &str,
    code: &BTreeSet<String>,
    documented: &BTreeSet<String>,
    findings: &mut Vec<Finding>,
) {
    for missing in code.difference(documented) {
        findings.push(Finding::in_file(page, format!("the page lacks {missing}")));
    }
    for extra in documented.difference(code) {
        findings.push(Finding::in_file(page, format!("the code has no {extra}")));
    }
}

/// Returns the text under the heading `## title`, which is empty if there is no such heading.
fn section<'a>(page: &'a str, title: &str) -> &'a str {
    page.split("\n## ").find(|section| section.lines().next() == Some(title)).unwrap_or_default()
}

/// Returns `setting a.b with default c` for each entry of the `settings!` macro, which has the
/// form `NAME: "a" "b", Kind::..., Some("c"), ...`.
fn settings(code: &str) -> BTreeSet<String> {
    let table = code.split("settings! {").nth(1).and_then(|rest| rest.split("\n}").next());
    let entries = table.unwrap_or_default().split(";\n").filter_map(|entry| {
        let quoted = quoted(entry);
        let group = quoted.first()?;
        let key = quoted.get(1)?;
        let default = entry.split("Some(\"").nth(1).and_then(|rest| rest.split('"').next());
        Some(setting(group, key, default))
    });
    entries.collect()
}

/// Returns the settings in table rows that start with a name and a default, or `-` for none.
fn documented_settings(text: &str) -> BTreeSet<String> {
    let rows = text.lines().filter_map(|line| {
        let mut cells = line.strip_prefix("| `")?.split('|').map(str::trim);
        let name = cells.next()?.strip_suffix('`')?;
        // Skip the rows of other tables, where a phrase may contain a setting's name.
        let (group, key) = name.split_once('.').filter(|_| !name.contains(' '))?;
        let default = cells.next()?.trim_matches('`');
        Some(setting(group, key, (default != "-").then_some(default)))
    });
    rows.collect()
}

fn setting(group: &str, key: &str, default: Option<&str>) -> String {
    match default {
        Some(default) => format!("setting {group}.{key} with default {default}"),
        None => format!("setting {group}.{key} without a default"),
    }
}

/// Returns `exit code n` for each variant `Name = n,` that `program` lists as `(Exit::Name, "`.
fn exits(variants: &str, program: &str) -> BTreeSet<String> {
    let numbers = variants.lines().filter_map(|line| {
        let (name, number) = line.trim().strip_suffix(',')?.split_once(" = ")?;
        program.contains(&format!("(Exit::{name}, \"")).then(|| format!("exit code {number}"))
    });
    numbers.collect()
}

/// Returns `exit code n` for each table row that starts with `| n |`.
fn documented_exits(text: &str) -> BTreeSet<String> {
    let numbers = text.lines().filter_map(|line| {
        let number = line.strip_prefix("| ")?.split(" |").next()?;
        let is_number = !number.is_empty() && number.chars().all(|c| c.is_ascii_digit());
        is_number.then(|| format!("exit code {number}"))
    });
    numbers.collect()
}

fn test_command(readme: &str) -> Option<&str> {
    let block = readme.split(TEST_MARK).nth(1)?.trim_start().strip_prefix("```sh\n")?;
    let command = block.split("\n```").next()?;
    (!command.trim().is_empty() && !command.contains('\n')).then_some(command)
}

/// Returns the contents of each `"..."` in a text that has no escaped quotes.
fn quoted(text: &str) -> Vec<&str> {
    text.split('"').skip(1).step_by(2).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "settings! {\n    A: \"raft\" \"beat\", Kind::Text, Some(\"1ms\"), \"\",\n\
        \"Why.\";\n\n    B: \"node\" \"name\", Kind::Text, None, \"x\",\n        \"Who.\";\n}\n";

    #[test]
    fn settings_agree_by_name_and_default() {
        let agreed = "| `raft.beat` | `1ms` | a |\n| `node.name` | - | b |\n| `see b.c` | d |\n";
        assert_eq!(settings(CODE), documented_settings(agreed));

        let mut findings = Vec::new();
        let drifted = documented_settings("| `raft.beat` | `2ms` | a |\n");
        compare(SETTINGS_PAGE, &settings(CODE), &drifted, &mut findings);
        let messages: Vec<_> = findings.into_iter().map(|finding| finding.message).collect();
        let expected = [
            "the page lacks setting node.name without a default",
            "the page lacks setting raft.beat with default 1ms",
            "the code has no setting raft.beat with default 2ms",
        ];
        assert_eq!(messages, expected);
    }

    #[test]
    fn exit_codes_agree() {
        let all = "enum Exit {\n    Success = 0,\n    Limit = 9,\n    Fault = 20,\n}\n";
        let code = "(Exit::Success, \"success\"),\n(Exit::Fault, \"fault\"),\n";
        let page = "# Codes\n## rdbctl\n| 9 | x |\n## rdb\n| code |\n| 0 | ok |\n| 20 | disk |\n";
        assert_eq!(exits(all, code), documented_exits(section(page, "rdb")));
    }

    #[test]
    fn the_test_command_is_one_line_behind_its_mark() {
        let readme = |block: &str| format!("# R\n{TEST_MARK}\n```sh\n{block}\n```\n");
        assert_eq!(test_command(&readme("cargo test")), Some("cargo test"));
        assert_eq!(test_command(&readme("a\nb")), None);
        assert_eq!(test_command("# R\n```sh\ncargo test\n```\n"), None);
    }
}
