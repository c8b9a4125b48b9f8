//! Checks that every injected bug is in the code, tested and documented.
//!
//! `failpoints` lists the bugs as lines `Variant = "name",`. Each must be injected in exactly one
//! place, and appear in `bugs/expected.rs` and in docs/internals/testing.md.

use crate::bugs::expected::EXPECTED;
use crate::finding::Finding;
use crate::tree::Text;

/// The file that lists the bugs.
const LIST: &str = "lib/failpoints/src/injected_bug.rs";

/// The document that explains the bugs.
const DOCUMENT: &str = "docs/internals/testing.md";

/// A bug of the list.
struct ListedBug<'t> {
    variant: &'t str,
    name: &'t str,
    line: usize,
}

/// Checks the list against the code, the driver and the document.
pub(crate) fn check(texts: &[Text], findings: &mut Vec<Finding>) {
    let named: Vec<&str> = EXPECTED.iter().map(|expected| expected.bug).collect();
    compare(texts, &named, findings);
}

fn compare(texts: &[Text], expected: &[&str], findings: &mut Vec<Finding>) {
    let Some(list) = texts.iter().find(|text| text.path == LIST) else {
        findings.push(Finding::in_file(LIST, "the list of bugs is missing"));
        return;
    };
    let document = texts.iter().find(|text| text.path == DOCUMENT);
    let listed = read(&list.text);
    for ListedBug { variant, name, line } in &listed {
        let mut found = |message: String| findings.push(Finding::at(LIST, *line, message));
        let question = format!("InjectedBug::{variant}.is_active()");
        let places = texts.iter().filter(|text| text.is("rs") && text.path != LIST);
        match places.map(|text| text.text.matches(&question).count()).sum() {
            1 => {}
            0 => found(format!("`{name}` is injected nowhere: nothing calls {question}")),
            count => found(format!("`{name}` is injected {count} times: inject it in one place")),
        }
        if !expected.contains(name) {
            found(format!("xtask/src/bugs/expected.rs does not say what catches `{name}`"));
        }
        if !document.is_some_and(|document| document.text.contains(&format!("`{name}`"))) {
            found(format!("{DOCUMENT} does not explain `{name}`"));
        }
    }
    for name in expected.iter().filter(|name| !listed.iter().any(|known| known.name == **name)) {
        findings.push(Finding::in_file(LIST, format!("there is no bug `{name}` any more")));
    }
}

/// The lines `Variant = "name",` of the list.
fn read(text: &str) -> Vec<ListedBug<'_>> {
    text.lines()
        .enumerate()
        .filter_map(|(number, line)| {
            let (variant, name) = line.trim().split_once(" = \"")?;
            let name = name.strip_suffix("\",")?;
            let is_word = variant.chars().all(char::is_alphanumeric);
            is_word.then_some(ListedBug { variant, name, line: number + 1 })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTED: &str = "const X: &str = \"y\";\n    /// Why.\n    Lost = \"lost\",\n";

    fn found(injected: &str, document: &str, expected: &[&str]) -> Vec<String> {
        let text = |path: &str, text: &str| Text { path: path.to_owned(), text: text.to_owned() };
        let code = text("wal/src/writer.rs", injected);
        let texts = [text(LIST, LISTED), code, text(DOCUMENT, document)];
        let mut findings = Vec::new();
        compare(&texts, expected, &mut findings);
        findings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_bug_is_injected_once_expected_and_explained() {
        let injected = "if InjectedBug::Lost.is_active() {";
        assert_eq!(found(injected, "| `lost` |", &["lost"]), [""; 0]);
        assert!(found("", "`lost`", &["lost"])[0].contains("injected nowhere"));
        let twice = format!("{injected}{injected}");
        assert!(found(&twice, "`lost`", &["lost"])[0].contains("2 times"));
        assert!(found(injected, "`lost`", &[])[0].contains("what catches"));
        assert!(found(injected, "lost", &["lost"])[0].contains("explain"));
        assert!(found(injected, "`lost`", &["lost", "gone"])[0].contains("no bug `gone`"));
    }
}
