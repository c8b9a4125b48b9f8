//! `rdbctl backups`: shows and checks backups. `rdbctl backup` has the same subcommands.

mod list;
mod status;
pub(super) mod verify;

use clap::Subcommand;
use cli::backup::S3Args;

use crate::context::Context;
use crate::error::CommandError;
use crate::output::Output;
use crate::runtime::block_on;

/// Inspect scheduled backups and their destinations.
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  rdbctl backups status\n  rdbctl backups list s3://bucket/prod"
)]
pub(super) enum BackupsCommand {
    Status(status::StatusArgs),
    List(Box<list::ListArgs>),
    Verify(Box<verify::VerifyArgs>),
}

impl BackupsCommand {
    /// Adds the S3 flags that precede the subcommand.
    pub(super) fn with_s3(mut self, earlier: S3Args) -> Self {
        match &mut self {
            Self::Status(_) => {}
            Self::List(args) => args.s3 = args.s3.clone().or(earlier),
            Self::Verify(args) => args.flags.s3 = args.flags.s3.clone().or(earlier),
        }
        self
    }
}

pub(super) fn run(context: Context, command: &BackupsCommand) -> Result<Output, CommandError> {
    match command {
        BackupsCommand::Status(_) => block_on(status::run(&context.connect()?)),
        BackupsCommand::List(args) => block_on(list::run(&context, args)),
        BackupsCommand::Verify(args) => verify::run(&context, args),
    }
}
