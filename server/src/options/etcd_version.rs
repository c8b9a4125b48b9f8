//! The release of etcd that a node claims to be. Clients accept servers and enable features by it.

use std::fmt;
use std::str::FromStr;

/// A release of etcd 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdVersion {
    minor: u16,
    patch: u16,
}

impl Default for EtcdVersion {
    /// The newest release that a node can stand in for.
    fn default() -> Self {
        Self { minor: 6, patch: 0 }
    }
}

impl EtcdVersion {
    /// The version of etcd's cluster and storage, which ignores patches.
    pub(crate) fn series(self) -> String {
        format!("{}.0", self.short())
    }

    /// The series, as etcd's metrics write it.
    pub(crate) fn short(self) -> String {
        format!("3.{}", self.minor)
    }
}

impl FromStr for EtcdVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (minor, patch) =
                text.trim_start_matches('v').strip_prefix("3.")?.split_once('.')?;
            Some(Self { minor: minor.parse().ok()?, patch: patch.parse().ok()? })
        };
        parse().ok_or("it must be a release of etcd 3 with three numbers, such as 3.7.0")
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.short(), self.patch)
    }
}
