//! Planted: defects and deaths for tests, asleep until a process is told of one.
//!
//! * A [`InjectedBug`] is a bug that our tests must notice. Where the rule that it breaks is
//!   kept, the code asks [`InjectedBug::is_active`].
//! * A [`CrashPoint`] is a moment at which a process may die. The code there calls
//!   [`CrashPoint::reached`].
//!
//! Both are nothing at all unless the build is armed, which no release build can be:
//! a node that users run cannot be told to break its word.
//!
//! This crate decides nothing; it reads two variables of the environment.

mod crash_point;
mod injected_bug;

pub use crash_point::CrashPoint;
pub use injected_bug::InjectedBug;

/// Whether what is planted can be woken: in builds of tests, and never without debug
/// assertions.
const ARMED: bool = cfg!(all(feature = "armed", debug_assertions));
