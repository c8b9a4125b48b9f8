//! The global flags: endpoints, credentials, timeout and output format.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::value::{duration, endpoint};

/// The first node of `rdb dev` with its default ports.
pub(crate) const ENDPOINT_DEFAULT: &str = "https://localhost:8443";

/// The flags that apply to every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalFlags {
    /// Comma-separated addresses of nodes or the proxy. One is enough; more allow failover. The
    /// default scheme is https.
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
    /// CA certificates to trust, in PEM [default: the CA of `rdb dev` for its nodes, otherwise the
    /// system's].
    #[arg(long, global = true, env = "RDBCTL_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Client certificate to authenticate with, in PEM.
    #[arg(
        id = "client_cert",
        long = "cert",
        global = true,
        env = "RDBCTL_CERT",
        value_name = "FILE",
        requires = "client_key"
    )]
    pub cert: Option<PathBuf>,
    /// Private key of --cert, in PEM.
    #[arg(
        id = "client_key",
        long = "key",
        global = true,
        env = "RDBCTL_KEY",
        value_name = "FILE",
        requires = "client_cert"
    )]
    pub key: Option<PathBuf>,
    /// File with the token to authenticate with [default: the token in RDBCTL_TOKEN].
    #[arg(long, global = true, env = "RDBCTL_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Do not verify the server's certificate. Anyone on the network path can then read and modify
    /// the traffic.
    #[arg(long, global = true)]
    pub insecure_skip_verify: bool,
    /// Timeout for one request, including its retries.
    #[arg(
        long,
        global = true,
        alias = "command-timeout",
        env = "RDBCTL_TIMEOUT",
        value_name = "TIME",
        value_parser = duration,
        default_value = "10s"
    )]
    pub timeout: Duration,
    /// Output format [default: plain for `get`, `del` and `increment`, ndjson for `auth audit`,
    /// otherwise table].
    #[arg(short, long, global = true, value_enum, short_alias = 'w', alias = "write-out")]
    pub output: Option<OutputFormat>,
    /// Print only results and errors, without notes or progress.
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub quiet: bool,
    /// Log each request, failure and retry to stderr.
    #[arg(short, long, global = true)]
    pub verbose: bool,
    /// Whether the CA, and the endpoints unless the user gave any, come from `rdb-dev/dev.json`.
    #[arg(skip)]
    pub is_dev: bool,
}

/// The format of the data on stdout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Aligned columns with a header; long values are truncated, but keys never are.
    Table,
    /// One line per row, with tab-separated fields.
    #[value(alias = "simple")]
    Plain,
    /// One JSON value.
    Json,
    /// One JSON object per line.
    Ndjson,
}

/// How much is written to stderr.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verbosity {
    /// Errors only.
    Quiet,
    /// Errors, notes and progress.
    Normal,
    /// Errors, notes, progress, and every attempt of every request.
    Verbose,
}

impl GlobalFlags {
    /// The verbosity that `--quiet` and `--verbose` select.
    pub fn verbosity(&self) -> Verbosity {
        match (self.quiet, self.verbose) {
            (true, _) => Verbosity::Quiet,
            (false, false) => Verbosity::Normal,
            (false, true) => Verbosity::Verbose,
        }
    }
}
