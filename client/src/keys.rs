//! Selects the keys that a scan, a transaction or a watch applies to.

use api::limits::KEY_BYTES_MAX;
use bytes::Bytes;

/// One key, a prefix, or a range of keys. The default selects all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// The fields or query parameters that describe the selection.
    bounds: Vec<(&'static str, Bytes)>,
}

impl Keys {
    /// Selects all keys.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Selects one key.
    #[must_use]
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::all().with("key", key)
    }

    /// Selects the keys that start with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::all().with("prefix", prefix)
    }

    /// Selects `start` and all keys after it.
    #[must_use]
    pub fn starting_at(start: impl AsRef<[u8]>) -> Self {
        Self::all().with("start", start)
    }

    /// Selects the keys from `start` up to, but not including, `end`.
    #[must_use]
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::starting_at(start).with("end", end)
    }

    /// Sets the inclusive start of a range. In a scan or a count, it may also narrow a prefix.
    #[must_use]
    pub fn with_start(self, start: impl AsRef<[u8]>) -> Self {
        self.with("start", start)
    }

    /// Sets the exclusive end of a range. In a scan or a count, it may also narrow a prefix.
    #[must_use]
    pub fn with_end(self, end: impl AsRef<[u8]>) -> Self {
        self.with("end", end)
    }

    pub(crate) fn with(mut self, name: &'static str, bytes: impl AsRef<[u8]>) -> Self {
        self.bounds.retain(|(other, _)| *other != name);
        self.bounds.push((name, Bytes::copy_from_slice(bytes.as_ref())));
        self
    }

    /// Spells out a selection of all keys, for the places that require a range.
    pub(crate) fn explicit(self) -> Self {
        if self.bounds.is_empty() { Self::prefix("") } else { self }
    }

    pub(crate) fn bounds(&self) -> &[(&'static str, Bytes)] {
        &self.bounds
    }

    /// Returns the bounds for a scan or a count, which take a single key as a range.
    pub(crate) fn range_bounds(&self) -> Vec<(&'static str, Bytes)> {
        let mut bounds = Vec::new();
        for (name, bytes) in &self.bounds {
            let is_key = *name == "key";
            bounds.push((if is_key { "prefix" } else { *name }, bytes.clone()));
            // A key of the maximum length is the prefix of no other, and its end would be too long.
            if is_key && bytes.len() < KEY_BYTES_MAX {
                bounds.push(("end", bytes.iter().copied().chain([0]).collect()));
            }
        }
        bounds
    }
}
