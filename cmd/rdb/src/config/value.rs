//! Parses and formats the values of settings.
//!
//! Flags, environment variables and TOML share one syntax, such as `250ms` for a duration and
//! `64MiB` for a size. A formatted value parses back to the same value.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use archive::{Credentials, Endpoint, Location, Recipient};

/// The type of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any string.
    Text,
    /// A file or directory. A relative path in a configuration file starts at that file's folder.
    Path,
    /// An IP address and port to listen on.
    Address,
    /// A duration, such as `250ms`.
    Duration,
    /// A number of bytes, such as `64MiB`.
    Size,
    /// A non-negative integer.
    Count,
    /// A percentage, such as `10%`.
    Fraction,
    /// `true` or `false`.
    Switch,
    /// A list of strings: an array in TOML, and comma-separated elsewhere.
    List,
    /// One of the given strings.
    Choice(&'static [&'static str]),
    /// A directory, which is a [`Value::Path`], or `s3://BUCKET/PREFIX`.
    Destination,
    /// The URL of an S3 server.
    Endpoint,
    /// `env`, `instance`, or a file, which is a [`Value::Path`].
    Credentials,
    /// A list of public keys of age.
    Recipients,
}

/// The parsed value of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A free-form string, or one of a [`Kind::Choice`].
    Text(String),
    /// A file or directory.
    Path(PathBuf),
    /// An address to listen on.
    Address(SocketAddr),
    /// A duration.
    Duration(Duration),
    /// A number of bytes.
    Size(u64),
    /// A non-negative integer.
    Count(u64),
    /// A percentage.
    Fraction(Fraction),
    /// A boolean.
    Switch(bool),
    /// A list of strings.
    List(Vec<String>),
}

/// A fraction from 0 to 1, stored exactly in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fraction {
    millionths: u32,
}

impl Value {
    /// Parses the value of a flag or an environment variable.
    pub fn from_text(kind: Kind, text: &str) -> Result<Self, String> {
        Ok(match kind {
            Kind::Text => Self::Text(text.to_owned()),
            Kind::Path if text.is_empty() => return Err("a path cannot be empty".to_owned()),
            Kind::Path => Self::Path(PathBuf::from(text)),
            Kind::Address => Self::Address(address(text).ok_or_else(|| {
                format!("`{text}` is not an IP address and port, such as 0.0.0.0:8080")
            })?),
            Kind::Duration => Self::Duration(duration(text)?),
            Kind::Size => Self::Size(size(text)?),
            Kind::Count => Self::Count(count(text)?),
            Kind::Fraction => Self::Fraction(Fraction::parse(text)?),
            Kind::Switch => Self::Switch(
                text.parse().map_err(|_| format!("`{text}` must be `true` or `false`"))?,
            ),
            Kind::List | Kind::Recipients => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                Self::list(kind, items.map(str::to_owned).collect())?
            }
            Kind::Destination => match without_secret(text)? {
                Location::Path(directory) => Self::Path(directory),
                Location::S3 { .. } => Self::Text(text.to_owned()),
            },
            Kind::Endpoint => {
                without_secret::<Endpoint>(text)?;
                Self::Text(text.to_owned())
            }
            Kind::Credentials => match without_secret(text)? {
                Credentials::File(file) => Self::Path(file),
                Credentials::Env | Credentials::Instance => Self::Text(text.to_owned()),
            },
            Kind::Choice(words) if words.contains(&text) => Self::Text(text.to_owned()),
            Kind::Choice(words) => {
                return Err(format!("`{text}` must be one of {}", words.join(", ")));
            }
        })
    }

    /// Parses a value from a TOML file.
    pub fn from_toml(kind: Kind, value: &toml::Value) -> Result<Self, String> {
        match (kind, value) {
            (Kind::Count, toml::Value::Integer(number)) => u64::try_from(*number)
                .map(Self::Count)
                .map_err(|_| format!("{number} must not be negative")),
            (Kind::Switch, toml::Value::Boolean(on)) => Ok(Self::Switch(*on)),
            (Kind::List | Kind::Recipients, toml::Value::Array(items)) => items
                .iter()
                .map(|item| item.as_str().map(str::to_owned))
                .collect::<Option<_>>()
                .ok_or_else(|| "expected a list of strings".to_owned())
                .and_then(|items| Self::list(kind, items)),
            (Kind::Count | Kind::Switch | Kind::List, other) => {
                Err(format!("expected {}, found {}", kind.describe(), other.type_str()))
            }
            (_, toml::Value::String(text)) => Self::from_text(kind, text),
            (_, other) => {
                Err(format!("expected {} in quotes, found {}", kind.describe(), other.type_str()))
            }
        }
    }

    fn list(kind: Kind, items: Vec<String>) -> Result<Self, String> {
        if kind == Kind::Recipients {
            for item in &items {
                without_secret::<Recipient>(item)?;
            }
        }
        Ok(Self::List(items))
    }
}

impl Kind {
    /// Describes a value of this kind, for error messages.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Text | Self::Destination | Self::Endpoint | Self::Credentials => "a string",
            Self::Path => "a path",
            Self::Address => "an address such as \"0.0.0.0:8080\"",
            Self::Duration => "a duration such as \"250ms\"",
            Self::Size => "a size such as \"64MiB\"",
            Self::Count => "an integer",
            Self::Fraction => "a percentage such as \"10%\"",
            Self::Switch => "true or false",
            Self::List | Self::Recipients => "a list of strings",
            Self::Choice(_) => "a word",
        }
    }

    /// The placeholder for the value in `--help`.
    pub fn placeholder(self) -> &'static str {
        match self {
            Self::Text | Self::Choice(_) => "TEXT",
            Self::Path => "PATH",
            Self::Address => "IP:PORT",
            Self::Duration => "DURATION",
            Self::Size => "SIZE",
            Self::Count => "NUMBER",
            Self::Fraction => "PERCENT",
            Self::Switch => "BOOL",
            Self::List | Self::Recipients => "LIST",
            Self::Destination => "DESTINATION",
            Self::Endpoint => "URL",
            Self::Credentials => "SOURCE",
        }
    }
}

impl fmt::Display for Value {
    /// Formats the value as TOML.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: String| toml::Value::String(text).to_string();
        match self {
            Self::Text(text) => f.write_str(&quoted(text.clone())),
            Self::Path(path) => f.write_str(&quoted(path.display().to_string())),
            Self::Address(address) => write!(f, "\"{address}\""),
            Self::Duration(duration) => write!(f, "\"{}\"", cli::duration::format(*duration)),
            Self::Size(bytes) => write!(f, "\"{}\"", cli::size::format(*bytes)),
            Self::Count(number) => number.fmt(f),
            Self::Fraction(fraction) => write!(f, "\"{fraction}\""),
            Self::Switch(on) => on.fmt(f),
            Self::List(items) => {
                let items: Vec<_> = items.iter().cloned().map(quoted).collect();
                write!(f, "[{}]", items.join(", "))
            }
        }
    }
}

impl Fraction {
    /// Returns this fraction of `bytes`, rounded down.
    pub fn scale(self, bytes: u64) -> u64 {
        let part = u128::from(bytes) * u128::from(self.millionths) / 1_000_000;
        u64::try_from(part).expect("a fraction is at most 1")
    }

    fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a percentage from 0% to 100%, such as 10% or 0.1%");
        let number = text.strip_suffix('%').ok_or_else(wrong)?.trim_end();
        let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
        let digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        if !digits(whole) || !digits(decimals) || decimals.len() > 4 {
            return Err(wrong());
        }
        let millionths = format!("{whole}{decimals:0<4}").parse().map_err(|_| wrong())?;
        if millionths > 1_000_000 {
            return Err(wrong());
        }
        Ok(Self { millionths })
    }
}

impl fmt::Display for Fraction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = self.millionths / 10_000;
        let decimals = self.millionths % 10_000;
        match format!("{decimals:04}").trim_end_matches('0') {
            "" => write!(f, "{whole}%"),
            decimals => write!(f, "{whole}.{decimals}%"),
        }
    }
}

/// Parses a value into which a user may paste a password or a private key. Such a value is rejected
/// before it can be printed, with an error that does not quote it.
fn without_secret<T: FromStr<Err = archive::Error>>(text: &str) -> Result<T, String> {
    T::from_str(text).map_err(|error| error.to_string())
}

/// Parses an address to listen on. `:PORT` means `0.0.0.0:PORT`, and `localhost` `127.0.0.1`. Other
/// names are not looked up, because a node must start while DNS is down.
pub(crate) fn address(text: &str) -> Option<SocketAddr> {
    let (host, port) = text.rsplit_once(':')?;
    let ip = match host {
        "" => "0.0.0.0",
        _ if host.eq_ignore_ascii_case("localhost") => "127.0.0.1",
        _ => host,
    };
    format!("{ip}:{port}").parse().ok()
}

/// Parses a count. The maximum is `i64::MAX`, the largest integer that TOML can represent.
fn count(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| i64::try_from(*number).is_ok());
    number.ok_or_else(|| format!("`{text}` is not an integer between 0 and {}", i64::MAX))
}

/// Parses a duration such as `250ms`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    cli::duration::parse(text)
        .ok_or_else(|| format!("`{text}` is not a duration such as 250ms, 5s, 2m or 1h"))
}

fn size(text: &str) -> Result<u64, String> {
    cli::size::parse(text)
        .ok_or_else(|| format!("`{text}` is not a size such as 512B, 64MiB, 1.5Gi or 4GB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads(kind: Kind, text: &str) -> Option<Value> {
        Value::from_text(kind, text).ok()
    }

    #[test]
    fn durations_have_units() {
        let millis = |n| Some(Value::Duration(Duration::from_millis(n)));
        assert_eq!(reads(Kind::Duration, "250ms"), millis(250));
        assert_eq!(reads(Kind::Duration, "5s"), millis(5_000));
        assert_eq!(reads(Kind::Duration, "2 m"), millis(120_000));
        assert_eq!(reads(Kind::Duration, "1d"), millis(86_400_000));
        for wrong in ["", "250", "ms", "-1s", "1.5ms", "1w", "99999999999999999999s"] {
            assert_eq!(reads(Kind::Duration, wrong), None, "{wrong}");
        }
    }

    #[test]
    fn sizes_have_units() {
        assert_eq!(reads(Kind::Size, "64MiB"), Some(Value::Size(64 << 20)));
        assert_eq!(reads(Kind::Size, "0B"), Some(Value::Size(0)));
        for wrong in ["64", "18446744073709551615KiB"] {
            assert_eq!(reads(Kind::Size, wrong), None, "{wrong}");
        }
    }

    #[test]
    fn an_address_may_omit_its_host_or_name_localhost() {
        assert_eq!(address(":8080"), "0.0.0.0:8080".parse().ok());
        assert_eq!(address("localhost:8080"), "127.0.0.1:8080".parse().ok());
        for wrong in ["8080", ":", "localhost", "db1.example:8080", "::1:8080"] {
            assert_eq!(address(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn fractions_are_exact() {
        let fraction = Fraction::parse("0.1%").unwrap();
        assert_eq!(fraction.scale(5_000), 5);
        assert_eq!(fraction.to_string(), "0.1%");
        assert_eq!(Fraction::parse("100%").unwrap().scale(u64::MAX), u64::MAX);
        for wrong in ["10", "101%", "-1%", "1.00001%", ".1%", "%"] {
            assert!(Fraction::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn written_values_read_back() {
        for (kind, text) in [
            (Kind::Duration, "1500ms"),
            (Kind::Duration, "1h"),
            (Kind::Duration, "0ms"),
            (Kind::Size, "65537B"),
            (Kind::Size, "8MiB"),
            (Kind::Fraction, "12.5%"),
            (Kind::Address, "[::1]:8443"),
        ] {
            let value = Value::from_text(kind, text).unwrap();
            assert_eq!(value.to_string(), format!("\"{text}\""));
        }
    }

    #[test]
    fn a_count_is_one_that_a_file_can_hold() {
        let most = i64::MAX.unsigned_abs();
        assert_eq!(reads(Kind::Count, &most.to_string()), Some(Value::Count(most)));
        for wrong in ["9223372036854775808", "-1", "1.0", ""] {
            assert_eq!(reads(Kind::Count, wrong), None, "{wrong}");
        }
    }

    #[test]
    fn toml_values_of_another_type_are_rejected() {
        let number = toml::Value::Integer(5);
        assert!(Value::from_toml(Kind::Duration, &number).unwrap_err().contains("in quotes"));
        assert!(Value::from_toml(Kind::Count, &toml::Value::Integer(-1)).is_err());
        assert!(Value::from_toml(Kind::List, &number).is_err());
    }
}
