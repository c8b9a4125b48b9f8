//! Parsers for flag values that several commands share.

use std::time::Duration;

/// The word that selects this choice on the command line.
pub(crate) fn name(choice: impl clap::ValueEnum) -> String {
    choice.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Parses an address, and adds `https://` if it has no scheme.
pub(crate) fn endpoint(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("address must not be empty; expected host:port".to_owned()),
        text if text.contains("://") => Ok(text.to_owned()),
        text => Ok(format!("https://{text}")),
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match cli::duration::parse(text) {
        Some(Duration::ZERO) => Err("duration must be positive".to_owned()),
        Some(duration) => Ok(duration),
        None => Err("expected a duration such as 250ms, 1.5s, 2m, 1h30m or 30d".to_owned()),
    }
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
        for wrong in ["", "10", "s", "0s", "-1s", "1.5ms", "1w", "99999999999999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
