//! The process that holds replicas: starts and stops them, finds its cluster, and repairs them.
//!
//! `raft` runs each replica, and `fitness` decides whether it is fit. What the cluster should look
//! like is decided above this crate, in `control`.
//!
//! Each module imports only those before it:
//!
//! 1. [`shared`] is the state that all tasks of the process share.
//! 2. [`membership`] bootstraps or joins a cluster, and exchanges hellos with its nodes.
//! 3. [`repair`] replaces damaged and diverged data.
//! 4. `progress` samples the node for `fitness`, and starts the actions that it decides.
//! 5. [`supervisor`] starts and stops all of these.

pub mod membership;
mod progress;
pub mod repair;
pub mod shared;
pub mod supervisor;

pub use shared::claim::{Claim, StartError};
pub use shared::options::{Fatal, Options, World};
pub use shared::{Node, Router};
