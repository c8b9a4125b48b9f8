//! Failpoints: bugs and crashes that a test switches on through the environment.
//!
//! * An [`InjectedBug`] breaks one rule, to prove that the tests notice. The code that keeps
//!   the rule asks [`InjectedBug::is_active`]. Example: `RDB_INJECTED_BUG=ack-before-sync`.
//! * A [`CrashPoint`] aborts the process between two steps, to test recovery. The code there
//!   calls [`CrashPoint::reached`]. Example: `RDB_CRASH_AT=log-synced:3`.
//!
//! Both compile to nothing without the feature `armed` and debug assertions, so a release
//! build ignores the variables.

mod crash_point;
mod injected_bug;

pub use crash_point::CrashPoint;
pub use injected_bug::InjectedBug;

/// Whether failpoints can be switched on.
const ARMED: bool = cfg!(all(feature = "armed", debug_assertions));
