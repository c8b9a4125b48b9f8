//! Rejects a listing that was taken without its values, before any of its rows is passed on.
//!
//! Such a listing looks exactly like one of empty values, and would erase the stored ones.

use crate::Record;

/// The most rows that are held back. Their keys take up to 15 MiB.
const HELD_MAX: usize = 10_000;

/// Holds back the first rows of an input, until one has a value.
#[derive(Default)]
pub(crate) struct KeysOnlyCheck {
    held: Vec<Record>,
    has_value: bool,
}

impl KeysOnlyCheck {
    /// Takes the next row, and returns those that may be passed on now.
    pub(crate) fn admit(&mut self, row: Record) -> Result<impl Iterator<Item = Record>, String> {
        self.has_value |= !row.value.is_empty();
        self.held.push(row);
        if !self.has_value && self.held.len() >= HELD_MAX {
            return Err(rejection(&format!("none of the first {HELD_MAX} rows")));
        }

        let released = if self.has_value { self.held.len() } else { 0 };
        Ok(self.held.drain(..released))
    }

    /// Fails if the input has ended with rows, but without a value.
    pub(crate) fn finish(&self) -> Result<(), String> {
        if self.held.is_empty() { Ok(()) } else { Err(rejection("no row")) }
    }
}

fn rejection(rows: &str) -> String {
    format!(
        "{rows} has a value, as in a list of only the keys; take it without --keys-only or \
         keys_only, or pass --allow-empty-values"
    )
}
