//! Inspect: what does a data directory hold, and is it intact?
//!
//! Works whether the node runs or not, and changes nothing.
//!
//! * [`directory`] finds identity, log and the groups' folders.
//! * [`log`] and [`state`] read them through `wal` and `state`.
//! * [`topology`] shows nodes and replicas, from the identity or the meta group.
//! * [`sharding`] shows shards and their moves.
//! * [`table`] is what all of them fill, printed as tables or as JSON.
//!
//! Damaged data is listed as a problem, and any problem gives the exit code of a storage fault.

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
    /// Only this group.
    #[arg(long, value_name = "GROUP", value_parser = group)]
    pub group: Option<GroupId>,
    /// Show the log from this index on.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    pub from: u64,
    /// Show this many entries of each group's log at most.
    #[arg(long, value_name = "NUMBER", default_value_t = 1_000)]
    pub limit: usize,
    /// How to show it.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// What to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum What {
    /// Identity, topology, and a line per group that this node holds.
    Summary,
    /// The entries of the log.
    Log,
    /// The votes, also in groups that this node has left.
    Votes,
    /// Applied index, members, tables, collections, and the meta group's topology and moves.
    State,
    /// The snapshot files.
    Snapshots,
    /// Reads everything and checks every checksum.
    Verify,
}

/// How to show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// For people.
    Table,
    /// For programs: one JSON object.
    Json,
}

/// Shows what was asked for.
#[must_use]
pub fn run(args: &InspectArgs) -> Exit {
    let Some(directory) = Directory::find(&args.dir, args.group) else {
        let path = args.dir.display();
        output::error(format_args!("{path} is not a data directory: nothing in it is a node's"));
        return Exit::NotFound;
    };
    if let Some(group) = args.group.filter(|_| directory.groups().is_empty()) {
        output::warning(format_args!("this directory holds no state of group {group}"));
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
        What::Snapshots => state::snapshots(&directory, Depth::Glance, &mut findings),
        What::Verify => {
            log::verify(&directory, &mut findings);
            state::verify(&directory, &mut findings);
        }
    }
    output::text(findings.render(args.output));
    if findings.is_sound() {
        Exit::Success
    } else {
        output::error("something is not what was written; see the problems");
        Exit::StorageFault
    }
}

fn group(text: &str) -> Result<GroupId, std::num::ParseIntError> {
    text.parse().map(GroupId)
}
