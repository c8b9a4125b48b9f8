//! `rdb recover`: builds a backup from the surviving nodes of a cluster that has lost its majority,
//! or from a continuous backup, and restores it.
//!
//! [`control::recovery`] builds the backup. This module has the flags, the prompt and the report.

use std::cell::RefCell;
use std::fmt::Arguments;
use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api::auth::audit::time_text;
use api::backup::BackupId;
use archive::log::Replay;
use archive::{Encryptor, Location, Recipient, S3Options, Source, SourceOptions};
use clap::Args;
use cli::backup::SourceArgs;
use cli::progress::Progress;
use control::recovery::{RecoveredGroup, RecoveryError, RecoveryLog, Remains, Salvage, Survivor};
use disk::fault::OrFault;
use serde_json::json;

use crate::config::Config;
use crate::dev::process;
use crate::exit::{Exit, Failure};
use crate::inspect::{OutputFormat, access};
use crate::scratch::Scratch;
use crate::{output, restore};

/// The arguments of `rdb recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The surviving data directories, or copies of them, or the destination of a continuous
    /// backup. They are not modified.
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Only report how recent each group's data is, and what is lost.
    #[arg(long)]
    dry_run: bool,
    /// The backup file to write. Its directory also needs free space for a copy of each DIR.
    /// `-` is stdout; it implies --only-file, and takes that space from TMPDIR.
    #[arg(long, value_name = "FILE", default_value = "rdb-recovered.backup")]
    file: PathBuf,
    /// Only write the backup file, for later use with `rdb restore` or `rdb dev --restore`.
    #[arg(long)]
    only_file: bool,
    /// Confirm that the other nodes are permanently gone, instead of being prompted.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    tokens: restore::TokenFlags,
    #[command(flatten)]
    bump: cli::backup::BumpFlag,
    /// Output format of the report.
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl RecoverArgs {
    /// Whether this run bootstraps a new cluster, and therefore needs a node's configuration.
    pub(crate) fn bootstraps(&self) -> bool {
        !self.dry_run && !self.only_file && !self.is_to_stdout()
    }

    fn is_to_stdout(&self) -> bool {
        self.file == Path::new("-")
    }
}

/// Prints the messages of a recovery.
pub(crate) struct Stderr(RefCell<Progress>);

impl Default for Stderr {
    fn default() -> Self {
        Self(RefCell::new(output::progress_lines()))
    }
}

impl RecoveryLog for Stderr {
    fn progress(&self, message: Arguments<'_>) {
        output::progress(message);
    }

    fn count(&self, message: &dyn Fn() -> String) {
        self.0.borrow_mut().count(message);
    }

    fn warning(&self, message: Arguments<'_>) {
        output::warning(message);
    }
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Self {
        match error {
            RecoveryError::Fault(fault) => fault.into(),
            RecoveryError::Archive(error) => error.into(),
            unusable => Self::refused(unusable),
        }
    }
}

/// Writes a backup from the survivors, encrypted to any `recipients`. If `config` is given,
/// restores it with that node, unless the report shows a loss. `s3` has the defaults of the flags.
pub(crate) fn run(
    args: &RecoverArgs,
    config: Option<Config>,
    mut recipients: Vec<Recipient>,
    s3: S3Options,
) -> Result<Exit, Failure> {
    let file = args.file.display();
    check_arguments(args, config.as_ref())?;
    let replay = find_log(args, s3)?;
    let is_replay = replay.is_some();

    let scratch =
        if args.is_to_stdout() { Scratch::in_temp_dir()? } else { Scratch::beside(&args.file)? };
    let salvage = match replay {
        Some(replay) => Salvage::from_log(replay, &scratch.path, &Stderr::default())?,
        None => salvage_survivors(&args.directories, &scratch.path)?,
    };
    // The backup, or the token that a restore prints, must be the only output on stdout.
    let needs_stdout = args.bootstraps() || (args.is_to_stdout() && !args.dry_run);
    let show = if needs_stdout { output::progress } else { output::data };
    show(report(&salvage, args.output));
    let is_complete = salvage.is_complete();
    let lack = if is_replay { "the log lacks data" } else { "the survivors lack data" };
    if args.dry_run {
        let incomplete = Failure::refused(format!("{lack}; a backup would be incomplete"));
        return if is_complete { Ok(Exit::Success) } else { Err(incomplete) };
    }
    // A file from the log is also taken while the cluster runs, to get one collection back.
    if !is_replay || args.bootstraps() {
        confirm(args.yes, &salvage.others())?;
    }

    let (own_key, identities) = recipients.first().map(Recipient::ephemeral).unzip();
    recipients.extend(own_key);
    if args.is_to_stdout() {
        write(&salvage, &recipients, io::stdout())?;
    } else {
        save(&salvage, &recipients, &scratch.path.join("backup"), &args.file)?;
    }
    drop((salvage, scratch));
    let encrypted =
        if recipients.is_empty() { ", unencrypted" } else { ", encrypted to backup.recipients" };
    output::progress(format_args!("wrote {file}{encrypted}"));
    if !is_complete {
        return Err(Failure::refused(format!(
            "{lack}, so the backup is incomplete and was not restored\n\
             hint: to accept the losses in the report, run `rdb restore {file}`"
        )));
    }

    let Some(config) = config else { return Ok(Exit::Success) };
    let options =
        SourceOptions { identities: identities.unwrap_or_default(), ..Default::default() };
    let source = Source::resolve(&Location::Path(args.file.clone()), options)?;
    let options = restore::Options {
        drops_tokens: args.tokens.drop_tokens,
        creates_admin: true,
        bump: args.bump.bump_revision,
        ..restore::Options::default()
    };
    restore::run(config, source, options)
}

fn check_arguments(args: &RecoverArgs, config: Option<&Config>) -> Result<(), Failure> {
    let data = config.map(|config| &config.node.data);
    if let Some(data) = data.filter(|data| data.join("identity").exists()) {
        return Err(Failure::refused(format!(
            "data directory {} already holds a node; move it elsewhere, and pass it as a survivor",
            data.display()
        )));
    }
    let has_restore_flags = args.bump.bump_revision.is_some() || args.tokens.drop_tokens;
    if has_restore_flags && !args.dry_run && !args.bootstraps() {
        return Err(Failure::usage(
            "this run only writes a file; pass --bump-revision and --drop-tokens to `rdb restore`",
        ));
    }
    if !args.dry_run && args.is_to_stdout() && io::stdout().is_terminal() {
        return Err(Failure::usage("stdout is a terminal; write to a file or a pipe"));
    }
    if !args.dry_run && !args.is_to_stdout() && args.file.exists() {
        let file = args.file.display();
        return Err(Failure::usage(format!(
            "{file} already exists; continue with `rdb restore {file}`, or use a different --file"
        )));
    }
    Ok(())
}

/// Returns the instant to replay, if the one argument is the destination of a continuous backup.
fn find_log(args: &RecoverArgs, s3: S3Options) -> Result<Option<Replay>, Failure> {
    let no_log = || {
        Failure::usage(
            "found no continuous backup; pass one destination that has had backup.continuous, and \
             use `rdb restore` for its ordinary backups",
        )
    };
    let location = match &args.directories[..] {
        [only] => Location::from_path(only)?,
        _ if args.source.has_selection() => return Err(no_log()),
        _ => return Ok(None),
    };
    let is_destination = args.source.has_selection() || !matches!(location, Location::Path(_));
    if let Location::Path(path) = &location
        && !is_destination
        && fs::read_dir(path).is_err()
    {
        return Ok(None);
    }

    let options = args.source.options(s3)?;
    let Some(replay) = Replay::choose(location.connect(&options.s3)?, &options, None)? else {
        return if is_destination { Err(no_log()) } else { Ok(None) };
    };

    // Names do not tell whether the cluster was idle since, or the log has stopped (Y9).
    let options = SourceOptions { cluster: Some(replay.cluster()), ..options };
    let backup = Source::resolve(&location, options).ok();
    if let Some(backup) = backup.filter(|backup| backup.is_after(replay.time_ms)) {
        let newer = format!("the backup {backup} is newer than the end of the log");
        if !args.dry_run {
            return Err(Failure::refused(format!(
                "{newer}\nhint: restore that file, or pass --at {} for the end of the log",
                time_text(replay.time_ms)
            )));
        }
        output::warning(format_args!("{newer}; unless the cluster was idle, the log has stopped"));
    }
    output::progress(format_args!("using {replay}"));
    Ok(Some(replay))
}

fn salvage_survivors(directories: &[PathBuf], scratch: &Path) -> Result<Salvage, Failure> {
    let survivors = directories.iter().map(|directory| stopped_survivor(directory));
    let remains = Remains::read(survivors.collect::<Result<_, _>>()?, scratch, &Stderr::default())?;
    Ok(Salvage::new(remains, BackupId(rand::random()))?)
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
    let Salvage { groups, lost, nameless_rows, losses, .. } = salvage;
    let cluster = salvage.cluster();
    if format == OutputFormat::Json {
        let report = json!({
            "cluster": cluster, "groups": groups, "lost_shards": lost,
            "nameless_rows": nameless_rows, "other_nodes": salvage.others(), "losses": losses,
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
    if !lost.is_empty() {
        lines.push(format!("{} shards are lost and will be empty: {lost}", lost.len()));
    } else if losses.is_empty() {
        lines.push("All shards survived.".to_owned());
    }
    lines.extend(losses.iter().map(ToString::to_string));
    if *nameless_rows > 0 {
        lines.push(format!(
            "{nameless_rows} rows are omitted because the names of their collections are lost."
        ));
    }
    lines.push("Writes after a group's last entry may be missing.".to_owned());
    lines.join("\n")
}

fn save(
    salvage: &Salvage,
    recipients: &[Recipient],
    draft: &Path,
    file: &Path,
) -> Result<(), Failure> {
    let to = File::options().write(true).create_new(true).mode(0o600).open(draft);
    let to = to.or_fault("create backup", draft)?;
    write(salvage, recipients, &to)?;
    to.sync_all().or_fault("sync backup", draft)?;
    Ok(disk::file::rename_durably(draft, &std::path::absolute(file).or_fault("find", file)?)?)
}

pub(crate) fn write(
    salvage: &Salvage,
    recipients: &[Recipient],
    to: impl Write,
) -> Result<(), Failure> {
    let mut progress = output::progress_lines();
    let count = |rows| progress.count(|| format!("saved {rows} rows"));
    let mut encryptor =
        Encryptor::new(BufWriter::new(to), recipients).map_err(Failure::cannot("encrypt"))?;
    salvage.write(&mut encryptor, count).map_err(Failure::cannot("write the backup"))?;
    encryptor.finish().map_err(Failure::cannot("write the backup"))?;
    Ok(())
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
