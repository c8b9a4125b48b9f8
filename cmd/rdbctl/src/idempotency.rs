//! The `--idempotency-key` flag, and a client for a write that the user can safely repeat.

use api::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use clap::Args;
use client::kv::{Put, Stored};
use client::{Client, Error};

use crate::error::{CommandError, RequestKind, usage};

/// The flag that makes a write safe to repeat.
#[derive(Clone, Debug, Args)]
pub(crate) struct IdempotencyFlags {
    /// Identify the write, so that it is applied only once if it is repeated within ten minutes.
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    idempotency_key: Option<String>,
}

impl IdempotencyFlags {
    /// Sends a put like a [`Writer`], or without an idempotency key if its condition allows none.
    pub(crate) async fn send(&self, put: Put) -> Result<Stored, CommandError> {
        if put.accepts_idempotency_key() {
            let key = self.key_or_random();
            let kind = RequestKind::Write(&key);
            let stored = put.idempotency_key(&key).await;
            return stored.map_err(|error| CommandError::from_client(&error, kind));
        }
        if self.idempotency_key.is_some() {
            let message = "--expect cannot be used with --idempotency-key if the row's key or a \
                           value is empty or not UTF-8";
            let hint = "read the row's version with `rdbctl get -o json`, and use --if-version";
            return Err(usage(message.to_owned(), hint));
        }
        put.await.map_err(|error| CommandError::from_client(&error, RequestKind::UnkeyedPut))
    }

    fn key_or_random(&self) -> String {
        self.idempotency_key.clone().unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()))
    }
}

/// A client for one write. Its idempotency key is chosen up front, so that the user can retry with
/// that key if the outcome is unknown.
pub(crate) struct Writer {
    pub(crate) client: Client,
    key: String,
}

impl Writer {
    pub(crate) fn new(client: &Client, idempotency: &IdempotencyFlags) -> Self {
        let key = idempotency.key_or_random();
        Self { client: client.with_idempotency_key(&key), key }
    }

    /// Converts the error of a write, so that its hint names the key.
    pub(crate) fn check<T>(&self, done: Result<T, Error>) -> Result<T, CommandError> {
        done.map_err(|error| CommandError::from_client(&error, RequestKind::Write(&self.key)))
    }
}

fn idempotency_key(text: &str) -> Result<String, String> {
    let fits = (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&text.len());
    if fits && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }
    Err(format!("expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} visible ASCII characters"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_keys_fit_a_header() {
        assert!(idempotency_key("order-1").is_ok());
        for wrong in ["", "a b", "a\n", "\u{e4}", &"x".repeat(256)] {
            assert!(idempotency_key(wrong).is_err(), "{wrong:?}");
        }
    }
}
