//! Parses the TOML of a configuration file, and points out characters that an editor hides.

/// Parses a file. Text that was pasted from a web page often has no-break or zero-width spaces,
/// which the parser's own message does not mention.
pub(super) fn parse(text: &str) -> Result<toml::Table, String> {
    text.parse().map_err(|error: toml::de::Error| {
        let line = error.span().and_then(|span| line_at(text, span.start));
        match line.and_then(|line| line.chars().find_map(invisible)) {
            Some(name) => format!("{error}this line contains {name}; TOML needs ordinary spaces"),
            None => error.to_string(),
        }
    })
}

fn line_at(text: &str, offset: usize) -> Option<&str> {
    let start = text.get(..offset)?.rfind('\n').map_or(0, |end| end + 1);
    text.get(start..)?.lines().next()
}

/// Names a character that looks like a space or like nothing, but is no whitespace in TOML.
fn invisible(character: char) -> Option<String> {
    let name = match character {
        '\u{a0}' | '\u{202f}' => "a no-break space",
        '\u{200b}' | '\u{2060}' => "a zero-width space",
        _ if character.is_whitespace() && !character.is_ascii() => "a Unicode space",
        _ => return None,
    };
    Some(format!("{name} (U+{:04X})", u32::from(character)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_no_break_space_is_named_only_on_the_line_of_the_error() {
        let error = parse("[node]\nname\u{a0}= 'a'\n").unwrap_err();
        assert!(error.contains("\nthis line contains a no-break space (U+00A0)"), "{error}");
        let error = parse("# a\u{a0}comment\nname = \n").unwrap_err();
        assert!(!error.contains("no-break"), "{error}");
    }
}
