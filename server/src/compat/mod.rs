//! Front ends that serve the APIs of other key-value stores.
//!
//! Each keeps its rows in a collection of its own. Auth, limits and retries work as in rdb's APIs.

pub(crate) mod dkv;
pub(crate) mod ravel;
