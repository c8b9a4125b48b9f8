//! The context of a command: the global flags, and the connection that they describe.

use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use client::{Client, Error};
use tokio::time::timeout;

use crate::connect::connect;
use crate::dev;
use crate::error::CommandError;
use crate::flags::{GlobalFlags, OutputFormat, Verbosity};

/// The time between two polls while a command waits. It is a fraction of an election's duration.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a command waits for details that it can do without. They may need groups that the
/// command itself does not.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The global part of the command line. A command that needs no cluster never connects.
pub(crate) struct Context {
    pub(crate) global: GlobalFlags,
    /// Records whether each flag came from the command line, the environment or its default.
    pub(crate) matches: ArgMatches,
}

/// A client for the cluster, and the flags that shape the output.
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// The value of `--output`, if it was given.
    pub(crate) requested_format: Option<OutputFormat>,
    pub(crate) verbosity: Verbosity,
    /// Whether the cluster is that of `rdb dev` in the working directory.
    pub(crate) is_dev: bool,
}

impl Context {
    /// The requested output format, or a table.
    pub(crate) fn format(&self) -> OutputFormat {
        self.global.output.unwrap_or(OutputFormat::Table)
    }

    /// Completes the flags from the cluster of `rdb dev`, if there is one. This may print a note.
    pub(crate) fn discover(mut self) -> Self {
        let given = self.matches.value_source("endpoints") != Some(ValueSource::DefaultValue);
        dev::discover(&mut self.global, given);
        self
    }

    /// Builds the client after [`Self::discover`]. It sends no request.
    pub(crate) fn connect(self) -> Result<Connection, CommandError> {
        Connection::new(&self.discover().global)
    }
}

impl Connection {
    /// Builds the client from flags that [`Context::discover`] has completed.
    pub(crate) fn new(global: &GlobalFlags) -> Result<Self, CommandError> {
        Ok(Self {
            client: connect(global)?,
            requested_format: global.output,
            verbosity: global.verbosity(),
            is_dev: global.is_dev,
        })
    }

    /// The requested output format, or a table.
    pub(crate) fn format(&self) -> OutputFormat {
        self.format_or(OutputFormat::Table)
    }

    /// Sends a request that only serves a note. Returns `None` if it fails, or with `--quiet`.
    pub(crate) async fn look_up<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Option<T> {
        if self.verbosity == Verbosity::Quiet {
            return None;
        }
        timeout(LOOKUP_TIMEOUT, request).await.ok()?.ok()
    }

    /// The requested output format, or `default`.
    pub(crate) fn format_or(&self, default: OutputFormat) -> OutputFormat {
        self.requested_format.unwrap_or(default)
    }
}
