//! Bugs, crashes and delays that tests enable.
//!
//! * An [`InjectedBug`] breaks one invariant, to prove that the tests detect it. The affected
//!   code checks [`InjectedBug::is_active`]. Example: `RDB_INJECTED_BUG=ack-before-sync`.
//! * A [`CrashPoint`] aborts the process between two steps, to test recovery. The code there
//!   calls [`CrashPoint::reached`]. Example: `RDB_CRASH_AT=log-synced:3`.
//! * A [`preemption`] delays a task in the simulation, so that others overtake it.
//! * Tiny [`bounds`] let the simulation fill tables and queues.
//! * Without [`remedies`], the simulation shows whether they help.
//! * As the [`next_release`], this build plays the other side of an upgrade.
//!
//! All compile to nothing without the feature `armed` and debug assertions, so a release
//! build ignores the variables.

pub mod bounds;
mod crash_point;
mod injected_bug;
pub mod next_release;
pub mod preemption;
pub mod remedies;

pub use crash_point::CrashPoint;
pub use injected_bug::InjectedBug;

/// Whether failpoints can be enabled in this build.
const ARMED: bool = cfg!(all(feature = "armed", debug_assertions));
