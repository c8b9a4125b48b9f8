//! Users, who log in with a password of their choice.
//!
//! A login derives a bearer token from the password and a random salt, with Argon2id. The cluster
//! stores the salt and the token's SHA-256. So every node accepts the token without a session or a
//! signing key, a new password ends it, and the stored data reveals neither of them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::TokenHash;
use crate::id::byte_id;

byte_id!(
    /// Random bytes that are chosen whenever a password is set.
    Salt,
    16
);

/// What the cluster stores of a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PasswordHash {
    /// The salt, which must be random.
    #[cfg_attr(
        feature = "schema",
        schemars(with = "String", regex(pattern = "^[0-9a-fA-F]{32}$"))
    )]
    pub salt: Salt,
    /// The hash of the token that the password and the salt yield.
    pub hash: TokenHash,
}

/// A user as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StoredUser"))]
#[non_exhaustive]
pub struct User {
    /// The user's name.
    pub name: String,
    /// The name of the user's role.
    pub role: String,
    /// The hash of the password.
    pub password: PasswordHash,
    /// When the password was set, in milliseconds since 1970.
    pub password_set_ms: u64,
}

/// A user as lists show it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "User"))]
#[non_exhaustive]
pub struct ListedUser {
    /// The user's name.
    pub name: String,
    /// The name of the user's role.
    pub role: String,
    /// When the password was set, in milliseconds since 1970.
    pub password_set_ms: u64,
}

/// The fields to set on a user. A new user needs both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UserChange {
    /// The name of the user's role.
    pub role: Option<String>,
    /// The hash of the new password.
    pub password: Option<PasswordHash>,
}

/// All users, indexed by name and by token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<String, Arc<User>>,
    by_token: BTreeMap<TokenHash, Arc<User>>,
}

impl User {
    /// Returns the user as lists show it.
    pub fn listed(&self) -> ListedUser {
        let Self { name, role, password_set_ms, .. } = self.clone();
        ListedUser { name, role, password_set_ms }
    }
}

impl Users {
    /// Returns the user with this name.
    pub fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    /// Returns the user whose token has this hash.
    pub fn with_token(&self, hash: &TokenHash) -> Option<&User> {
        self.by_token.get(hash).map(Arc::as_ref)
    }

    /// Returns the users, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &User> {
        self.by_name.values().map(Arc::as_ref)
    }

    /// Adds or replaces a user. No other user may have the same token.
    pub fn insert(&mut self, user: User) {
        self.remove(&user.name);
        let user = Arc::new(user);
        self.by_token.insert(user.password.hash, Arc::clone(&user));
        self.by_name.insert(user.name.clone(), user);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Arc<User>> {
        let user = self.by_name.remove(name)?;
        self.by_token.remove(&user.password.hash)
    }
}
