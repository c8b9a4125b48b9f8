//! Derives a user's token from a password, with Argon2id.

use argon2::{Algorithm, Argon2, Params, Version};

use super::{PasswordHash, Salt, Token, TokenHash};

/// The memory of one derivation. With [`PASSES`], this is the minimum that OWASP recommends. Both
/// are part of the stored format.
const MEMORY_KIB: u32 = 19 * 1024;
const PASSES: u32 = 2;

impl Salt {
    /// Derives a password's token. This is slow on purpose, so async code must not call it.
    pub fn derive_token(&self, password: &str) -> String {
        let params = Params::new(MEMORY_KIB, PASSES, 1, None).expect("the parameters are valid");
        let mut bits = [0; 32];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into(password.as_bytes(), &self.0, &mut bits)
            .expect("the lengths are valid");
        Token::secret(bits)
    }
}

impl PasswordHash {
    /// Hashes a password, which is as slow as [`Salt::derive_token`].
    pub fn new(password: &str, salt: Salt) -> Self {
        Self { salt, hash: TokenHash::of(salt.derive_token(password)) }
    }
}
