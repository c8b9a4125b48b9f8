//! The commands that read and write rows, whose keys and values are any bytes.
//!
//! To add one, add a variant to [`KvCommand`] with its arguments and its function. A write goes
//! through the module `idempotency`, so that the user can repeat it safely.

mod delete;
mod delete_prefix;
mod get;
mod output;
mod scan;
mod write;

use clap::{Args, Subcommand, ValueEnum};
use client::Client;

use crate::context::Context;
use crate::error::CommandError;
use crate::output::Output;
use crate::runtime::block_on;

/// The commands that read and write rows.
#[derive(Debug, Subcommand)]
pub(super) enum KvCommand {
    Put(write::PutArgs),
    Get(get::GetArgs),
    Del(delete::DelArgs),
    Append(write::AppendArgs),
    Increment(write::IncrementArgs),
    Cas(write::CasArgs),
    Scan(scan::ScanArgs),
    List(scan::ListArgs),
    Find(scan::FindArgs),
}

/// The flag that selects the consistency of a read.
#[derive(Clone, Copy, Debug, Args)]
struct ConsistencyFlags {
    /// Consistency of the read.
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable)]
    consistency: Consistency,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Consistency {
    /// See every write that was acknowledged before the read began.
    #[value(alias = "l")]
    Linearizable,
    /// Read the contacted node's state, which may be arbitrarily old.
    #[value(alias = "s")]
    Stale,
}

impl ConsistencyFlags {
    /// Returns a client that reads with this consistency.
    fn client(self, client: &Client) -> Client {
        match self.consistency {
            Consistency::Linearizable => client.clone(),
            Consistency::Stale => client.stale(),
        }
    }
}

pub(super) fn run(context: Context, command: KvCommand) -> Result<Output, CommandError> {
    match command {
        KvCommand::Put(args) => block_on(write::put(&context.connect()?, &args)),
        KvCommand::Get(args) => block_on(get::run(&context.connect()?, &args)),
        KvCommand::Del(args) => delete::run(context, &args),
        KvCommand::Append(args) => block_on(write::append(&context.connect()?, &args)),
        KvCommand::Increment(args) => block_on(write::increment(&context.connect()?, &args)),
        KvCommand::Cas(args) => block_on(write::cas(&context.connect()?, &args)),
        KvCommand::Scan(args) => block_on(scan::scan(&context.connect()?, &args)),
        KvCommand::List(args) => block_on(scan::list(&context.connect()?, &args)),
        KvCommand::Find(args) => block_on(scan::find(&context.connect()?, &args)),
    }
}
