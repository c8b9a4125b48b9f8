//! The machine that a node runs on: its [`clock`] and its [`storage`]. The simulation replaces
//! both.

pub mod clock;
pub mod storage;
