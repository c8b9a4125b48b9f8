//! Bearer tokens. A token is a secret of 256 random bits, of which the cluster stores the SHA-256.
//!
//! So many bits cannot be guessed, so a fast hash protects them as well as a slow one would.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::id::byte_id;

byte_id!(
    /// The SHA-256 of a token's whole text.
    TokenHash,
    32
);
byte_id!(
    /// Identifies a token in lists and logs. It is the first 8 bytes of the token's hash.
    TokenId,
    8
);

const SECRET_PREFIX: &str = "rdb_";

/// A token as the cluster stores it. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StoredToken"))]
pub struct Token {
    /// The hash of the secret.
    pub hash: TokenHash,
    /// The principal's name. A token that replaces this one can have the same name.
    pub name: String,
    /// The name of the token's role.
    pub role: String,
    /// When the token was created.
    pub created_ms: u64,
    /// When the token expires, or `None` if it never does.
    pub expires_ms: Option<u64>,
    /// When the token was last used, to within a minute, or `None` if it never was.
    pub last_used_ms: Option<u64>,
}

/// A token as lists show it, with its id instead of its hash. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Token"))]
pub struct Listed {
    /// The id with which the token can be revoked.
    pub id: TokenId,
    /// The principal's name. A token that replaces this one can have the same name.
    pub name: String,
    /// The name of the token's role.
    pub role: String,
    /// When the token was created.
    pub created_ms: u64,
    /// When the token expires, or `None` if it never does.
    pub expires_ms: Option<u64>,
    /// When the token was last used, to within a minute, or `None` if it never was.
    pub last_used_ms: Option<u64>,
}

impl Token {
    /// Returns the token as lists show it.
    pub fn listed(&self) -> Listed {
        let Self { hash, name, role, created_ms, expires_ms, last_used_ms } = self.clone();
        Listed { id: hash.id(), name, role, created_ms, expires_ms, last_used_ms }
    }

    /// Formats random bits as a secret.
    pub fn secret(bits: [u8; 32]) -> String {
        format!("{SECRET_PREFIX}{}", hex::encode(bits))
    }

    /// Returns whether rdb has made this secret, rather than an intermediary.
    pub fn is_own_secret(secret: &[u8]) -> bool {
        secret.starts_with(SECRET_PREFIX.as_bytes())
    }

    /// Returns whether the token has expired at this time.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|end_ms| end_ms <= now_ms)
    }
}

impl TokenHash {
    /// Hashes a secret.
    pub fn of(secret: impl AsRef<[u8]>) -> Self {
        Self(Sha256::digest(secret).into())
    }

    /// Returns the id of the token with this hash.
    pub fn id(&self) -> TokenId {
        TokenId(*self.0.first_chunk().expect("a hash is longer than an id"))
    }
}
