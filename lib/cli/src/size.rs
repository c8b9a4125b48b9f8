//! Parses and formats byte counts such as `64MiB`. All units are binary.

use api::size::UNITS;
pub use api::size::approximate;

use crate::units;

/// Parses a whole number followed by `B`, `KiB`, `MiB`, `GiB` or `TiB`.
pub fn parse(text: &str) -> Option<u64> {
    units::parse(text, &UNITS)
}

/// Formats `bytes` so that [`parse`] returns them exactly.
pub fn format(bytes: u64) -> String {
    units::format(bytes, &UNITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_sizes_are_parsed_back_exactly() {
        for (text, bytes) in
            [("0B", 0), ("65537B", 65_537), ("1536KiB", 1_536 << 10), ("2TiB", 2 << 40)]
        {
            assert_eq!((parse(text), &*format(bytes)), (Some(bytes), text));
        }
    }
}
