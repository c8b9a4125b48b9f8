//! Lists by key that leave out values, or group keys by a delimiter.
//!
//! Inside the cluster, a common prefix is represented by the first row that has it. Pages, cursors
//! and the peer protocol therefore deal only in rows, and the server turns such rows into prefixes.

use bytes::Bytes;

use crate::encode_struct;
use crate::row::{KeyRange, past_prefix};

/// What a list by key returns of its rows. The default is every row, with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Projection {
    /// Whether the values are left out.
    pub keys_only: bool,
    /// Of the rows with a common prefix, only the first is returned, and without its value.
    pub delimiter: Option<Delimiter>,
}

/// Groups keys by their common prefix: the key up to and including the first delimiter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delimiter {
    /// The bytes to look for. If they are empty, no key has a common prefix.
    pub text: Bytes,
    /// Where in a key the search starts: the length of the prefix that the client requested.
    pub offset: u64,
}

encode_struct!(Delimiter { text, offset });

impl Projection {
    /// Returns the key's common prefix, if it has one.
    pub fn common_prefix<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        self.delimiter.as_ref()?.common_prefix(key)
    }

    /// Whether a row with this key is returned with its value.
    pub fn has_value(&self, key: &[u8]) -> bool {
        !self.keys_only && self.common_prefix(key).is_none()
    }

    /// Returns the part of `range` that follows `key`, and all other keys with its common prefix.
    pub fn after(&self, range: KeyRange, key: &[u8]) -> KeyRange {
        match self.common_prefix(key).map(past_prefix) {
            None => range.after(key),
            Some(Some(past)) => KeyRange { start: range.start.max(past.into()), ..range },
            Some(None) => KeyRange { end: Some(range.start.clone()), ..range },
        }
    }
}

impl Delimiter {
    /// Creates the delimiter for a list of the keys with `prefix`. Returns `None` for empty text.
    pub fn below(prefix: &[u8], text: Bytes) -> Option<Self> {
        (!text.is_empty()).then_some(Self { text, offset: prefix.len() as u64 })
    }

    fn common_prefix<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let offset = usize::try_from(self.offset).ok()?;
        let length = self.text.len();
        let at = key.get(offset..)?.windows(length.max(1)).position(|part| *part == self.text)?;
        key.get(..offset + at + length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn below(prefix: &str, text: &'static [u8]) -> Projection {
        let delimiter = Delimiter::below(prefix.as_bytes(), text.into());
        Projection { delimiter, keys_only: false }
    }

    #[test]
    fn a_common_prefix_ends_with_the_first_delimiter_after_the_requested_prefix() {
        for (prefix, text, key, expected) in [
            ("", "/", "a/b/c", Some("a/")),
            ("", "/", "/a", Some("/")),
            ("", "/", "a", None),
            ("", "", "a/b", None),
            ("a/", "/", "a/b/c", Some("a/b/")),
            ("a/", "/", "a/", None),
            ("a/", "/", "a//", Some("a//")),
            ("a/b", "/", "a", None),
            ("a:", "::", "a::b::c", Some("a::b::")),
        ] {
            let found = below(prefix, text.as_bytes()).common_prefix(key.as_bytes());
            assert_eq!(found, expected.map(str::as_bytes), "{key} below {prefix}");
        }
    }

    #[test]
    fn a_list_continues_after_all_keys_with_the_common_prefix() {
        let after = |text, key| below("", text).after(KeyRange::default(), key);
        assert_eq!(after(b"/", b"a/b").start, "a0");
        assert_eq!(after(b"/", b"a").start, "a\0");
        assert_eq!(after(b"\xff", b"a\xffb").start, "b");
        assert!(after(b"\xff", b"\xffb").is_empty());
    }
}
