//! Renders the settings as Markdown, and checks that the manual's tables match them.
//!
//! `UPDATE_DOCS=1` rewrites the tables instead.

use std::path::Path;
use std::{env, fs};

use super::setting::{ALL, Setting};

/// The page, relative to the root of the repository.
const PAGE: &str = "docs/reference/configuration.md";

const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo xtask test reference_matches";

const HEADER: &str = "| Setting | Default | Description |\n|---|---|---|\n";

#[test]
fn the_configuration_reference_matches_the_settings() {
    // Tests run in the folder of their package.
    let path = Path::new("../..").join(PAGE);
    let page = fs::read_to_string(&path).unwrap();

    // The page has one table for each group, in the order of the settings.
    let mut groups = ALL.chunk_by(|left, right| left.group == right.group);
    let blocks = page.trim_end().split("\n\n").map(|block| {
        if block.starts_with(HEADER) {
            render_table(groups.next().expect("the page has more tables than there are groups"))
        } else {
            block.to_owned()
        }
    });
    let expected = blocks.collect::<Vec<_>>().join("\n\n") + "\n";
    assert_eq!(groups.next().map(|group| group[0].group), None, "{PAGE} lacks a table");

    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, &expected).unwrap();
    } else {
        assert!(page == expected, "{PAGE} is out of date; run `{UPDATE_COMMAND}`");
    }
}

fn render_table(settings: &[Setting]) -> String {
    let rows = settings.iter().map(|setting| {
        let default = setting.default.map_or("-".to_owned(), |value| format!("`{value}`"));
        let words: Vec<String> = setting.doc.split(' ').map(render_word).collect();
        format!("| `{}` | {default} | {} |", setting.name(), words.join(" "))
    });
    format!("{HEADER}{}", rows.collect::<Vec<_>>().join("\n"))
}

/// Marks a setting, a flag, a variable or an address as code, which the plain help text does not.
fn render_word(word: &str) -> String {
    let bare = word.trim_end_matches([',', '.', ':', ';']);
    let is_setting = ALL.iter().any(|setting| setting.name() == bare);
    let is_code = is_setting || bare.starts_with("--") || bare.contains(['_', '=', '/', '*']);
    if is_code && !word.contains('`') {
        word.replacen(bare, &format!("`{bare}`"), 1)
    } else {
        word.to_owned()
    }
}
