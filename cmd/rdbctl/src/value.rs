//! Parsers for flag values that several commands share.

use std::time::{Duration, UNIX_EPOCH};

use crate::entry::millis;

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

/// Parses the first instant of a period into milliseconds since 1970: a time, or an age.
pub(crate) fn since(text: &str) -> Result<u64, String> {
    let is_whole_second = !text.contains('.') && cli::duration::parse(text).is_none();
    until(text).map(|ms| if is_whole_second { ms - ms % 1_000 } else { ms })
}

/// Like [`since`], for the last instant. A time without a fraction includes all of its second.
pub(crate) fn until(text: &str) -> Result<u64, String> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let ago = cli::duration::parse(text).map(|age| millis(now.saturating_sub(age)));
    ago.or_else(|| archive::parse_time(text).ok())
        .ok_or_else(|| "expected an age such as 2h, or a time such as 2027-01-05T10:00:00Z".into())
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
