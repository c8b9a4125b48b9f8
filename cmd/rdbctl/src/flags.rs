//! The global flags: endpoints, credentials, timeout and output format.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::value::{duration, endpoint};

/// The first node of `rdb dev` with its default ports.
pub(crate) const ENDPOINT_DEFAULT: &str = "https://localhost:8443";

/// The flags of every verb.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Options of every verb")]
pub struct GlobalFlags {
    /// Nodes, or the proxy, to ask; any one will do, more survive a loss. https if nothing is said.
    #[arg(
        short,
        long,
        global = true,
        env = "RDBCTL_ENDPOINTS",
        value_name = "ADDRESSES",
        value_delimiter = ',',
        value_parser = endpoint,
        default_value = ENDPOINT_DEFAULT
    )]
    pub endpoints: Vec<String>,
    /// The certificates to trust, as PEM [default: rdb-dev's for its nodes, else the system's].
    #[arg(long, global = true, env = "RDBCTL_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// The certificate to introduce oneself with, as PEM.
    #[arg(
        id = "client_cert",
        long = "cert",
        global = true,
        env = "RDBCTL_CERT",
        value_name = "FILE",
        requires = "client_key"
    )]
    pub cert: Option<PathBuf>,
    /// The private key of --cert, as PEM.
    #[arg(
        id = "client_key",
        long = "key",
        global = true,
        env = "RDBCTL_KEY",
        value_name = "FILE",
        requires = "client_cert"
    )]
    pub key: Option<PathBuf>,
    /// A file with the token to show [default: the token in RDBCTL_TOKEN].
    #[arg(long, global = true, env = "RDBCTL_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Trust whoever answers; anybody on the way can read and change everything.
    #[arg(long, global = true)]
    pub insecure_skip_verify: bool,
    /// How long a call may take, with all its retries.
    #[arg(
        long,
        global = true,
        env = "RDBCTL_TIMEOUT",
        value_name = "TIME",
        value_parser = duration,
        default_value = "10s"
    )]
    pub timeout: Duration,
    /// How to answer [default: plain for `get` and `del`, table for the rest].
    #[arg(short, long, global = true, value_enum)]
    pub output: Option<OutputFormat>,
    /// Say only what was asked for and what failed: no notes, no progress.
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub quiet: bool,
    /// Say on stderr which endpoints are asked, what fails there and what is tried again.
    #[arg(short, long, global = true)]
    pub verbose: bool,
    /// Whether the authority, and endpoints that were not given, come from `rdb-dev/dev.json`.
    #[arg(skip)]
    pub is_dev: bool,
}

/// How to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// For people: aligned, with a heading; long cells are cut.
    Table,
    /// For pipes: a line per row, its fields separated by tabs.
    Plain,
    /// For programs: one JSON value.
    Json,
    /// For programs that read line by line: a JSON object per line.
    Ndjson,
}

/// How much is written to stderr.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verbosity {
    /// Nothing but failures.
    Quiet,
    /// Notes and progress.
    Normal,
    /// Also every step of every call.
    Verbose,
}

impl GlobalFlags {
    /// The level that `--quiet` and `--verbose` select.
    #[must_use]
    pub fn verbosity(&self) -> Verbosity {
        match (self.quiet, self.verbose) {
            (true, _) => Verbosity::Quiet,
            (false, false) => Verbosity::Normal,
            (false, true) => Verbosity::Verbose,
        }
    }
}
