//! Gives all test builds the same features, so that they share their dependencies.
//!
//! Cargo enables only the features that the selected packages need, so `cargo test -p wal` compiles
//! tokio and many other crates a second time. xtask also selects this package, which depends on the
//! whole workspace, but it never selects this program. Only the manifest has an effect.

fn main() {}
