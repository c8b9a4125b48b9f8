//! `rdb recover`: builds a backup from the surviving nodes of a cluster that has lost its majority,
//! and restores it.
//!
//! [`control::recovery`] builds the backup. This module has the flags, the prompt and the report.

pub(crate) mod scratch;

use std::fmt::Arguments;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api::backup::BackupId;
use archive::{Location, Source, SourceOptions};
use clap::Args;
use control::recovery::{RecoveredGroup, RecoveryError, RecoveryLog, Remains, Salvage, Survivor};
use disk::fault::OrFault;
use serde_json::json;

use self::scratch::Scratch;
use crate::config::Config;
use crate::dev::process;
use crate::exit::{Exit, Failure};
use crate::inspect::{OutputFormat, access};
use crate::{output, restore};

/// The arguments of `rdb recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The surviving data directories, or copies of them. They are not modified.
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Only report how recent each group's data is, and which shards are lost.
    #[arg(long)]
    dry_run: bool,
    /// The backup file to write. Its directory also needs free space for a copy of each DIR.
    #[arg(long, value_name = "FILE", default_value = "rdb-recovered.backup")]
    file: PathBuf,
    /// Only write the backup file, for later use with `rdb restore` or `rdb dev --restore`.
    #[arg(long)]
    only_file: bool,
    /// Confirm that the other nodes are permanently gone, instead of being prompted.
    #[arg(long)]
    yes: bool,
    /// Keep the old cluster's tokens valid.
    #[arg(long)]
    keep_tokens: bool,
    /// Output format of the report.
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl RecoverArgs {
    /// Whether this run bootstraps a new cluster, and therefore needs a node's configuration.
    pub(crate) fn bootstraps(&self) -> bool {
        !self.dry_run && !self.only_file
    }
}

/// Prints the messages of a recovery.
struct Stderr;

impl RecoveryLog for Stderr {
    fn progress(&self, message: Arguments<'_>) {
        output::progress(message);
    }

    fn warning(&self, message: Arguments<'_>) {
        output::warning(message);
    }
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Self {
        match error {
            RecoveryError::Fault(fault) => fault.into(),
            unusable => Self::refused(unusable),
        }
    }
}

/// Writes a backup from the survivors. If `config` is given, restores it with that node.
pub(crate) fn run(args: &RecoverArgs, config: Option<Config>) -> Result<Exit, Failure> {
    let file = args.file.display();
    if let Some(data) =
        config.as_ref().map(|it| &it.node.data).filter(|it| it.join("identity").exists())
    {
        return Err(Failure::refused(format!(
            "data directory {} already holds a node; move it elsewhere, and pass it as a survivor",
            data.display()
        )));
    }
    if !args.dry_run && args.file.exists() {
        return Err(Failure::usage(format!(
            "{file} already exists; continue with `rdb restore {file}`, or use a different --file"
        )));
    }
    let scratch = Scratch::beside(&args.file)?;
    let survivors = args.directories.iter().map(|directory| stopped_survivor(directory));
    let remains = Remains::read(survivors.collect::<Result<_, _>>()?, &scratch.path, &Stderr)?;
    let salvage = Salvage::of(remains, BackupId(rand::random()))?;
    // A restore may print a token, which must be the only output on stdout.
    let show = if args.bootstraps() { output::progress } else { output::data };
    show(report(&salvage, args.output));
    if args.dry_run {
        return Ok(Exit::Success);
    }
    confirm(args.yes, &salvage.others())?;
    write(&salvage, &scratch.path.join("backup"), &args.file)?;
    drop((salvage, scratch));
    output::progress(format_args!("wrote {file}"));
    let Some(config) = config else { return Ok(Exit::Success) };
    let source = Source::resolve(&Location::Path(args.file.clone()), SourceOptions::default())?;
    restore::run(config, source, restore::Tokens { keep: args.keep_tokens, new_admin: true })
}

/// Opens a survivor's directory, unless a node is using it.
fn stopped_survivor(directory: &Path) -> Result<Survivor<'_>, Failure> {
    let reject = |why: &str| Failure::refused(format!("{} {why}", directory.display()));
    if let Some(pid) = process::holder(directory) {
        return Err(reject(&format!("is in use by pid {pid}; stop its node first")));
    }
    if disk::DirectoryLock::is_held(directory) {
        return Err(reject("is in use by another container or user; stop its node first"));
    }
    access::check_listable(directory)?;
    Ok(Survivor::at(directory)?)
}

fn report(salvage: &Salvage, format: OutputFormat) -> String {
    let Salvage { groups, lost, nameless_rows, .. } = salvage;
    let cluster = salvage.cluster();
    if format == OutputFormat::Json {
        let report = json!({
            "cluster": cluster, "groups": groups, "lost_shards": lost,
            "nameless_rows": nameless_rows, "other_nodes": salvage.others(),
        });
        return report.to_string();
    }
    let rows = groups.iter().map(|RecoveredGroup { group, node, term, index, time, shards }| {
        let cells: [&dyn ToString; 6] = [group, node, term, index, time, &shards.len()];
        cells.map(|cell| cell.to_string())
    });
    let header = ["GROUP", "FROM", "TERM", "INDEX", "LAST ENTRY", "SHARDS"];
    let table = cli::table::align(header, rows, 1);
    let mut lines = vec![format!("cluster {cluster}"), table.trim_end().to_owned()];
    lines.push(match lost.len() {
        0 => "All shards survived.".to_owned(),
        count => format!("{count} shards are lost and will be empty: {lost}"),
    });
    if *nameless_rows > 0 {
        lines.push(format!(
            "{nameless_rows} rows are omitted because the names of their collections are lost."
        ));
    }
    lines.push("Writes after a group's last entry may be missing.".to_owned());
    lines.join("\n")
}

fn write(salvage: &Salvage, draft: &Path, file: &Path) -> Result<(), Failure> {
    let to = File::options().write(true).create_new(true).mode(0o600).open(draft);
    let to = to.or_fault("create backup", draft)?;
    let mut progress = output::progress_lines();
    let count = |rows| progress.count(|| format!("saved {rows} rows"));
    salvage.write(BufWriter::new(&to), count).map_err(Failure::cannot("write the backup"))?;
    to.sync_all().or_fault("sync backup", draft)?;
    Ok(disk::file::rename_durably(draft, &std::path::absolute(file).or_fault("find", file)?)?)
}

fn confirm(yes: bool, others: &[String]) -> Result<(), Failure> {
    let others = if others.is_empty() { "all old nodes".to_owned() } else { others.join(", ") };
    let notice = format!(
        "{others} must be permanently gone: if they come back, there will be two clusters with \
         different data"
    );
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!("{notice}\nhint: add --yes to confirm this")));
    }
    output::progress(format_args!("{notice}. Type `gone` to continue:"));
    match io::stdin().lines().next() {
        Some(Ok(line)) if line.trim() == "gone" => Ok(()),
        _ => Err(Failure::new(Exit::Failure, "cancelled; nothing was changed")),
    }
}
