//! Token: a secret of 256 random bits, of which the cluster keeps the SHA-256.
//!
//! Nobody can guess so many bits, so a fast hash protects them as well as a slow one would.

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
    /// Names a token in lists and logs: the beginning of its hash.
    TokenId,
    8
);

/// What the cluster knows of a token. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Of the secret.
    pub hash: TokenHash,
    /// Its principal's name, which the tokens that replace it share.
    pub name: String,
    /// Its role.
    pub role: String,
    /// When it was made.
    pub created_ms: u64,
    /// From when on it is refused.
    pub expires_ms: Option<u64>,
    /// When it was last used, to within [`TOKEN_USE_EVERY`](crate::limits::TOKEN_USE_EVERY).
    pub last_used_ms: Option<u64>,
}

/// A token as lists show it: with its id in place of its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// What revokes it.
    pub id: TokenId,
    /// [`Token::name`].
    pub name: String,
    /// [`Token::role`].
    pub role: String,
    /// [`Token::created_ms`].
    pub created_ms: u64,
    /// [`Token::expires_ms`].
    pub expires_ms: Option<u64>,
    /// [`Token::last_used_ms`].
    pub last_used_ms: Option<u64>,
}

impl Token {
    /// What lists show of it.
    #[must_use]
    pub fn listed(&self) -> Listed {
        let Self { hash, name, role, created_ms, expires_ms, last_used_ms } = self.clone();
        Listed { id: hash.id(), name, role, created_ms, expires_ms, last_used_ms }
    }

    /// The secret of these random bits.
    #[must_use]
    pub fn secret(bits: [u8; 32]) -> String {
        format!("rdb_{}", hex::encode(bits))
    }

    /// Whether it is refused at this time.
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|end_ms| end_ms <= now_ms)
    }
}

impl TokenHash {
    /// The hash of a secret.
    #[must_use]
    pub fn of(secret: impl AsRef<[u8]>) -> Self {
        Self(Sha256::digest(secret).into())
    }

    /// The id of its token.
    #[must_use]
    pub fn id(&self) -> TokenId {
        TokenId(*self.0.first_chunk().expect("a hash is longer than an id"))
    }
}
