//! Config: what did the operator decide?
//!
//! Flags, environment, file and defaults are merged once, checked once, and
//! become the one [`Config`] that the program uses; nothing asks the
//! environment again.
//!
//! * [`setting`] is the table of everything that may be set.
//! * [`merge`] picks the value of each setting and remembers its source.
//! * [`check`] turns those values into a [`Config`], or into [`Problems`].
//! * [`seeds`] reads the one setting that may change while the node runs.
//! * [`example`] writes the commented file from the same table.

pub mod check;
pub mod example;
pub mod flags;
#[cfg(test)]
mod hostile;
pub mod merge;
pub mod seeds;
pub mod setting;
mod suggestion;
pub mod value;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use certificates::Files;

pub use crate::config::flags::Flags;
pub use crate::config::merge::{Merged, Sources};

/// The validated settings of a node, in the types that its parts take. Paths are absolute.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name, data directory, seeds, timers and storage.
    pub node: raft::Options,
    /// The limits for clients.
    pub server: server::Options,
    /// Whether the process stays alive, without serving, after a fault that needs an operator.
    pub stay_down: bool,
    /// The listener for clients.
    pub https: Https,
    /// The listener for the other nodes.
    pub peer: Peer,
    /// Threads that serve requests.
    pub workers: usize,
    /// What is logged, and how.
    pub log: Log,
}

/// The listener for clients.
#[derive(Clone, Debug)]
pub struct Https {
    /// Where it listens.
    pub listen: SocketAddr,
    /// Where else.
    pub also_listen: Option<SocketAddr>,
    /// Certificate, key, and the authority of the proxy's certificate; `None` serves without TLS.
    pub tls: Option<Files>,
}

/// The listener for the other nodes.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Where it listens.
    pub listen: SocketAddr,
    /// Where the seeds come from.
    pub seeds: seeds::SeedSources,
    /// Certificate, key and authority, for both ends of a connection.
    pub tls: Files,
}

/// What is logged, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// How a line looks.
    pub format: LogFormat,
    /// Directives of `tracing-subscriber`'s filter.
    pub level: String,
}

/// How a log line looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// For machines: one JSON object per line.
    Json,
}

/// A message for each thing that is wrong, so that the operator can correct all in one go.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct Problems(pub Vec<String>);

/// Merges the flags with the file and the environment. Also returns warnings about variables
/// that look misspelled.
pub fn merged(flags: Flags) -> Result<(Merged, Vec<String>), Problems> {
    let environment: BTreeMap<String, String> =
        std::env::vars().filter(|(name, _)| name.starts_with("RDB_")).collect();
    let path = flags.file.or_else(|| environment.get(flags::FILE_VARIABLE).map(PathBuf::from));
    let file = path.map(read).transpose()?;
    let warnings = environment
        .keys()
        .filter(|name| *name != flags::FILE_VARIABLE)
        .filter(|name| !setting::ALL.iter().any(|setting| setting.variable() == **name))
        .filter_map(|name| {
            let near = suggestion::near_variable(name)?;
            Some(format!("environment variable {name} means nothing; did you mean {near}?"))
        })
        .collect();
    let merged = Merged::from_sources(&Sources { flags: flags.given, environment, file })?;
    Ok((merged, warnings))
}

fn read(path: PathBuf) -> Result<(PathBuf, String), Problems> {
    let absolute = std::path::absolute(&path);
    match absolute.and_then(|absolute| Ok((fs::read_to_string(&absolute)?, absolute))) {
        Ok((text, absolute)) => Ok((absolute, text)),
        Err(error) => Err(Problems(vec![format!("cannot read {}: {error}", path.display())])),
    }
}
