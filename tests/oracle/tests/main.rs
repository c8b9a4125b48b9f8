//! Tests that the checkers find real anomalies and report no false ones.

mod anomalies;
mod atomic;
#[cfg(test)]
mod coordination;
mod exhaustive;
mod format;
mod random;
mod script;
mod speed;
mod whole;
