//! Formats byte counts for people. All units are binary.

/// The names of the units with their sizes, smallest first.
pub const UNITS: [(&str, u64); 5] =
    [("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];

/// Formats `bytes` with one decimal, as in `1.2 MiB`. It rounds down, so it never overstates
/// free space.
pub fn approximate(bytes: u64) -> String {
    match UNITS.into_iter().rfind(|(_, scale)| bytes >= *scale) {
        None | Some((_, 1)) => format!("{bytes} B"),
        Some((unit, scale)) => format!("{}.{} {unit}", bytes / scale, bytes % scale * 10 / scale),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approximate_size_uses_the_largest_unit_and_rounds_down() {
        for (bytes, expected) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (1_300_000, "1.2 MiB"),
            ((1 << 20) - 1, "1023.9 KiB"),
            (5 << 30, "5.0 GiB"),
            (u64::MAX, "16777215.9 TiB"),
        ] {
            assert_eq!(approximate(bytes), expected);
        }
    }
}
