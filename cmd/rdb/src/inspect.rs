//! `rdb inspect`: shows the contents of a data directory, and checks their integrity.
//!
//! It changes nothing, and works whether or not the node is running.
//!
//! * [`directory`] finds the identity file, the log and the groups' folders.
//! * [`log`] and [`state`] read them through the crates `wal` and `state`.
//! * [`topology`] shows nodes and replicas, from the identity file or the meta group.
//! * [`sharding`] shows shards and their moves.
//! * [`table`] collects the results, and prints them as tables or as JSON.
//!
//! Damaged data is listed as a problem. Any problem results in the exit code of a storage fault.

mod action;
pub mod directory;
pub mod entry;
pub mod log;
pub mod sharding;
pub mod state;
pub mod table;
pub mod topology;

use std::path::PathBuf;

use ::state::inspect::Depth;
use api::GroupId;
use clap::{Args, ValueEnum};

use crate::exit::Exit;
use crate::inspect::directory::Directory;
use crate::inspect::table::Findings;
use crate::output;

/// The arguments of `rdb inspect`.
#[derive(Clone, Debug, Args)]
pub struct InspectArgs {
    /// A node's data directory.
    pub dir: PathBuf,
    /// What to show.
    #[arg(value_enum, default_value_t = What::Summary)]
    pub what: What,
    /// Show only this group.
    #[arg(long, value_name = "GROUP", value_parser = group)]
    pub group: Option<GroupId>,
    /// Show log entries starting at this index.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    pub from: u64,
    /// Maximum number of log entries to show per group.
    #[arg(long, value_name = "NUMBER", default_value_t = 1_000)]
    pub limit: usize,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// What to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum What {
    /// The node's identity, the topology, and one line per group on this node.
    Summary,
    /// The log entries.
    Log,
    /// The Raft votes, including those in groups that this node has left.
    Votes,
    /// Applied index, members, tables, collections, and the meta group's topology and moves.
    State,
    /// The snapshot files.
    Snapshots,
    /// Read all data and verify every checksum.
    Verify,
}

/// The output format of a subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text.
    Table,
    /// One JSON object.
    Json,
}

/// Prints the requested information, and returns the exit code.
#[must_use]
pub fn run(args: &InspectArgs) -> Exit {
    let Some(directory) = Directory::find(&args.dir, args.group) else {
        let path = args.dir.display();
        output::error(format_args!(
            "{path} is not a data directory: it has no identity, log or state"
        ));
        return Exit::NotFound;
    };
    if let Some(group) = args.group.filter(|_| directory.groups().is_empty()) {
        output::warning(format_args!("this directory has no state for group {group}"));
    }
    let mut findings = Findings::default();
    match args.what {
        What::Summary => {
            directory.describe(&mut findings);
            log::groups(&directory, &mut findings);
            state::groups(&directory, &mut findings);
        }
        What::Log => log::entries(&directory, args, &mut findings),
        What::Votes => log::votes(&directory, &mut findings),
        What::State => state::details(&directory, &mut findings),
        What::Snapshots => state::snapshots(&directory, Depth::Summary, &mut findings),
        What::Verify => {
            log::verify(&directory, &mut findings);
            state::verify(&directory, &mut findings);
        }
    }
    output::text(findings.render(args.output));
    if findings.is_sound() {
        Exit::Success
    } else {
        output::error("some data is damaged or unreadable; see the list of problems");
        Exit::StorageFault
    }
}

fn group(text: &str) -> Result<GroupId, std::num::ParseIntError> {
    text.parse().map(GroupId)
}
