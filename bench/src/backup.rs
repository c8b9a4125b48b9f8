//! Measures a scheduled, encrypted backup under load, and then its restore.
//!
//! Three nodes hold random text, which compresses only to three quarters. The first node backs up
//! to a directory. Memory is anonymous resident memory, so it leaves out the mapped files.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use archive::testing::KeyPair;
use archive::{Location, S3Options, Stored};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use client::{Client, Keys};
use futures::future::try_join_all;
use tests::{Cluster, Node, binary, process};

use crate::fill::fill;
use crate::grpc::Nodes;
use crate::phases::{Setup, report, until};
use crate::settings;

const NODES: usize = 3;
const COLLECTION: &str = "bulk";
const VALUE_BYTES: usize = 10_000;
const ROWS_PER_MEGABYTE: u64 = 100;
const WRITERS: u64 = 64;
const DAY_SECONDS: u64 = 86_400;
const START_MAX: Duration = Duration::from_secs(120);

/// The time from the first node's restart to its backup. The baseline is measured within it.
const LEAD: Duration = Duration::from_secs(40);

/// The clients' load, which uses other rows than the bulk data.
const LOAD: Setup = Setup { keys: 10_000, value_bytes: 100, groups: 2, clients: 64, seconds: 10 };

/// The arguments of `bench backup`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Megabytes of values to back up.
    #[arg(long, default_value_t = 1_000)]
    megabytes: u64,
}

/// The highest memory use that was sampled for each node, in megabytes.
#[derive(Default)]
struct PeakMemory([u64; NODES]);

impl Backup {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let folder = tempfile::tempdir().map_err(text)?;
        let key = KeyPair::generate();
        let options = settings::defaults()
            .nodes(NODES)
            .replicas(NODES)
            .groups(LOAD.groups)
            .set("backup.to", &folder.path().to_string_lossy())
            .set("backup.every", "24h")
            .set("backup.recipients", &key.recipient.to_string());
        let mut cluster = Cluster::start_with(options.alone()).await;
        // A new cluster backs itself up at once, and then not again until the next period.
        until(async || newest(folder.path()).await.is_some()).await?;
        let rows = self.megabytes * ROWS_PER_MEGABYTE;
        eprintln!("bench: writing {rows} rows of {VALUE_BYTES} bytes to {NODES} nodes");
        write_random_rows(&cluster.library(), rows).await?;
        measure_backup(&cluster, folder.path()).await?;
        cluster.kill_all();
        measure_restore(&cluster, folder.path(), &key).await?;
        cluster.node(0).start_ready(START_MAX).await;
        let restored =
            cluster.library().kv(COLLECTION).count(Keys::all()).await.map_err(text)?.count;
        if restored != rows {
            return Err(format!("{restored} of {rows} rows were restored"));
        }
        Ok(())
    }
}

async fn write_random_rows(client: &Client, rows: u64) -> Result<(), String> {
    let write = async |writer: u64| {
        let mut random = File::open("/dev/urandom").map_err(text)?;
        let mut bytes = vec![0; VALUE_BYTES / 4 * 3];
        for row in (0..rows).filter(|row| row % WRITERS == writer) {
            random.read_exact(&mut bytes).map_err(text)?;
            let value = STANDARD.encode(&bytes);
            client.kv(COLLECTION).put(row.to_string(), &value).await.map_err(text)?;
        }
        Ok::<_, String>(())
    };
    try_join_all((0..WRITERS).map(write)).await.map(drop)
}

async fn measure_backup(cluster: &Cluster, folder: &Path) -> Result<(), String> {
    let earlier = newest(folder).await;
    let due = schedule_backup(cluster).await?;
    let bases = Vec::from_iter(cluster.nodes.iter().map(|node| node.client.base().to_owned()));
    let nodes = Nodes::at(&bases, &cluster.ca, None)?;
    fill(&nodes, 0..LOAD.keys, LOAD.value_bytes, LOAD.clients).await?;
    let baseline = due - Duration::from_secs(LOAD.seconds);
    if Instant::now() > baseline {
        return Err("the node restarted too slowly to measure a baseline".to_owned());
    }
    let _warmup = LOAD.run_during(&nodes, until(async || Instant::now() >= baseline)).await?;
    let is_due = PeakMemory::until(cluster, async || Instant::now() >= due);
    let (before, usual) = LOAD.run_during(&nodes, is_due).await?;
    let is_stored = PeakMemory::until(cluster, async || newest(folder).await != earlier);
    let (during, peak) = LOAD.run_during(&nodes, is_stored).await?;
    let elapsed = due.elapsed();
    let record = newest(folder).await.ok_or("the backup is no longer listed")?.record;
    let data = record.summary.bytes / 1_000_000;
    let file = record.file_bytes / 1_000_000;
    println!(
        "backup: {data} MB into a file of {file} MB in {elapsed:.1?}, including the read-back"
    );
    println!("peak MB of each node: {:?} before, {:?} during the backup", usual.0, peak.0);
    report(&[("before", before), ("backup", during)])
}

/// Restarts the first node so that its next period starts after about [`LEAD`], and returns when.
async fn schedule_backup(cluster: &Cluster) -> Result<Instant, String> {
    let node = cluster.node(0);
    node.terminate();
    let now = UNIX_EPOCH.elapsed().map_err(text)?;
    let due_seconds = (now + LEAD).as_secs();
    let due = Instant::now() + (Duration::from_secs(due_seconds) - now);
    let offset = format!("RDB_BACKUP_OFFSET={}s", due_seconds % DAY_SECONDS);
    node.start_through(&["env".to_owned(), offset]);
    node.wait_ready(START_MAX).await;
    Ok(due)
}

async fn measure_restore(cluster: &Cluster, folder: &Path, key: &KeyPair) -> Result<(), String> {
    let identity = cluster.root().join("key.txt");
    fs::write(&identity, &key.identity).map_err(text)?;
    cluster.nodes.iter().for_each(Node::wipe);
    cluster.nodes.iter().skip(1).for_each(Node::start);
    let mut command = binary::command();
    command.arg("restore").arg(folder).arg("--identity").arg(identity);
    command.args(["--log-level=error", "--cluster-founding-delay=0s", "--config"]);
    command.arg(cluster.directory().join("node-0.toml"));
    let start = Instant::now();
    let mut restore = command.spawn().map_err(text)?;
    let peak = PeakMemory::until(cluster, async || !matches!(restore.try_wait(), Ok(None))).await?;
    let status = restore.wait().map_err(text)?;
    if !status.success() {
        return Err(format!("rdb restore failed: {status}"));
    }
    println!("restore: {:.1?}, including the verification", start.elapsed());
    println!("peak MB of each node: {:?}; the first is `rdb restore`", peak.0);
    Ok(())
}

async fn newest(folder: &Path) -> Option<Stored> {
    let destination = Location::Path(folder.to_owned()).connect(&S3Options::default()).ok()?;
    archive::list(&*destination, None).await.ok()?.backups.pop()
}

impl PeakMemory {
    /// Samples the process that holds each data directory, until the phase `is_over`.
    async fn until(
        cluster: &Cluster,
        mut is_over: impl AsyncFnMut() -> bool,
    ) -> Result<Self, String> {
        let mut peaks = Self::default();
        until(async || {
            for (peak, node) in peaks.0.iter_mut().zip(&cluster.nodes) {
                let bytes = node.pid().and_then(process::anonymous_bytes).unwrap_or(0);
                *peak = (bytes / 1_000_000).max(*peak);
            }
            is_over().await
        })
        .await?;
        Ok(peaks)
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
