//! The commands of `rdbctl`.

pub mod auth;
pub mod backup;
pub mod bench;
pub mod config;
pub mod export;
pub mod health;
pub mod import;
pub mod inspect_key;
pub mod kv;
pub mod man;
pub mod snapshot;
pub mod status;
pub mod wait;
