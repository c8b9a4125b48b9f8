//! `rdbctl import --from-etcd`: copies an etcd store with its revisions and leases.
//!
//! The source is a running [`server`], a [`snapshot`] or a [`dump`], and is read twice. The first
//! pass fills an [`inventory`], which validates it. The second sends it as a [`BulkLoad`].
//! A server that is still written is read once, by [`follow`].

mod dump;
mod follow;
mod inventory;
mod server;
mod snapshot;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::limits::{ETCD_REQUEST_BYTES_MAX, VALUE_BYTES_HARD_MAX};
use api::wire::etcd::DEFAULT_STORE;
use backup::bumped_version;
use clap::Args;
use cli::backup::BumpFlag;
use cli::progress::Progress;
use client::load::Row;
use records::{CsvOptions, InputFormat};
use serde_json::json;

use super::source::Source;
use super::{ImportArgs, LayoutFlag};
use crate::bulk_load::BulkLoad;
use crate::connect::connect;
use crate::error::{CommandError, nothing_written, read_error, usage};
use crate::exit::Exit;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::input::STDIN;
use crate::output::{self, Output};
use crate::protection::AllowOpenFlag;
use crate::signals::until_interrupted;
use crate::value::duration;
use dump::Dump;
use inventory::Inventory;
use server::Server;
use snapshot::SnapshotFile;

const NOT_BUMPED: &str = "note: revisions continue where the snapshot ends. If etcd was written \
    after it, running clients would miss changes, so pass --bump-revision, or use `rdb restore`";

/// The flags of a migration from etcd.
#[derive(Debug, Args)]
#[command(next_help_heading = "Migration from etcd")]
pub(super) struct EtcdFlags {
    /// Copy an etcd store with its revisions and leases into a new ordered collection. The source
    /// is the URL of one member, a snapshot, a JSON dump, or `-` for stdin.
    #[arg(long, value_name = "SOURCE", conflicts_with_all = [
        "skip", "layout", "format", "charset", "key_column", "value_column", "whole_row",
        "no_quotes",
    ])]
    pub(super) from_etcd: Option<String>,
    /// Copy while etcd serves, and keep up with its changes. Once its clients are stopped, press
    /// Enter, or write a line to stdin, to switch.
    #[arg(long, requires = "from_etcd", conflicts_with_all = ["dry_run", "bump_revision"])]
    follow: bool,
    /// CA certificates of the source, in PEM [default: the system's].
    #[arg(long, value_name = "FILE", requires = "from_etcd")]
    etcd_cacert: Option<PathBuf>,
    /// Client certificate for the source, in PEM.
    #[arg(long, value_name = "FILE", requires_all = ["from_etcd", "etcd_key"])]
    etcd_cert: Option<PathBuf>,
    /// Private key of --etcd-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    etcd_key: Option<PathBuf>,
    /// User of the source.
    #[arg(long, value_name = "NAME", requires = "from_etcd")]
    etcd_user: Option<String>,
    /// File with the password of --etcd-user [default: the password in RDBCTL_ETCD_PASSWORD].
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    etcd_password_file: Option<PathBuf>,
    /// TTL for the leases of a dump, which has only their ids.
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "from_etcd")]
    lease_ttl: Option<Duration>,
    /// Accept a snapshot without a checksum, such as the db file of a member that stopped cleanly.
    #[arg(long)]
    skip_hash_check: bool,
    #[command(flatten)]
    pub(super) bump: BumpFlag,
    #[command(flatten)]
    allow_open: AllowOpenFlag,
}

/// Where the keys come from.
enum EtcdSource {
    Server(Box<Server>),
    Snapshot(Arc<SnapshotFile>),
    Dump(Box<Dump>),
}

/// One pass over the source's keys.
enum Pass<'s> {
    Server(server::ServerPages<'s>),
    Snapshot(snapshot::SnapshotPages),
    Dump(dump::DumpPages<'s>),
}

/// One run of the command.
struct Migration {
    source: EtcdSource,
    bump: Option<u64>,
    progress: Progress,
}

/// What a source had.
struct Imported {
    revision: u64,
    rows: u64,
    /// The length of its keys and values, if they were all counted at that revision.
    bytes: Option<u64>,
    leases: u64,
}

/// Imports the source of `--from-etcd`.
pub(super) async fn run(
    global: &GlobalFlags,
    args: &ImportArgs,
    from: &str,
) -> Result<Output, CommandError> {
    let argument = (args.file != Path::new(STDIN)).then_some(&*args.file);
    let open = async |progress: &mut Progress| {
        if from.contains("://") {
            let server = Server::connect(from, &args.etcd, global.timeout).await?;
            return Ok(EtcdSource::Server(Box::new(server)));
        }
        if args.etcd.follow {
            let hint = "give --from-etcd the URL of a running etcd, such as https://etcd1:2379";
            return Err(usage("--follow cannot follow a file".to_owned(), hint));
        }
        let source = Source::open(Path::new(from), args).await.map_err(|failure| {
            let hint =
                "give --from-etcd a URL with its scheme, such as https://etcd1:2379, or a file";
            usage(failure.message, hint)
        })?;
        EtcdSource::from_file(source, &args.etcd, progress).await
    };
    migrate(global, args, collection(args, argument)?, open).await
}

/// Imports an input file that was recognized as a snapshot.
pub(super) async fn run_snapshot(
    global: &GlobalFlags,
    args: &ImportArgs,
    source: Source,
) -> Result<Output, CommandError> {
    if args.skip > 0
        || matches!(args.layout, Some(LayoutFlag::Hashed))
        || args.options.format.is_some_and(|format| format != InputFormat::Etcd)
        || args.options.charset.is_some()
        || args.options.csv != CsvOptions::default()
    {
        let name = source.name();
        return Err(usage(
            format!("{name} is an etcd snapshot, which is loaded whole into an ordered collection"),
            "remove --skip, --layout and the flags for text formats",
        ));
    }
    let open =
        async |progress: &mut Progress| EtcdSource::from_file(source, &args.etcd, progress).await;
    migrate(global, args, collection(args, None)?, open).await
}

async fn migrate(
    global: &GlobalFlags,
    args: &ImportArgs,
    collection: String,
    open: impl AsyncFnOnce(&mut Progress) -> Result<EtcdSource, CommandError>,
) -> Result<Output, CommandError> {
    let mut progress = output::progress(global.verbosity());
    let client = connect(global).map(|client| client.wait_when_throttled());
    let opened = until_interrupted(Exit::Interrupted, async {
        let mut source = open(&mut progress).await?;
        let limit = match &client {
            _ if args.dry_run => match &client {
                Ok(client) => client.try_limits().await.map(|limits| limits.value_bytes_max),
                Err(_) => None,
            },
            Ok(client) => {
                BulkLoad::new(client, &collection, "import").check().await?;
                if source.is_protected(&args.etcd) {
                    args.etcd.allow_open.check(global, client, &collection).await?;
                }
                Some(client.limits().await.map_err(read_error)?.value_bytes_max)
            }
            Err(failure) => return Err(failure.clone()),
        };
        if let EtcdSource::Server(server) = &mut source
            && !args.etcd.follow
        {
            server.start(args.dry_run, &mut progress).await?;
        }
        Ok((source, limit.unwrap_or(VALUE_BYTES_HARD_MAX).max(ETCD_REQUEST_BYTES_MAX)))
    });
    let (source, limit) = Box::pin(opened).await.map_err(nothing_written)?;
    let bump = args.etcd.bump.bump_revision;
    if bump.is_none() && matches!(source, EtcdSource::Snapshot(_)) {
        progress.note(NOT_BUMPED);
    }

    let imported = match source {
        EtcdSource::Server(server) if args.etcd.follow => {
            let client = client?;
            let target = BulkLoad::new(&client, &collection, "import");
            Box::pin(follow::run(*server, &target, limit, progress)).await?
        }
        source => {
            let client = if args.dry_run { None } else { Some(client?) };
            let target = client.as_ref().map(|client| BulkLoad::new(client, &collection, "import"));
            Box::pin(Migration { source, bump, progress }.run(target.as_ref(), limit)).await?
        }
    };
    Ok(report(global, &collection, &imported, args.dry_run))
}

fn report(global: &GlobalFlags, collection: &str, imported: &Imported, dry_run: bool) -> Output {
    let Imported { revision, rows, bytes, leases } = imported;
    Output::from(match global.output {
        Some(OutputFormat::Json | OutputFormat::Ndjson) => {
            let result = json!({
                "collection": collection, "rows": rows, "bytes": bytes, "leases": leases,
                "source_revision": revision, "dry_run": dry_run,
            });
            format!("{result}\n")
        }
        _ => format!(
            "{} {rows} rows and {leases} leases at revision {revision} into {collection}\n",
            if dry_run { "dry run: would import" } else { "imported" },
        ),
    })
}

/// Returns the target's name. With `--from-etcd`, it may be the command's `argument`.
fn collection(args: &ImportArgs, argument: Option<&Path>) -> Result<String, CommandError> {
    let flag = args.options.into.as_ref().or(args.options.collection.as_ref());
    match (argument, flag) {
        (Some(_), Some(_)) => Err(usage(
            "the collection is given twice".to_owned(),
            "with --from-etcd, the argument is the collection; remove it or the flag",
        )),
        (Some(name), None) => name.to_str().map(str::to_owned).ok_or_else(|| {
            usage("the collection name is not valid UTF-8".to_owned(), "choose another name")
        }),
        (None, flag) => Ok(flag.map_or(DEFAULT_STORE, String::as_str).to_owned()),
    }
}

impl Migration {
    /// Validates the source, and then loads it into `target`, if there is one.
    async fn run(
        mut self,
        target: Option<&BulkLoad<'_>>,
        value_bytes_max: usize,
    ) -> Result<Imported, CommandError> {
        let validated = until_interrupted(Exit::Interrupted, self.validate(value_bytes_max));
        let inventory = Box::pin(validated).await.map_err(nothing_written)?;
        if let Some(target) = target {
            Box::pin(self.load(target, &inventory)).await?;
        }

        let Inventory { revision, rows, bytes, ref leases, .. } = inventory;
        Ok(Imported { revision, rows, bytes: Some(bytes), leases: leases.len() as u64 })
    }

    async fn validate(&mut self, value_bytes_max: usize) -> Result<Inventory, CommandError> {
        let mut inventory = match &self.source {
            EtcdSource::Server(server) => Inventory::with_leases(server.leases()),
            EtcdSource::Snapshot(file) => Inventory::with_leases(file.leases()),
            EtcdSource::Dump(dump) => Inventory::for_dump(dump.lease_ttl),
        };
        let mut pass = self.source.pass();
        while let Some(rows) = pass.next().await? {
            rows.iter().try_for_each(|row| inventory.add(row, value_bytes_max))?;
            self.progress.count(|| format!("checked {} rows", inventory.rows));
        }
        inventory.finish(pass.finish().await?)
    }

    /// Runs the bulk load. A signal does not cancel its first or last step, because their outcomes
    /// decide whether the collection is this command's to remove.
    async fn load(&mut self, target: &BulkLoad<'_>, all: &Inventory) -> Result<(), CommandError> {
        let revision = self.bump.map_or(all.revision, |bump| bumped_version(all.revision, bump));
        target.begin(revision).await?;
        if let Err(failure) = until_interrupted(Exit::Interrupted, self.copy(target, all)).await {
            return Err(target.abandon(failure).await);
        }

        target.finish(all.rows, all.leases.len() as u64).await?;
        if self.bump.is_some() {
            target.check_bump().await;
        }
        Ok(())
    }

    async fn copy(&mut self, target: &BulkLoad<'_>, all: &Inventory) -> Result<(), CommandError> {
        let leases: Vec<_> = all.leases.iter().map(|(id, lease)| (*id, lease.ttl)).collect();
        target.add_leases(&leases).await?;
        let mut pass = self.source.pass();
        let mut stored = 0;
        while let Some(rows) = pass.next().await? {
            target.add_rows(&rows).await?;
            stored += rows.len() as u64;
            self.progress.count(|| format!("imported {stored} of {} rows", all.rows));
        }
        let revision = pass.finish().await?;
        if revision != all.revision || stored != all.rows {
            return Err(server::changed("its keys differ between two reads"));
        }
        Ok(())
    }
}

impl EtcdSource {
    async fn from_file(
        source: Source,
        flags: &EtcdFlags,
        progress: &mut Progress,
    ) -> Result<Self, CommandError> {
        if !source.is_etcd_snapshot() {
            return Ok(Self::Dump(Box::new(Dump::open(source, flags.lease_ttl).await?)));
        }
        if flags.lease_ttl.is_some() {
            let hint = "remove it, because a snapshot has the TTL of each lease";
            return Err(usage("--lease-ttl only applies to a dump".to_owned(), hint));
        }
        Ok(Self::Snapshot(Arc::new(SnapshotFile::open(source, flags, progress).await?)))
    }

    /// Whether the source is known to require credentials. A dump does not say.
    fn is_protected(&self, flags: &EtcdFlags) -> bool {
        match self {
            Self::Server(_) => flags.etcd_user.is_some() || flags.etcd_cert.is_some(),
            Self::Snapshot(file) => file.has_auth(),
            Self::Dump(_) => false,
        }
    }

    fn pass(&self) -> Pass<'_> {
        match self {
            Self::Server(server) => Pass::Server(server.pages()),
            Self::Snapshot(file) => Pass::Snapshot(file.pages()),
            Self::Dump(dump) => Pass::Dump(dump.pages()),
        }
    }
}

impl Pass<'_> {
    async fn next(&mut self) -> Result<Option<Vec<Row>>, CommandError> {
        match self {
            Self::Server(pages) => pages.next().await,
            Self::Snapshot(pages) => pages.next().await,
            Self::Dump(pages) => pages.next().await,
        }
    }

    /// Checks that the pass has seen the whole source, and returns the source's revision.
    async fn finish(self) -> Result<u64, CommandError> {
        match self {
            Self::Server(pages) => pages.finish().await,
            Self::Snapshot(pages) => Ok(pages.revision()),
            Self::Dump(pages) => pages.finish(),
        }
    }
}
