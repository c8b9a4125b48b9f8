//! Recover: makes a backup of what survives of a cluster without a majority, and restores it.
//!
//! [`survivor`] finds the newest state of each group, and [`salvage`] what they add up to.

mod salvage;
pub(crate) mod scratch;
mod survivor;

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use disk::fault::OrFault;

use self::salvage::Salvage;
use self::scratch::Scratch;
use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::inspect::OutputFormat;
use crate::{output, restore};

/// The arguments of `rdb recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The data directories that survive, or copies of them. They are only read.
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Only say how new each group is, and which shards nobody has.
    #[arg(long)]
    dry_run: bool,
    /// Where to keep the result, as a backup. Beside it there must be room for the directories.
    #[arg(long, value_name = "FILE", default_value = "rdb-recovered.backup")]
    file: PathBuf,
    /// Only write that file, for `rdb restore` or `rdb dev --restore`.
    #[arg(long)]
    only_file: bool,
    /// Confirm that the other nodes are gone for good.
    #[arg(long)]
    yes: bool,
    /// Keep the old cluster's tokens valid.
    #[arg(long)]
    keep_tokens: bool,
    /// How to show the groups.
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl RecoverArgs {
    /// Whether it takes a node's settings.
    pub(crate) fn founds(&self) -> bool {
        !self.dry_run && !self.only_file
    }
}

/// Recovers into the node of `config`, if there is one.
pub(crate) fn run(args: &RecoverArgs, config: Option<Config>) -> Result<Exit, Failure> {
    let file = args.file.display();
    if let Some(data) =
        config.as_ref().map(|it| &it.node.data).filter(|it| it.join("identity").exists())
    {
        return Err(Failure::refused(format!(
            "data directory {} is in use: move it away, and name it as one that survives",
            data.display()
        )));
    }
    if !args.dry_run && args.file.exists() {
        return Err(Failure::usage(format!(
            "{file} exists: go on with `rdb restore {file}`, or name another --file"
        )));
    }
    let scratch = Scratch::beside(&args.file)?;
    let salvage = Salvage::of(survivor::newest(&args.directories, &scratch.path)?)?;
    // Beside a token, stdout has nothing else.
    let show = if args.founds() { output::progress } else { output::data };
    show(salvage.report(args.output));
    if args.dry_run {
        return Ok(Exit::Success);
    }
    confirm(args.yes, &salvage.others())?;
    write(&salvage, &scratch.path.join("backup"), &args.file)?;
    drop((salvage, scratch));
    output::progress(format_args!("wrote {file}"));
    config.map_or(Ok(Exit::Success), |config| restore::run(config, &args.file, args.keep_tokens))
}

fn write(salvage: &Salvage, draft: &Path, file: &Path) -> Result<(), Failure> {
    let to = File::options().write(true).create_new(true).mode(0o600).open(draft);
    let to = to.or_fault("make backup", draft)?;
    salvage.write(BufWriter::new(&to)).map_err(Failure::cannot("write the backup"))?;
    to.sync_all().or_fault("sync backup", draft)?;
    Ok(disk::file::rename_durably(draft, &std::path::absolute(file).or_fault("find", file)?)?)
}

fn confirm(yes: bool, others: &[String]) -> Result<(), Failure> {
    let others = if others.is_empty() { "all old nodes".to_owned() } else { others.join(", ") };
    let question = format!(
        "{others} must be gone for good: if they come back, there are two clusters with \
         different data"
    );
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!("{question}\nhint: add --yes if they are")));
    }
    output::progress(format_args!("{question}. Type `gone` to go on:"));
    match io::stdin().lines().next() {
        Some(Ok(line)) if line.trim() == "gone" => Ok(()),
        _ => Err(Failure::new(Exit::Failure, "nothing was done")),
    }
}
