//! Parses and formats a whole number followed by a unit.

/// Unit names with their scales, smallest first. The first scale is 1.
pub(crate) type Units = [(&'static str, u64)];

/// Returns the value in the smallest unit, or `None` if `text` is invalid or overflows.
///
/// Whitespace is allowed only between the number and the unit. Unit names are case-sensitive.
pub(crate) fn parse<'u>(
    text: &str,
    units: impl IntoIterator<Item = &'u (&'u str, u64)>,
) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, scale) = units.into_iter().find(|(name, _)| *name == unit.trim_start())?;
    number.parse::<u64>().ok()?.checked_mul(*scale)
}

/// Formats `value` in the largest unit that divides it, and zero in the smallest unit.
pub(crate) fn format(value: u64, units: &Units) -> String {
    let divides = |(_, scale): &&(&str, u64)| value >= *scale && value.is_multiple_of(*scale);
    let (name, scale) = units.iter().rfind(divides).or(units.first()).expect("there is a unit");
    format!("{}{name}", value / scale)
}
