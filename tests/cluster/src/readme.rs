//! Runs the shell examples in the documentation, and checks what their comments claim.
//!
//! Each command in a fenced block runs as written and must succeed. The comment beside or below
//! it may make these claims about its output:
//!
//! * `# {"key":...}` or `# some words: {...}`: the response, with `...` for the parts that vary;
//! * `# the same response` or `# the same answer`: the response that was claimed last;
//! * `# 409, ...`: this HTTP status; without braces, the words after it are part of the body;
//! * a header, or any other part of the output, in backticks.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::compose::root;

/// The operations pages that have executable blocks, in the order in which the blocks run.
///
/// The blocks of all pages run in one shell against one cluster, so a page depends on the
/// variables, functions and cluster state that the pages before it leave behind.
pub const MANUAL: [&str; 9] = [
    "docs/operations/install.md",
    "docs/operations/monitoring.md",
    "docs/operations/upgrade.md",
    "docs/operations/cluster.md",
    "docs/operations/sharding.md",
    "docs/operations/troubleshooting.md",
    "docs/operations/backup.md",
    "docs/operations/tls.md",
    "docs/operations/containers.md",
];

/// Delimits each command's output within the output of the whole script.
const MARK: &str = "@@ readme";

/// The two spellings of the claim that a command repeats the previous response.
const SAME_RESPONSE: [&str; 2] = ["the same response", "the same answer"];

/// A command, and the page's claims about its output.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    command: String,
    claims: Vec<String>,
}

/// Returns the commands in the `sh` blocks of a page, between the texts `from` and `to`.
///
/// `page` is a path relative to the root of the repository.
pub fn lines(page: &str, from: &str, to: &str) -> Vec<Line> {
    let text = self::page(page);
    let (_, after) = text.split_once(from).unwrap_or_else(|| panic!("no '{from}' in {page}"));
    let (section, _) =
        after.split_once(to).unwrap_or_else(|| panic!("no '{to}' after '{from}' in {page}"));
    parse(section, "```sh")
}

/// Returns the commands in all blocks of the [`MANUAL`] pages that open with `fence`.
///
/// `replacements` are applied to the pages first, so that a test can use its own ports and paths.
pub fn manual(fence: &str, replacements: &[(String, String)]) -> Vec<Line> {
    let text = MANUAL.map(page).concat();
    parse(&replacements.iter().fold(text, |text, (old, new)| text.replace(old, new)), fence)
}

/// Reads a page, given its path relative to the root of the repository.
pub fn page(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("read {path}: {error}"))
}

/// Runs `prelude` and then the commands in one shell, in order, and checks every claim.
pub fn check(lines: &[Line], shell: &mut Command, directory: &Path, prelude: &str) {
    let mut script = format!("{prelude}\n");
    for (n, line) in lines.iter().enumerate() {
        let Line { command, .. } = line;
        script.push_str(&format!(
            "echo '{MARK} {n}'\n{}\necho \"{MARK} exit $?\"\n",
            command_line(line)
        ));
        assert!(!command.contains(MARK));
    }
    // Write to a file: a background process would hold a pipe open after the shell exits.
    let path = directory.join("readme.out");
    let output = File::create(&path).expect("create the output");
    let errors = output.try_clone().expect("share the output");
    let shell = shell.arg("-c").arg(&script).stdin(Stdio::null()).stdout(output).stderr(errors);
    let status = shell.status().expect("start the shell");
    let output = fs::read_to_string(&path).expect("read the output");
    assert!(status.success(), "{status}: {output}");
    let mut previous = String::new();
    for (n, line) in lines.iter().enumerate() {
        let (printed, exit) = result(&output, n);
        assert_eq!(exit, "0", "{}: {printed}", line.command);
        for claim in &line.claims {
            check_claim(line, claim, printed, &mut previous);
        }
    }
}

/// Returns the command to run, with curl's `--include` added if a claim needs the HTTP status.
fn command_line(line: &Line) -> String {
    let claims_status = line.claims.iter().any(|claim| status(claim).is_some());
    let shows = line.command.contains("--include");
    let include = if claims_status && !shows { " --include" } else { "" };
    format!("{}{include}", line.command)
}

fn check_claim(line: &Line, claim: &str, output: &str, previous: &mut String) {
    let wrong = || format!("{}\nclaimed: {claim}\nactual: {output}", line.command);
    if let Some((status, _)) = status(claim) {
        let first = output.lines().next().unwrap_or_default();
        assert!(first.starts_with("HTTP/") && first.contains(status), "{}", wrong());
    }
    if SAME_RESPONSE.iter().any(|words| claim.starts_with(words)) {
        assert!(!previous.is_empty() && contains(output, previous), "{}", wrong());
    }
    for header in claim.split('`').skip(1).step_by(2) {
        assert!(output.contains(header), "{}", wrong());
    }
    let response = match (claim.find('{'), status(claim)) {
        (Some(start), _) => &claim[start..],
        (None, Some((_, words))) => words,
        (None, None) => return,
    };
    assert!(contains(output, response), "{}", wrong());
    response.clone_into(previous);
}

/// Splits a claim such as `409, words` into the HTTP status and the words.
fn status(claim: &str) -> Option<(&str, &str)> {
    let (status, words) = claim.split_once(", ")?;
    (status.len() == 3 && status.bytes().all(|b| b.is_ascii_digit())).then_some((status, words))
}

/// Whether `text` contains the parts of `pattern` in order, where `...` separates the parts.
fn contains(text: &str, pattern: &str) -> bool {
    let mut rest = text;
    pattern.split("...").all(|part| match rest.split_once(part) {
        Some((_, after)) => {
            rest = after;
            true
        }
        None => false,
    })
}

/// Returns the output and the exit code of the `n`th command.
fn result(output: &str, n: usize) -> (&str, &str) {
    let start = format!("{MARK} {n}\n");
    let (_, after) = output.split_once(&start).unwrap_or_else(|| panic!("no {n} in {output}"));
    let end = format!("{MARK} exit ");
    let (output, rest) =
        after.split_once(&end).unwrap_or_else(|| panic!("{n} does not end: {after}"));
    (output, rest.lines().next().unwrap_or_default())
}

/// Returns the commands in the blocks of `section` that open with `fence`.
pub fn parse(section: &str, fence: &str) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    let mut in_block = false;
    let mut continues = false;
    for line in section.lines().map(str::trim) {
        if line.starts_with("```") {
            in_block = line == fence;
        } else if !in_block || line.is_empty() {
        } else if let Some(claim) = line.strip_prefix("# ") {
            let last = lines.last_mut().expect("a claim must follow a command");
            last.claims.push(claim.to_owned());
        } else if continues {
            let last = lines.last_mut().expect("a continuation must follow a command");
            last.command = format!("{}\n{line}", last.command);
            continues = line.ends_with('\\');
        } else {
            let (command, claim) = line.split_once(" # ").unwrap_or((line, ""));
            let claims = Some(claim.to_owned()).filter(|claim| !claim.is_empty());
            let command = command.trim_end().to_owned();
            lines.push(Line { command, claims: claims.into_iter().collect() });
            continues = line.ends_with('\\');
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(command: &str, claims: &[&str]) -> Line {
        let claims = claims.iter().map(|claim| (*claim).to_owned()).collect();
        Line { command: command.to_owned(), claims }
    }

    #[test]
    fn commands_and_claims_are_parsed() {
        let section =
            "words\n```sh\na \\\n  b\n# {1}\nc  # 400, no\n```\n1. x\n\n   ```sh\n   d\n   ```\n";
        let expected = [line("a \\\nb", &["{1}"]), line("c", &["400, no"]), line("d", &[])];
        assert_eq!(parse(section, "```sh"), expected);
    }

    #[test]
    fn a_claim_that_is_false_is_found() {
        let folder = tempfile::tempdir().unwrap();
        let passes = |command: &str, claims: &[&str]| {
            let lines = [line("echo '{\"a\":1}'", &["{...1}"]), line(command, claims)];
            std::panic::catch_unwind(|| check(&lines, &mut Command::new("bash"), folder.path(), ""))
                .is_ok()
        };
        for claim in ["the same response", "the same answer"] {
            assert!(passes("echo '{\"a\":1}'", &[claim]));
            assert!(!passes("echo '{\"a\":2}'", &[claim]));
        }
        assert!(passes("echo 'HTTP/2 409'; echo x: 1 #", &["409, x", "with `x: 1`"]));
        assert!(!passes("echo 'HTTP/2 409'; echo x: 1 #", &["408, x"]));
        assert!(!passes("echo 'HTTP/2 409'; echo x: 1 #", &["with `x: 2`"]));
        assert!(!passes("false", &[]));
    }
}
