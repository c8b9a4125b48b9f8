//! A mutation fuzzer for decoders.
//!
//! A [`Target`] is one decoder with some valid inputs, called seeds. The fuzzer feeds it the seeds,
//! every single-fault corruption of them, and then randomly edited seeds ([`edit`]) until the
//! budget runs out. The target's check reports how each input was [`Taken`], and panics if one of
//! these properties is violated:
//!
//! * The decoder does not panic.
//! * Decoding stays within the target's memory limit ([`Input::decode`]).
//! * An error has a short, non-empty message ([`Taken::refused`]).
//! * An accepted input survives a round trip.
//! * A checksummed record is rejected if any bit is flipped or it is truncated ([`damage`]).
//!
//! Most decoders are private, so targets live next to them, as tests named `fuzz_*`.
//!
//! # Limits
//!
//! A plain `cargo test` tries [`INPUTS_PLAIN`](target::INPUTS_PLAIN) random
//! inputs per target, the same each time; `cargo xtask fuzz` tries fresh ones.
//!
//! # Not here
//!
//! The fuzzer is not coverage-guided.

#![allow(clippy::print_stderr, reason = "long runs print their stats next to the test result")]

pub mod budget;
pub mod damage;
pub mod edit;
pub mod target;

pub use damage::every_damage;
pub use target::{Input, Taken, Target};
