//! Parses and formats byte counts such as `64MiB`.

use api::size::UNITS;
pub use api::size::approximate;

use crate::units;

/// Parses a number and its unit, in any letter case, and rounds down to whole bytes.
///
/// As in Kubernetes, `G` and `GB` are powers of 1000, and `Gi` and `GiB` powers of 1024. The
/// prefixes are `K`, `M`, `G` and `T`, and `B` alone is a byte.
pub fn parse(text: &str) -> Option<u64> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = text.strip_suffix(unit)?;
    let scale = scale(&unit.trim_start().to_ascii_lowercase())?;

    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let whole_bytes = whole.parse::<u128>().ok()?.checked_mul(scale)?;
    let divisor = 10_u128.checked_pow(u32::try_from(decimals.len()).ok()?)?;
    let more_bytes = decimals.parse::<u128>().ok()?.checked_mul(scale)? / divisor;
    whole_bytes.checked_add(more_bytes)?.try_into().ok()
}

/// Returns the bytes in a unit that is in lower case.
fn scale(unit: &str) -> Option<u128> {
    if unit == "b" {
        return Some(1);
    }

    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = 1 + u32::try_from("kmgt".find(prefix)?).ok()?;
    match rest {
        "" | "b" => Some(1000_u128.pow(power)),
        "i" | "ib" => Some(1024_u128.pow(power)),
        _ => None,
    }
}

/// Formats `bytes` in a binary unit, so that [`parse`] returns them exactly.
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

    #[test]
    fn sizes_may_have_fractions_and_decimal_units() {
        for (text, bytes) in [
            ("1.5GiB", 1_536 << 20),
            ("4Gi", 4 << 30),
            ("4 gib", 4 << 30),
            ("4GB", 4_000_000_000),
            ("4G", 4_000_000_000),
            ("0.1Ki", 102),
            ("2.05kB", 2_050),
        ] {
            assert_eq!(parse(text), Some(bytes), "{text}");
        }
    }

    #[test]
    fn a_size_needs_a_number_and_a_unit() {
        let incomplete = ["", "64", "GiB", "1.GiB", ".5GiB"];
        let wrong = ["1.2.3G", "1,5G", "-1G", "4GiBs", "4X", "4\u{e9}", "16777216TiB"];
        for text in [&incomplete[..], &wrong].concat() {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
