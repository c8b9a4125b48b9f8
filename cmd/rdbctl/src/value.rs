//! Value: how is the text of a flag read?

use std::ops::Range;
use std::time::Duration;

use api::limits::{IDEMPOTENCY_KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX};

/// The word that selects this choice on the command line.
pub(crate) fn name(choice: impl clap::ValueEnum) -> String {
    choice.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// An address with its scheme; https unless it says otherwise.
pub(crate) fn endpoint(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("an address is empty: give host:port".to_owned()),
        text if text.contains("://") => Ok(text.to_owned()),
        text => Ok(format!("https://{text}")),
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match cli::duration::parse(text) {
        Some(Duration::ZERO) => Err("no time at all is too little".to_owned()),
        Some(duration) => Ok(duration),
        None => Err("it is not a duration such as 250ms, 5s, 2m, 1h or 30d".to_owned()),
    }
}

pub(crate) fn span(text: &str) -> Result<Range<Duration>, String> {
    let ends = text.split_once("..").ok_or("it is not a span such as 100ms..500ms")?;
    let (from, to) = (duration(ends.0)?, duration(ends.1)?);
    if from >= to {
        return Err("it ends before it begins".to_owned());
    }
    Ok(from..to)
}

pub(crate) fn rows(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("no rows at all are too few".to_owned()),
        Ok(rows) => Ok(rows),
        Err(_) => Err("it is not a whole number".to_owned()),
    }
}

pub(crate) fn bytes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(bytes) if (1..=VALUE_BYTES_HARD_MAX).contains(&bytes) => Ok(bytes),
        _ => Err(format!("it is not 1 to {VALUE_BYTES_HARD_MAX}")),
    }
}

pub(crate) fn idempotency_key(text: &str) -> Result<String, String> {
    let fits = (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&text.len());
    if fits && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }
    Err(format!("it is not 1 to {IDEMPOTENCY_KEY_BYTES_MAX} visible ASCII characters"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_https_unless_they_say_otherwise() {
        assert_eq!(endpoint("localhost:8443").unwrap(), "https://localhost:8443");
        assert_eq!(endpoint(" a:1 ").unwrap(), "https://a:1");
        assert_eq!(endpoint("http://a:1").unwrap(), "http://a:1");
        assert!(endpoint("").is_err());
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("30d"), Ok(Duration::from_hours(720)));
        for wrong in ["", "10", "s", "0s", "-1s", "1.5s", "1w", "99999999999999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn spans_have_two_ends() {
        let millis = Duration::from_millis;
        assert_eq!(span("100ms..2s"), Ok(millis(100)..millis(2_000)));
        for wrong in ["", "1s", "1s..", "..1s", "2s..1s", "1s..1s", "1..2"] {
            assert!(span(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn idempotency_keys_fit_a_header() {
        assert!(idempotency_key("order-1").is_ok());
        for wrong in ["", "a b", "a\n", "\u{e4}", &"x".repeat(256)] {
            assert!(idempotency_key(wrong).is_err(), "{wrong:?}");
        }
    }
}
