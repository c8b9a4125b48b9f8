//! Checks that documents which repeat facts from the code still agree with it.
//!
//! * docs/reference/exit-codes.md lists the exit codes of each program, in a section per program.
//! * README.md marks the test command that .ci/run executes.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::tree::Text;

/// Each program's name, and the file that lists its exit codes.
const EXITS: [(&str, &str); 2] =
    [("rdb", "cmd/rdb/src/exit.rs"), ("rdbctl", "cmd/rdbctl/src/exit.rs")];
const EXIT_NUMBERS: &str = "lib/cli/src/exit.rs";
const EXITS_PAGE: &str = "docs/reference/exit-codes.md";
const README: &str = "README.md";
const TEST_MARK: &str = "<!-- test command -->";

/// Compares each document with its source file, if that file is in `texts`.
pub(crate) fn check(texts: &[Text], findings: &mut Vec<Finding>) {
    let text =
        |path: &str| texts.iter().find(|text| text.path == path).map(|text| text.text.as_str());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_agree() {
        let all = "enum Exit {\n    Success = 0,\n    Limit = 9,\n    Fault = 20,\n}\n";
        let code = "(Exit::Success, \"success\"),\n(Exit::Fault, \"fault\"),\n";
        let page = "# Codes\n## rdbctl\n| 9 | x |\n## rdb\n| code |\n| 0 | ok |\n| 20 | disk |\n";
        assert_eq!(exits(all, code), documented_exits(section(page, "rdb")));
    }

    #[test]
    fn missing_and_extra_exit_codes_are_reported() {
        let code = documented_exits("| 0 | ok |\n| 20 | disk |\n");
        let documented = documented_exits("| 0 | ok |\n| 9 | limit |\n");

        let mut findings = Vec::new();
        compare(EXITS_PAGE, &code, &documented, &mut findings);

        let messages: Vec<_> = findings.into_iter().map(|finding| finding.message).collect();
        assert_eq!(messages, ["the page lacks exit code 20", "the code has no exit code 9"]);
    }

    #[test]
    fn the_test_command_is_one_line_behind_its_mark() {
        let readme = |block: &str| format!("# R\n{TEST_MARK}\n```sh\n{block}\n```\n");
        assert_eq!(test_command(&readme("cargo test")), Some("cargo test"));
        assert_eq!(test_command(&readme("a\nb")), None);
        assert_eq!(test_command("# R\n```sh\ncargo test\n```\n"), None);
    }
}
