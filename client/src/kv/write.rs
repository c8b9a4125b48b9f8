//! The requests that change one row, and their results.

use std::marker::PhantomData;
use std::time::Duration;

use api::row::LeaseId;
use bytes::Bytes;
use futures::future::BoxFuture;

use super::mutation::{Condition, Mutation};
use super::owned;
use crate::error::Error;

/// The request of [`Kv::put`](super::Kv::put).
///
/// A put has at most one condition, and either a TTL or a lease: the last one set applies. If the
/// condition does not hold, the put fails with [`Error::Conflict`], which has the row's version.
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited"]
pub struct Put(pub(super) Mutation);

/// The request of [`Kv::delete`](super::Kv::delete).
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited"]
pub struct Delete(pub(super) Mutation);

/// A request that computes a row's new value, of type `T`, from its old one.
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited"]
pub struct Update<T>(Mutation, PhantomData<T>);

/// The request of [`Kv::append`](super::Kv::append).
pub type Append = Update<Bytes>;

/// The request of [`Kv::increment`](super::Kv::increment).
pub type Increment = Update<i64>;

/// The result of a [`Put`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// The row's version after the write.
    pub version: u64,
    /// Whether this is the result of an earlier attempt, which had already applied the write.
    pub replay: bool,
}

/// The result of a [`Delete`] that found its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deleted {
    /// The version that the row had.
    pub version: u64,
    /// Whether this is the result of an earlier attempt, which had already deleted the row.
    pub replay: bool,
}

/// The result of an [`Update`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated<T> {
    /// The row's whole new value. It is `None` if the caller may not read the row, or if this is a
    /// replay and the value is longer than 1 KiB.
    pub value: Option<T>,
    /// The row's version after the write.
    pub version: u64,
    /// Whether this is the result of an earlier attempt, which had already applied the write.
    pub replay: bool,
}

impl Put {
    /// Deletes the row after `ttl`.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Deletes the row when `lease` ends. The lease must belong to the row's collection.
    pub fn lease(self, lease: LeaseId) -> Self {
        Self(self.0.lease(lease))
    }

    /// Writes only if the row does not exist.
    pub fn if_absent(self) -> Self {
        self.if_version(0)
    }

    /// Writes only if the row has this version. Version 0 means that the row does not exist.
    pub fn if_version(self, version: u64) -> Self {
        Self(self.0.when(Condition::Version(version)))
    }

    /// Writes only if the row has exactly this value. Prefer [`Self::if_version`] if you have read
    /// the row.
    ///
    /// A node compares text itself. If the key or one of the values is empty or not UTF-8, the
    /// client reads the row, and writes on the condition of its version. Any write in between is
    /// then a conflict. Such a put cannot be recognized when it is repeated, so it fails with the
    /// code `bad_request` if it has an idempotency key. After [`Error::Unknown`], read the row.
    pub fn if_value(self, expected: impl AsRef<[u8]>) -> Self {
        Self(self.0.when(Condition::Value(owned(expected))))
    }

    /// Returns whether this put may have an idempotency key. [`Self::if_value`] has the exception.
    #[must_use]
    pub fn accepts_idempotency_key(&self) -> bool {
        !self.0.compares_in_client()
    }

    /// Sets the [idempotency key](crate::Client::with_idempotency_key), so that the request is safe
    /// to repeat.
    pub fn idempotency_key(self, key: &str) -> Self {
        Self(self.0.idempotency_key(key))
    }
}

impl IntoFuture for Put {
    type Output = Result<Stored, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Updated { version, replay, .. } = self.0.send().await?;
            Ok(Stored { version, replay })
        })
    }
}

impl Delete {
    /// Deletes only if the row has this version, and otherwise fails with [`Error::Conflict`].
    pub fn if_version(self, version: u64) -> Self {
        Self(self.0.when(Condition::Version(version)))
    }

    /// Sets the [idempotency key](crate::Client::with_idempotency_key), so that the request is safe
    /// to repeat.
    pub fn idempotency_key(self, key: &str) -> Self {
        Self(self.0.idempotency_key(key))
    }
}

impl IntoFuture for Delete {
    type Output = Result<Option<Deleted>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Updated { version, replay, .. } = self.0.send().await?;
            Ok((version > 0).then_some(Deleted { version, replay }))
        })
    }
}

impl<T> Update<T> {
    pub(super) fn new(mutation: Mutation) -> Self {
        Self(mutation, PhantomData)
    }

    /// Deletes the row after `ttl`, if this request creates it. An existing row keeps its lifetime.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self::new(self.0.ttl(ttl))
    }

    /// Deletes the row when `lease` ends, if this request creates it.
    pub fn lease(self, lease: LeaseId) -> Self {
        Self::new(self.0.lease(lease))
    }

    /// Sets the [idempotency key](crate::Client::with_idempotency_key), so that the request is safe
    /// to repeat.
    pub fn idempotency_key(self, key: &str) -> Self {
        Self::new(self.0.idempotency_key(key))
    }
}

impl IntoFuture for Append {
    type Output = Result<Updated<Bytes>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.0.send())
    }
}

impl IntoFuture for Increment {
    type Output = Result<Updated<i64>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Updated { value, version, replay } = self.0.send().await?;
            Ok(Updated { value: value.as_deref().map(parse_sum).transpose()?, version, replay })
        })
    }
}

fn parse_sum(value: &[u8]) -> Result<i64, Error> {
    let sum = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
    sum.ok_or_else(|| Error::Garbled { message: "the sum is not an integer".to_owned() })
}
