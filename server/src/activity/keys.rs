//! What is kept of a request's keys: a short copy, which does not hold the request's buffer.

use api::activity::KeyEncoding;
use api::row::KeyRange;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use xxhash_rust::xxh3::xxh3_64;

/// Enough to recognize a key.
const KEY_BYTES_MAX: usize = 128;

/// The keys that a request is about.
#[derive(Debug, Default)]
pub(crate) enum Keys {
    /// It names none, or they would reveal a value (DIAG-2).
    #[default]
    Unknown,
    One(ShortKey),
    /// `end` is empty if the range has no end.
    Range {
        start: ShortKey,
        end: ShortKey,
    },
}

/// The first bytes of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShortKey {
    head: Box<[u8]>,
    /// The hash of the rest, if there is one. Keys with a long common prefix are not one hot key.
    tail_hash: Option<u64>,
}

impl Keys {
    pub(crate) fn one(key: &[u8]) -> Self {
        Self::One(ShortKey::new(key))
    }

    pub(crate) fn range(range: &KeyRange) -> Self {
        if let Some(key) = range.as_key() {
            return Self::one(key);
        }
        let end = range.end.as_deref().unwrap_or_default();
        Self::Range { start: ShortKey::new(&range.start), end: ShortKey::new(end) }
    }

    /// Returns the only key, unless it was cut.
    pub(super) fn whole_key(&self) -> Option<&[u8]> {
        match self {
            Self::One(ShortKey { head, tail_hash: None }) => Some(head),
            _ => None,
        }
    }
}

impl ShortKey {
    fn new(key: &[u8]) -> Self {
        if key.len() <= KEY_BYTES_MAX {
            return Self { head: key.into(), tail_hash: None };
        }

        // A cut within a character would turn text into base64.
        let (head, _) = key.split_at(KEY_BYTES_MAX);
        let length = match str::from_utf8(head) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => KEY_BYTES_MAX,
        };
        let (head, tail) = key.split_at(length);
        Self { head: head.into(), tail_hash: Some(xxh3_64(tail)) }
    }
}

/// Writes the keys as text if all of them are UTF-8, and otherwise as base64.
pub(super) fn encode<const N: usize>(keys: [&ShortKey; N]) -> ([String; N], KeyEncoding) {
    if keys.iter().all(|key| str::from_utf8(&key.head).is_ok()) {
        (keys.map(|key| String::from_utf8_lossy(&key.head).into_owned()), KeyEncoding::Text)
    } else {
        (keys.map(|key| STANDARD.encode(&key.head)), KeyEncoding::Base64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_between_characters() {
        let key = ShortKey::new("\u{20ac}".repeat(100).as_bytes());
        assert_eq!(encode([&key]), (["\u{20ac}".repeat(42)], KeyEncoding::Text));
    }

    #[test]
    fn one_binary_key_turns_all_into_base64() {
        let encoded = encode([&ShortKey::new(b"a"), &ShortKey::new(b"\xff")]);
        assert_eq!(encoded, (["YQ==".to_owned(), "/w==".to_owned()], KeyEncoding::Base64));
    }

    #[test]
    fn keys_that_differ_after_the_cut_stay_distinct() {
        let key = |last: &str| ShortKey::new(("k".repeat(200) + last).as_bytes());
        assert_eq!(key("a").head, key("b").head);
        assert_ne!(key("a"), key("b"));
        assert_eq!(Keys::One(key("a")).whole_key(), None);
    }
}
