//! The name of a zone, which is a set of nodes that may fail together.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The longest name of a zone, which is also the longest value of a Kubernetes label.
const NAME_BYTES_MAX: usize = 63;

/// A valid zone name: 1 to 63 ASCII letters, digits, `-`, `_` or `.`. Case matters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone(String);

/// The error for text that is not a valid [`Zone`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a zone's name must have 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` or `.`")]
pub struct InvalidZone;

impl Zone {
    /// Returns the zone's name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Zone {
    type Error = InvalidZone;

    fn try_from(name: String) -> Result<Self, InvalidZone> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
        is_valid.then_some(Self(name)).ok_or(InvalidZone)
    }
}

impl FromStr for Zone {
    type Err = InvalidZone;

    fn from_str(name: &str) -> Result<Self, InvalidZone> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
