//! The error type of all calls, which says whether a failed write may have taken effect.

use api::Applied;

use crate::row::Row;

/// The error code for a request above a rate limit of the caller's role.
pub(crate) const RATE_LIMITED: &str = "rate_limited";

/// Whether the error code means that a limit of the caller's role is reached.
pub(crate) fn is_throttling(code: &str) -> bool {
    matches!(code, RATE_LIMITED | "over_share")
}

/// Converts the error `not_found` into `None`.
pub(crate) fn absent<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Some("not_found") => Ok(None),
        result => result.map(Some),
    }
}

/// The reason why a call failed.
///
/// The client has already retried any temporary failure. The variant says whether a write may have
/// taken effect, and what to do next. A read never fails with [`Error::Unknown`].
///
/// Error codes are stable, so programs can match on them. Messages are meant for people and may
/// change. `docs/reference/errors.md` lists the codes that nodes send. The client adds
/// `unreachable` if it could not connect, `no_answer` if no response from a node arrived,
/// `http_error` if an error response has no readable body, and `lease_lost` if a lock's waiter lost
/// its lease.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The condition of a conditional write does not hold, and nothing changed.
    #[error("the condition does not hold")]
    Conflict {
        /// The current row, or `None` if there is no row with this key.
        ///
        /// After a request of a [`Kv`](crate::Kv), rely only on its version: the value may be
        /// absent, and a key that is not UTF-8 is escaped.
        present: Option<Row>,
    },
    /// The cluster rejected the request, and nothing changed.
    ///
    /// Repeating the call does not help until the cause is fixed. Typical causes are an invalid
    /// request, a missing permission, or a limit that an operator has to raise.
    #[error("rejected ({code}): {message}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The error code, such as `bad_request` or `forbidden`.
        code: String,
        /// A description of the problem and how to fix it.
        message: String,
    },
    /// No node could execute the request in time, and nothing changed.
    ///
    /// It is safe to repeat the call later.
    #[error("not applied ({code}): {message}")]
    NotApplied {
        /// The error code of the last failure, such as `no_leader` or `unreachable`.
        code: String,
        /// A description of the last failure.
        message: String,
    },
    /// The write may have taken effect, or may still take effect later.
    ///
    /// Repeating the call may apply the write twice, unless both calls use the same
    /// [idempotency key](crate::Client::with_idempotency_key). Without one, read the row and decide
    /// from its value or version.
    #[error("outcome unknown ({code}): {message}")]
    Unknown {
        /// The error code of the last failure, such as `outcome_unknown` or `no_answer`.
        code: String,
        /// A description of the last failure.
        message: String,
    },
    /// The client could not parse the response. A write may have taken effect.
    ///
    /// Check that the endpoint is an rdb node, and that no proxy alters its responses.
    #[error("invalid response: {message}")]
    Garbled {
        /// A description of what is wrong with the response.
        message: String,
    },
}

impl Error {
    /// Returns the error code, or `None` for [`Error::Conflict`] and [`Error::Garbled`].
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Rejected { code, .. }
            | Self::NotApplied { code, .. }
            | Self::Unknown { code, .. } => Some(code),
            Self::Conflict { .. } | Self::Garbled { .. } => None,
        }
    }

    /// Returns whether the call was not applied because the caller's role reached its rate limit
    /// or its share of a queue. The same call succeeds if the caller slows down.
    #[must_use]
    pub fn is_throttled(&self) -> bool {
        matches!(self, Self::NotApplied { code, .. } if is_throttling(code))
    }

    /// Returns whether a write that failed with this error may have taken effect.
    ///
    /// The result is [`Applied::Unknown`] for [`Error::Unknown`] and [`Error::Garbled`], and
    /// [`Applied::No`] for all other errors.
    #[must_use]
    pub fn applied(&self) -> Applied {
        match self {
            Self::Conflict { .. } | Self::Rejected { .. } | Self::NotApplied { .. } => Applied::No,
            Self::Unknown { .. } | Self::Garbled { .. } => Applied::Unknown,
        }
    }
}
