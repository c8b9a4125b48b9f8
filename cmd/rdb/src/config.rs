//! Loads and validates the configuration of a node.
//!
//! Flags, environment variables, the configuration file and defaults are merged and validated
//! once, at startup. The rest of the program uses the resulting [`Config`], and never reads the
//! environment.
//!
//! * [`setting`] is the table of all settings.
//! * [`merge`] picks the value of each setting and records where it came from.
//! * [`check`] turns those values into a [`Config`], or into [`Problems`].
//! * [`backup`] turns the settings of scheduled backups into a schedule.
//! * [`etcd`] parses the list of etcd listeners, and `from_etcd` recognizes etcd's own flags.
//! * [`seeds`] reads the seeds, the only setting that can change while the node runs.
//! * `unit` reads the variables that systemd gives the node.
//! * [`example`] generates a commented configuration file from the table.

pub mod backup;
pub mod check;
pub mod etcd;
pub mod example;
pub mod flags;
pub(crate) mod from_etcd;
#[cfg(test)]
mod fuzz;
pub mod merge;
#[cfg(test)]
mod reference;
pub mod seeds;
pub mod setting;
mod suggestion;
mod syntax;
mod unit;
pub mod value;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use certificates::Files;

pub use crate::config::flags::Flags;
pub use crate::config::merge::{Merged, Sources};

/// The validated settings of a node, in the types that its components take. Paths are absolute.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name, data directory, seeds, timers and storage.
    pub node: node::Options,
    /// The options of the client API, such as request limits.
    pub server: server::Options,
    /// Whether the process stays alive, without serving, after a fault that needs an operator.
    pub stay_down: bool,
    /// The listener for clients.
    pub https: Https,
    /// The listeners for etcd's clients.
    pub etcd: etcd::Etcd,
    /// The listener for the other nodes.
    pub peer: Peer,
    /// The scheduled backups, if the node takes any.
    pub backup: Option<backup::Backup>,
    /// How `rdb restore` reaches S3, even if the node takes no backups.
    pub s3: archive::S3Options,
    /// The number of threads that serve requests.
    pub workers: usize,
    /// The log format and level.
    pub log: Log,
    /// The values that all this was built from.
    pub settings: Merged,
}

/// The listener for clients.
#[derive(Clone, Debug)]
pub struct Https {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// An optional second address that serves the same routes.
    pub also_listen: Option<SocketAddr>,
    /// The certificate, its key, and the CA of client certificates. `None` disables TLS.
    pub tls: Option<Files>,
    /// The role of the unregistered certificates of the client-only CAs.
    pub client_only_role: Option<String>,
}

/// The listener for the other nodes.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// Where the seeds come from.
    pub seeds: seeds::SeedSources,
    /// The certificate, key and CA, used for both incoming and outgoing connections.
    pub tls: Files,
    /// Whether nodes may share a certificate.
    pub shared_cert: bool,
}

/// The logging settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The format of log lines.
    pub format: LogFormat,
    /// Filter directives, in the syntax of `tracing-subscriber`.
    pub level: String,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// One message per configuration error, so that the operator can fix them all at once.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct Problems(pub Vec<String>);

/// Merges the flags with the file and the environment. Also returns warnings about variables
/// that look misspelled, and about paths.
pub fn merged(flags: Flags) -> Result<(Merged, Vec<String>), Problems> {
    let mut environment = own_variables()?;
    let path = flags.file.or_else(|| environment.get(flags::FILE_VARIABLE).map(PathBuf::from));
    let file = path.map(read).transpose()?;
    if let Some((path, _)) = file.as_ref().filter(|_| flags.as_service) {
        let of_unit = unit::variables(Path::new("/"), path);
        environment = of_unit.into_iter().chain(environment).collect();
    }
    let mut warnings: Vec<_> = environment
        .keys()
        .filter(|name| *name != flags::FILE_VARIABLE)
        .filter(|name| !setting::ALL.iter().any(|setting| setting.variable() == **name))
        .filter_map(|name| {
            let near = suggestion::near_variable(name)?;
            Some(format!("unknown environment variable {name}; did you mean {near}?"))
        })
        .collect();
    let of_etcd = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let of_etcd: Vec<_> = of_etcd.filter(|name| from_etcd::is_variable(name)).collect();
    if !of_etcd.is_empty() {
        warnings.push(format!("rdb ignores {}; {}", of_etcd.join(", "), from_etcd::SEE_GUIDE));
    }

    let merged = Merged::from_sources(&Sources { flags: flags.given, environment, file })?;
    warnings.extend(merged.path_warnings());
    Ok((merged, warnings))
}

/// Returns the `RDB_*` variables. Those of other programs may hold any bytes.
fn own_variables() -> Result<BTreeMap<String, String>, Problems> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let read = |name: String| match std::env::var(&name) {
        Ok(value) => Ok((name, value)),
        Err(_) => Err(Problems(vec![format!("{name} is not valid UTF-8")])),
    };
    names.filter(|name| name.starts_with("RDB_")).map(read).collect()
}

fn read(path: PathBuf) -> Result<(PathBuf, String), Problems> {
    let absolute = std::path::absolute(&path);
    match absolute.and_then(|absolute| Ok((text::read(&absolute)?, absolute))) {
        Ok((text, absolute)) => Ok((absolute, text)),
        Err(error) => Err(Problems(vec![format!("cannot read {}: {error}", path.display())])),
    }
}
