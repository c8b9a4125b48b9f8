//! The client library: every action of `/command` as an async call.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let ca = std::fs::read("ca.crt")?;
//! let client = client::Client::builder()
//!     .endpoints(["https://localhost:8443", "https://localhost:8444"])
//!     .ca_pem(&ca)
//!     .build()?;
//! client.put("users", "alice", "1").await?;
//! let row = client.get("users", "alice").await?;
//! assert_eq!(row.and_then(|row| row.value).as_deref(), Some("1"));
//! # Ok(())
//! # }
//! ```
//!
//! A call is retried through other nodes until it has an answer or its time is
//! over. [`Error`] says whether a failed write took effect.
//!
//! [`stream::Stream`] suits thousands of calls a second: one connection carries them all, with
//! keys and values of any bytes.
//! [`cluster`] changes nodes and groups, and [`auth`] the rights. [`bulk`] reads everything out.
//!
//! # Invariants
//!
//! * E1: all attempts of one call carry the same `Idempotency-Key`, or sequence
//!   number, made before the first, so that a call takes effect at most once.
//! * E2: a call that failed after an attempt without an answer is never
//!   reported as not applied.
//!
//! # Not here
//!
//! Any need to know where rows are: every node answers for all keys. That a client asks
//! the row's leader once it knows it ([`leaders`]) saves a hop and decides nothing.

mod answer;
mod attempt;
pub mod auth;
mod builder;
pub mod bulk;
mod calls;
pub mod cluster;
mod error;
mod execute;
pub mod health;
#[cfg(test)]
mod hostile;
pub mod leaders;
mod limits;
mod locate;
mod manage;
mod request;
pub mod retry;
pub mod snapshots;
pub mod status;
pub mod stream;
mod trace;

pub use answer::{Page, Row, Written};
pub use builder::{BuildError, Builder};
pub use calls::{Client, Expected, Range};
pub use error::Error;
pub use limits::Limits;
pub use locate::{Held, Located};
pub use trace::Step;
