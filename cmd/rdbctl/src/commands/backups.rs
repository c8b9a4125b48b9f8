//! `rdbctl backups`: shows the backups that a cluster takes by itself.

mod list;
mod status;

use clap::Subcommand;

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
}

pub(super) fn run(context: Context, command: &BackupsCommand) -> Result<Output, CommandError> {
    match command {
        BackupsCommand::Status(_) => block_on(status::run(&context.connect()?)),
        BackupsCommand::List(args) => block_on(list::run(&context, args)),
    }
}
