//! The gRPC framing that is not left to tonic. `docs/adr/0043-axum-and-tonic.md` has the reasons.
//!
//! * [`intake`] collects each message of a request within limits on its size, time and memory.
//! * [`txn`] counts the parts of a transaction before it is decoded.
//! * [`response`] sends messages that are already encoded, without a buffer of its own.
//! * [`segments`] encodes messages that share their values.

pub(crate) mod intake;
pub(crate) mod response;
pub(crate) mod segments;
pub(crate) mod txn;
