//! Converts any bytes to printable text, and back.
//!
//! A field escapes its backslashes, so different keys are never printed as the same text.

use cli::terminal::{self, Text};

/// Escapes control characters as `kind` says, and each byte that is not UTF-8 as `\xNN`.
pub(crate) fn escape(bytes: &[u8], kind: Text) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&terminal::escape(chunk.valid(), kind));
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Reverses [`escape`] for a field. Returns `None` if a backslash starts no valid escape.
pub(crate) fn unescape(mut text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    while let Some((literal, rest)) = text.split_once('\\') {
        bytes.extend(literal.bytes());
        let (letter, rest) = rest.split_at_checked(1)?;
        text = rest;
        match letter {
            "\\" => bytes.push(b'\\'),
            "t" => bytes.push(b'\t'),
            "n" => bytes.push(b'\n'),
            "r" => bytes.push(b'\r'),
            "x" => {
                let (digits, rest) = text.split_at_checked(2)?;
                bytes.push(u8::try_from(hex(digits)?).ok()?);
                text = rest;
            }
            "u" => {
                let (digits, rest) = text.strip_prefix('{')?.split_once('}')?;
                bytes.extend(char::from_u32(hex(digits)?)?.to_string().bytes());
                text = rest;
            }
            _ => return None,
        }
    }
    bytes.extend(text.bytes());
    Some(bytes)
}

fn hex(digits: &str) -> Option<u32> {
    u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    #[test]
    fn a_byte_differs_from_the_text_of_its_escape() {
        assert_eq!(escape(b"caf\xc3\xa9\0\xff\\xff", Text::Field), "caf\u{e9}\\u{0}\\xff\\\\xff");
    }

    #[test]
    fn malformed_escapes_are_rejected() {
        for text in ["\\", "\\\u{e9}", r"\q", r"\xf", r"\x+f", r"\u{}", r"\u{41", r"\u{d800}"] {
            assert_eq!(unescape(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_survive_escaping(bytes in any::<Vec<u8>>()) {
            let text = escape(&bytes, Text::Field);
            assert!(!text.contains(char::is_control));
            assert_eq!(unescape(&text), Some(bytes));
        }
    }
}
