//! `rdb inspect`: shows the contents of a data directory, and checks their integrity.
//!
//! It changes nothing, and works whether or not the node is running.
//!
//! * `access` tells the limits of this process from damage.
//! * [`directory`] finds the identity file, the log and the groups' folders.
//! * [`log`] and [`state`] read them through the crates `wal` and `state`.
//! * `device` compares what they have read with the disk.
//! * [`topology`] shows nodes and replicas, from the identity file or the meta group.
//! * [`sharding`] shows shards and their moves.
//! * [`table`] collects the results, and prints them as tables or as JSON.
//!
//! Damaged and inaccessible data are listed as problems. Only damage is a storage fault.

pub(crate) mod access;
mod action;
mod device;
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

use crate::exit::{Exit, Failure};
use crate::inspect::directory::Directory;
use crate::inspect::table::Findings;
use crate::output;

/// How often the directory is read while the node keeps replacing its data files.
const ATTEMPTS_MAX: usize = 3;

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
pub fn run(args: &InspectArgs) -> Result<Exit, Failure> {
    if access::has_pid_of_node(&args.dir) {
        return access::rerun_in_child();
    }
    access::check_listable(&args.dir)?;
    access::check_mount(&args.dir)?;
    let Some(directory) = Directory::find(&args.dir, args.group) else {
        let path = args.dir.display();
        output::error(format_args!(
            "{path} is not a data directory: it has no identity, log or state"
        ));
        return Ok(Exit::NotFound);
    };

    if let Some(group) = args.group.filter(|_| directory.groups().is_empty()) {
        output::warning(format_args!("this directory has no state for group {group}"));
    }
    let findings = read_stable(&directory, || read(&directory, args))?;
    output::result(&findings.render(args.output))?;

    if findings.has_damage() {
        let message = "some data is damaged or unreadable; see the list of problems\n\
                       hint: a node repairs its log and states if you restart it with \
                       storage.always_verify, and its snapshots at the next scrub";
        Err(Failure::new(Exit::StorageFault, message))
    } else if findings.is_sound() {
        Ok(Exit::Success)
    } else {
        let message = "this process cannot access some of the data; see the list of problems";
        Err(Failure::new(Exit::Failure, message))
    }
}

/// Reads again if there are problems and the node has replaced a data file meanwhile. A mix of the
/// old and the new file looks like damage.
fn read_stable(
    directory: &Directory,
    mut read: impl FnMut() -> Findings,
) -> Result<Findings, Failure> {
    for _ in 0..ATTEMPTS_MAX {
        let files = directory.data_files();
        let findings = read();
        if findings.is_sound() || files == directory.data_files() {
            return Ok(findings);
        }
    }
    Err(Failure::new(Exit::Failure, "the node keeps replacing its data files; try again later"))
}

fn read(directory: &Directory, args: &InspectArgs) -> Findings {
    let mut findings = Findings::default();
    match args.what {
        What::Summary => {
            directory.describe(&mut findings);
            log::groups(directory, &mut findings);
            state::groups(directory, &mut findings);
        }
        What::Log => log::entries(directory, args, &mut findings),
        What::Votes => log::votes(directory, &mut findings),
        What::State => state::details(directory, &mut findings),
        What::Snapshots => state::snapshots(directory, Depth::Summary, &mut findings),
        What::Verify => {
            log::verify(directory, &mut findings);
            state::verify(directory, &mut findings);
            device::verify(directory, &mut findings);
        }
    }
    findings
}

fn group(text: &str) -> Result<GroupId, std::num::ParseIntError> {
    text.parse().map(GroupId)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_problem_counts_only_if_no_data_file_was_replaced_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("state/1");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("data.mdb"), "").unwrap();
        let directory = Directory::find(root.path(), None).unwrap();
        for (replacements, expected) in [(0, Ok(1)), (1, Ok(2)), (9, Err(Exit::Failure))] {
            let mut reads = 0;
            let result = read_stable(&directory, || {
                reads += 1;
                if reads <= replacements {
                    fs::write(folder.join("new"), "").unwrap();
                    fs::rename(folder.join("new"), folder.join("data.mdb")).unwrap();
                }
                let mut findings = Findings::default();
                findings.problem("state", Some(1), "a bad page");
                findings
            });
            assert_eq!(result.map(|_| reads).map_err(|failure| failure.exit), expected);
        }
    }
}
