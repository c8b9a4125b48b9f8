//! Parses and formats durations such as `250ms`, `1.5s` and `1h30m`.
//!
//! The grammar is stricter than that of the `humantime` crate, which reads `5M` as five months and
//! `1 0s` as ten seconds. Every duration is a whole number of milliseconds that fits a `u64`, as
//! the cluster stores it.

use std::time::Duration;

use crate::units;

/// Unit names and their lengths in milliseconds.
const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

/// Units that are parsed but never printed, because older releases reject them in settings.
const INPUT_ONLY_UNITS: [(&str, u64); 2] = [("min", 60_000), ("d", 86_400_000)];

/// Parses one or more numbers, each followed by `ms`, `s`, `m`, `min`, `h` or `d`. Zero is valid,
/// and so is a decimal fraction that amounts to whole milliseconds.
pub fn parse(mut text: &str) -> Option<Duration> {
    let mut millis = 0_u64;
    loop {
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let rest = unit.trim_start_matches(|c: char| !c.is_ascii_digit());
        millis = millis.checked_add(parse_term(text.strip_suffix(rest)?)?)?;
        if rest.is_empty() {
            return Some(Duration::from_millis(millis));
        }
        text = rest;
    }
}

/// Parses one number and its unit into milliseconds.
fn parse_term(term: &str) -> Option<u64> {
    let known = UNITS.iter().chain(&INPUT_ONLY_UNITS);
    let Some((whole, rest)) = term.split_once('.') else { return units::parse(term, known) };
    let decimals = rest.find(|c: char| !c.is_ascii_digit()).filter(|count| *count > 0)?;
    let divisor = 10_u64.checked_pow(u32::try_from(decimals).ok()?)?;
    let scaled = units::parse(&format!("{whole}{rest}"), known)?;
    scaled.is_multiple_of(divisor).then_some(scaled / divisor)
}

/// Formats the whole milliseconds of `duration`, so that [`parse`] returns them exactly.
pub fn format(duration: Duration) -> String {
    units::format(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX), &UNITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_is_parsed_with_or_without_a_space() {
        for (text, millis) in [
            ("0s", 0),
            ("250ms", 250),
            ("5s", 5_000),
            ("007s", 7_000),
            ("2m", 120_000),
            ("5min", 300_000),
            ("1h", 3_600_000),
            ("30d", 2_592_000_000),
            ("1.5s", 1_500),
            ("1h30m", 5_400_000),
            ("1m0.25s", 60_250),
            ("2 m", 120_000),
            ("2 \tmin", 120_000),
            ("1 d", 86_400_000),
            ("18446744073709551615ms", u64::MAX),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn everything_else_is_rejected() {
        let incomplete = ["", "0", "250", "ms"];
        let numbers = ["-1s", "+1s", "1.5ms", "1.s", "1.2.3s", "1 0s", "1h30", "1h.5m"];
        let units = ["5M", "5S", "1w", "1us", "5sec"];
        let spaces = [" 5s", "5s "];
        let overflows = ["18446744073709551616ms", "18446744073709552s", "18446744073709551s1s"];
        for text in [&incomplete[..], &numbers, &units, &spaces, &overflows].concat() {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_duration_is_formatted_in_the_largest_unit_that_divides_it() {
        for (text, formatted) in [
            ("0s", "0ms"),
            ("1500ms", "1500ms"),
            ("90s", "90s"),
            ("5min", "5m"),
            ("60m", "1h"),
            ("2d", "48h"),
        ] {
            assert_eq!(format(parse(text).unwrap()), formatted);
            assert_eq!(parse(formatted), parse(text));
        }
    }
}
