//! Rights: who may do what?
//!
//! A *principal* is whoever asks: the holder of a token or of a certificate, or else `anonymous`.
//! Each has one [`Role`], whose [`Rule`]s allow things; nothing forbids. The meta group keeps the
//! [`AuthStore`], changes them by one [`Change`] at a time, and notes that in the [`audit`] log.
//! Their form in the log, on disks and at the HTTP routes is JSON.

pub mod audit;
mod change;
// The names in release 0.2.0.
#[doc(hidden)]
pub use self::AuthStore as Rights;
#[doc(hidden)]
pub use self::Permission as Right;

#[cfg(test)]
mod tests;
mod token;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use change::{Change, Part, RoleChange};
pub use token::{Listed, Token, TokenHash, TokenId};

#[doc(hidden)]
pub use crate::version::AUTH as LEVEL;

/// The role that may do everything. It cannot be changed.
pub const ADMIN: &str = "admin";

/// The role of whoever shows no token, and no certificate that has a role.
pub const ANONYMOUS: &str = "anonymous";

/// In a rule, the name of all collections.
pub const EVERYTHING: &str = "*";

/// Roles and who has them, as of one entry of the meta group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthStore {
    /// `None` while rights are off.
    pub switch: Option<Switch>,
    /// By name.
    pub roles: BTreeMap<String, Arc<Role>>,
    /// Those that are not revoked.
    pub tokens: BTreeMap<TokenId, Arc<Token>>,
    /// By the common name of a client's certificate.
    pub certificates: BTreeMap<String, Binding>,
}

/// That rights are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// Since when, in milliseconds since 1970.
    pub since_ms: u64,
    /// Grows with every change of who may do what.
    pub version: u64,
    /// Whether [`ANONYMOUS`] has lost the rule that it began with.
    pub narrowed: bool,
}

/// The role of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// Its name.
    pub role: String,
    /// Since when the certificate has any.
    pub since_ms: u64,
}

/// What its principals may do, and how much of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// Ordered by collection and prefix, which are unique together.
    pub rules: Vec<Rule>,
    /// For each of its principals, at each node.
    pub limits: BTreeMap<Limit, u64>,
}

/// Rights on some rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// A collection's name, or [`EVERYTHING`].
    pub collection: String,
    /// What their keys start with.
    #[serde(default)]
    pub prefix: String,
    /// The rights.
    pub allow: BTreeSet<Permission>,
}

/// Something that a rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// To see rows.
    Read,
    /// To change them.
    Write,
    /// All other rights, and to create and drop collections. On everything: to run the cluster.
    Admin,
    /// On everything: to see status and metrics.
    Monitor,
}

/// A bound on one principal at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// None by default.
    RequestsPerSecond,
    /// Of keys and values, both ways. None by default.
    BytesPerSecond,
    /// Its share of each queue; [`QUEUE_PERCENT_DEFAULT`](crate::limits::QUEUE_PERCENT_DEFAULT).
    QueuePercent,
}

/// What a node judges requests by.
#[derive(Clone, Debug)]
pub enum Enforcement {
    /// Everybody may do everything.
    Off,
    /// These rights.
    On {
        /// As far as they are applied here.
        auth: Arc<AuthStore>,
        /// It has not heard from a majority of the meta group for
        /// [`AUTH_STALE_AFTER`](crate::limits::AUTH_STALE_AFTER).
        may_be_old: bool,
    },
    /// Rights are on, and the node does not have them yet.
    Pending,
    /// It has not found its cluster, so it cannot tell. It shows its status and serves nothing.
    Unknown,
}

/// The answer to a [`Change`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The version of the rights that has it.
    pub version: u64,
    /// The nodes that have not said that they judge by it.
    pub unconfirmed: Vec<String>,
}

/// A role or a binding, as lists show it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named<T> {
    /// Of the role or the certificate.
    pub name: String,
    /// The rest.
    #[serde(flatten)]
    pub it: T,
}

impl AuthStore {
    /// 0 while rights are off.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.switch.map_or(0, |switch| switch.version)
    }

    /// The token that has this hash.
    #[must_use]
    pub fn token(&self, hash: &TokenHash) -> Option<&Token> {
        self.tokens.get(&hash.id()).map(|token| &**token).filter(|token| token.hash == *hash)
    }
}

impl Role {
    /// The role that has every right.
    #[must_use]
    pub fn admin() -> Self {
        let (collection, allow) = (EVERYTHING.to_owned(), [Permission::Admin].into());
        Self { rules: vec![Rule { collection, prefix: String::new(), allow }], ..Self::default() }
    }

    /// Whether it has the right on all keys that start with `prefix`, and so on that key. With
    /// [`EVERYTHING`], in all collections.
    #[must_use]
    pub fn allows(&self, right: Permission, collection: &str, prefix: &[u8]) -> bool {
        self.prefixes(right, collection).any(|allowed| prefix.starts_with(allowed))
    }

    /// What the keys of a collection start with on which it has the right.
    pub fn prefixes(&self, right: Permission, collection: &str) -> impl Iterator<Item = &[u8]> {
        let rules = self.rules.iter().filter(move |it| it.is_on(collection) && it.grants(right));
        rules.map(|rule| rule.prefix.as_bytes())
    }

    /// Whether it has a right on any row of the collection.
    #[must_use]
    pub fn sees(&self, collection: &str) -> bool {
        [Permission::Read, Permission::Write]
            .iter()
            .any(|it| self.prefixes(*it, collection).count() > 0)
    }
}

impl Rule {
    fn is_on(&self, collection: &str) -> bool {
        self.collection == EVERYTHING || self.collection == collection
    }

    fn grants(&self, right: Permission) -> bool {
        self.allow.contains(&right) || self.allow.contains(&Permission::Admin)
    }
}

impl Permission {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Admin, Self::Monitor];

    /// What rules call it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Monitor => "monitor",
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::RequestsPerSecond => "requests_per_second",
            Self::BytesPerSecond => "bytes_per_second",
            Self::QueuePercent => "queue_percent",
        })
    }
}
