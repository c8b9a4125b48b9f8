//! Role-based access control: roles, tokens, users and certificates.
//!
//! A *principal* is the sender of a request: the holder of a token or of a certificate, or else
//! `anonymous`. Each has one [`Role`], whose [`Rule`]s grant permissions; there are no deny rules.
//! The meta group holds the [`AuthStore`], applies one [`Change`] at a time, and records each in
//! the [`audit`] log. These types are encoded as JSON in the log, on disk and in the HTTP API,
//! except that roles have another form there, which is in [`wire`].

pub mod audit;
mod change;
#[cfg(feature = "passwords")]
mod password;
#[cfg(test)]
mod tests;
mod token;
mod user;
pub mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use change::{AuthPart, Change, RoleChange};
pub use token::{Listed, Token, TokenHash, TokenId};
pub use user::{ListedUser, PasswordHash, Salt, User, UserChange, Users};

/// The role that has every permission. It cannot be changed.
pub const ADMIN: &str = "admin";

/// The role of requests without a token, and without a certificate that has a role.
pub const ANONYMOUS: &str = "anonymous";

/// The collection name in a rule that matches all collections.
pub const EVERYTHING: &str = "*";

/// The HTTP header for the one-time code with which the operator enables auth.
pub const ADMIN_CODE_HEADER: &str = "rdb-admin-code";

/// The roles, tokens and certificates, as of one entry of the meta group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthStore {
    /// `None` while auth is disabled.
    pub switch: Option<Switch>,
    /// The roles, by name.
    pub roles: BTreeMap<String, Arc<Role>>,
    /// The tokens that have not been revoked.
    pub tokens: BTreeMap<TokenId, Arc<Token>>,
    /// The roles of client certificates, by common name.
    pub certificates: BTreeMap<String, Binding>,
    /// The users, who log in with a password.
    pub users: Users,
}

/// The state of auth in a cluster that has enabled it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AuthSwitch"))]
pub struct Switch {
    /// When auth was enabled, in milliseconds since 1970.
    pub since_ms: u64,
    /// The version of the auth store, which grows with every change of access.
    pub version: u64,
    /// Whether `anonymous` has lost its initial rule, which allowed everything.
    pub narrowed: bool,
}

/// The role of a client certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Binding {
    /// The role's name.
    pub role: String,
    /// When the certificate first got a role, in milliseconds since 1970.
    pub since_ms: u64,
}

/// The permissions and limits of a set of principals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RoleDefinition"))]
pub struct Role {
    /// The rules, ordered by collection and prefix, which are unique together.
    pub rules: Vec<Rule>,
    /// The limits, which apply to each principal at each node.
    #[cfg_attr(feature = "schema", schemars(with = "crate::wire::schema::Limits"))]
    pub limits: BTreeMap<Limit, u64>,
}

/// A rule as the cluster and its backups store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StoredRule"))]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// A collection's name, or `*` for all collections.
    pub collection: String,
    /// The prefix of the keys. If it is empty, the rule covers the whole collection.
    #[serde(default)]
    pub prefix: String,
    /// The permissions.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<Permission>"))]
    pub allow: BTreeSet<Permission>,
    /// Whether the rule is on all names that start with `collection`. Requires cluster version 7.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pattern: bool,
}

/// An action that a rule can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Right"))]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// Allows reading rows.
    Read,
    /// Allows changing rows.
    Write,
    /// Includes all other permissions, and allows creating and dropping collections. On `*`, it
    /// also allows administering the cluster.
    Admin,
    /// On `*`, allows reading status and metrics.
    Monitor,
    /// On `*`, includes `monitor`, and allows taking backups, which have every row.
    Backup,
    /// On `*`, includes `monitor`, and allows reading the audit log, roles, the lists of
    /// principals, and the settings of collections.
    Audit,
}

/// A limit on one principal at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// The request rate. It is unlimited by default.
    RequestsPerSecond,
    /// The rate of key and value bytes, sent and received. It is unlimited by default.
    BytesPerSecond,
    /// The principal's share of each of the node's queues. The default is 50.
    QueuePercent,
}

/// The rules by which a node authorizes requests.
#[derive(Clone, Debug)]
pub enum Enforcement {
    /// Auth is disabled, so the node's settings decide whom it serves.
    Off,
    /// Auth is enabled.
    On {
        /// The auth store, as far as this node has applied it.
        auth: Arc<AuthStore>,
        /// Whether the node has had no contact with a majority of the meta group for
        /// [`AUTH_STALE_AFTER`](crate::limits::AUTH_STALE_AFTER).
        may_be_old: bool,
    },
    /// Auth is enabled, but the node does not have the auth store yet.
    Pending,
    /// The node has not found its cluster, so it does not know whether auth is enabled. It shows
    /// its status, and serves no data.
    Unknown,
}

/// The result of a change of roles, tokens or certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Changed {
    /// The version of the auth store that includes the change.
    pub version: u64,
    /// The nodes that have not yet confirmed that they enforce the change.
    pub unconfirmed: Vec<String>,
}

/// A role or a certificate with its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Named<T> {
    /// The role's name, or the certificate's common name.
    pub name: String,
    /// The role or the binding.
    #[serde(flatten)]
    pub it: T,
}

impl AuthStore {
    /// Returns the store's version, which is 0 while auth is disabled.
    pub fn version(&self) -> u64 {
        self.switch.map_or(0, |switch| switch.version)
    }

    /// Returns the token with this hash.
    pub fn token(&self, hash: &TokenHash) -> Option<&Token> {
        self.tokens.get(&hash.id()).map(|token| &**token).filter(|token| token.hash == *hash)
    }
}

impl Role {
    /// Returns the role that has every permission.
    pub fn admin() -> Self {
        let rule = Rule {
            collection: EVERYTHING.to_owned(),
            prefix: String::new(),
            allow: [Permission::Admin].into(),
            pattern: false,
        };
        Self { rules: vec![rule], ..Self::default() }
    }

    /// Returns whether the role has the permission on all keys that start with `prefix`, including
    /// that key itself. Pass [`EVERYTHING`] to check all collections.
    pub fn allows(&self, permission: Permission, collection: &str, prefix: &[u8]) -> bool {
        self.prefixes(permission, collection).any(|allowed| prefix.starts_with(allowed))
    }

    /// Returns the key prefixes in a collection on which the role has the permission.
    pub fn prefixes(
        &self,
        permission: Permission,
        collection: &str,
    ) -> impl Iterator<Item = &[u8]> {
        let rules =
            self.rules.iter().filter(move |rule| rule.is_on(collection) && rule.grants(permission));
        rules.map(|rule| rule.prefix.as_bytes())
    }

    /// Returns whether the role may read or write any row of the collection.
    pub fn sees(&self, collection: &str) -> bool {
        [Permission::Read, Permission::Write]
            .iter()
            .any(|permission| self.prefixes(*permission, collection).count() > 0)
    }
}

impl Rule {
    fn is_on(&self, collection: &str) -> bool {
        if self.pattern {
            return collection != EVERYTHING && collection.starts_with(&self.collection);
        }
        self.collection == EVERYTHING || self.collection == collection
    }

    fn grants(&self, permission: Permission) -> bool {
        self.allow.iter().any(|allowed| allowed.includes(permission))
    }

    /// What no two rules of a role have in common, and what orders them.
    fn scope(&self) -> (&str, &str, bool) {
        (&self.collection, &self.prefix, self.pattern)
    }
}

impl Permission {
    /// All permissions.
    pub const ALL: [Self; 6] =
        [Self::Read, Self::Write, Self::Admin, Self::Monitor, Self::Backup, Self::Audit];

    /// Returns the permission's name in rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Monitor => "monitor",
            Self::Backup => "backup",
            Self::Audit => "audit",
        }
    }

    /// Returns whether the permission can be granted only on [`EVERYTHING`].
    pub fn is_cluster_wide(self) -> bool {
        matches!(self, Self::Monitor | Self::Backup | Self::Audit)
    }

    fn includes(self, other: Self) -> bool {
        self == other || self == Self::Admin || (self.is_cluster_wide() && other == Self::Monitor)
    }
}

impl Limit {
    /// Returns the largest value that a role may set. The smallest is 1.
    pub(crate) fn value_max(self) -> u64 {
        if self == Self::QueuePercent { 100 } else { 1 << 40 }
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
