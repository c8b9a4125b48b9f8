//! Protects a stored value with a checksum, called a seal.
//!
//! A sealed value is `body | xxh3_64(key, 0, body):8`. The seal covers the key, so that a value
//! that ends up under another key fails the check.

use xxhash_rust::xxh3::Xxh3Default;

const SEAL_BYTES: usize = 8;

/// Appends the seal to `body`, and returns the value to store under `key`.
pub(crate) fn seal(key: &[u8], mut body: Vec<u8>) -> Vec<u8> {
    let sum = sum(key, &body);
    body.extend_from_slice(&sum);
    body
}

/// Returns the body of a stored value, or `None` if its seal is invalid.
pub(crate) fn open<'v>(key: &[u8], value: &'v [u8]) -> Option<&'v [u8]> {
    let (body, seal) = value.split_at_checked(value.len().checked_sub(SEAL_BYTES)?)?;
    (seal == sum(key, body)).then_some(body)
}

fn sum(key: &[u8], body: &[u8]) -> [u8; SEAL_BYTES] {
    let mut hasher = Xxh3Default::new();
    hasher.update(key);
    hasher.update(&[0]);
    hasher.update(body);
    hasher.digest().to_be_bytes()
}
