//! Parses the TOML of a configuration file, and points out characters that an editor hides.

/// Parses a file. An error gives its position but does not quote the line, which may hold a secret.
///
/// Text that was pasted from a web page often has no-break or zero-width spaces, which the parser's
/// own message does not mention.
pub(super) fn parse(text: &str) -> Result<toml::Table, String> {
    text.parse().map_err(|error: toml::de::Error| {
        let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
            return error.message().to_owned();
        };
        let index = before.matches('\n').count();
        let column = before.chars().rev().take_while(|character| *character != '\n').count();
        let error = format!("line {}, column {}: {}", index + 1, column + 1, error.message());
        match text.lines().nth(index).and_then(|line| line.chars().find_map(invisible)) {
            Some(name) => format!("{error}\nthis line contains {name}; TOML needs ordinary spaces"),
            None => error,
        }
    })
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
    fn an_error_gives_its_position_without_quoting_the_line() {
        let error = parse("[backup]\nrecipients = [AGE-SECRET-KEY-1HUSH]\n").unwrap_err();
        assert!(error.starts_with("line 2, column 15: "), "{error}");
        assert!(!error.contains("HUSH"), "{error}");
    }

    #[test]
    fn a_no_break_space_is_named_only_on_the_line_of_the_error() {
        let error = parse("[node]\nname\u{a0}= 'a'\n").unwrap_err();
        assert!(error.contains("\nthis line contains a no-break space (U+00A0)"), "{error}");
        let error = parse("# a\u{a0}comment\nname = \n").unwrap_err();
        assert!(!error.contains("no-break"), "{error}");
    }
}
