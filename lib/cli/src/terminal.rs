//! Escapes the characters that would control a terminal or reorder its text.
//!
//! Names, keys and values are chosen by clients, and shown to operators.

/// What kind of text is escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Text {
    /// One field of a line or table. Tabs, newlines and backslashes are escaped too, as in Rust.
    Field,
    /// Whole lines, which keep their tabs and newlines. Escapes are those of JSON, so JSON keeps
    /// its meaning. Escaping twice changes nothing.
    Lines,
}

/// Escapes C0, DEL, C1, Unicode's line separators, and bidirectional overrides and isolates.
pub fn escape(text: &str, kind: Text) -> String {
    // Most text is plain, and copying it whole is much faster.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'\\') {
        return text.to_owned();
    }

    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let is_control =
            c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match kind {
            Text::Field if is_control || c == '\\' => escaped.extend(c.escape_default()),
            Text::Lines if is_control && !matches!(c, '\t' | '\n') => {
                escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            Text::Field | Text::Lines => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "a\u{1b}[2J\r\u{7f}\u{9b}\u{202e}\u{2066}\t\n\\";

    #[test]
    fn a_field_stays_on_one_line() {
        assert_eq!(escape(NAME, Text::Field), r"a\u{1b}[2J\r\u{7f}\u{9b}\u{202e}\u{2066}\t\n\\");
    }

    #[test]
    fn lines_keep_their_layout_and_json_its_meaning() {
        let escaped = escape(NAME, Text::Lines);
        assert_eq!(escaped, "a\\u001b[2J\\u000d\\u007f\\u009b\\u202e\\u2066\t\n\\");
        assert_eq!(escape(&escaped, Text::Lines), escaped);
        let json = escape(&serde_json::to_string_pretty(&[NAME]).unwrap(), Text::Lines);
        assert!(json.is_ascii(), "{json}");
        assert_eq!(serde_json::from_str::<[String; 1]>(&json).unwrap(), [NAME]);
    }

    #[test]
    fn text_in_any_script_is_unchanged() {
        let text = "caf\u{e9} \u{5e9}\u{5dc}\u{200f} \u{1f469}\u{200d}\u{1f4bb}";
        assert_eq!([escape(text, Text::Field), escape(text, Text::Lines)], [text; 2]);
    }
}
