//! Measures how fast shards move to a new group, and how that affects clients.
//!
//! A round lasts from the admin operation until the sources have deleted their rows. [`waits`]
//! measures the delays on moving shards, and [`footprint`] the nodes' memory and disk usage.

pub(crate) mod footprint;
mod waits;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::cluster::{AdminOp, Map, Stage};
use api::{ShardId, ShardSet};
use clap::Args;
use load::{Action, Operation, Plan};
use tests::{Cluster, NODES};
use tokio::time::sleep;

use self::footprint::Footprint;
use self::waits::{Recorded, Waits};
use crate::fill::fill;
use crate::grpc::{Nodes, Streams};
use crate::phases::{Setup, execute, overview, report, until};
use crate::rdb_http::COLLECTION;

/// The shard that `--shard-bytes` fills.
const HUGE: ShardId = ShardId(0);
const HUGE_FILLERS: u32 = 128;

/// The duration of the load before and after each round, which observes every shard's group.
const MARGIN: Duration = Duration::from_secs(1);

/// How long a killed node may take to become ready again.
const START_MAX: Duration = Duration::from_secs(120);

/// The arguments of `bench grow`.
#[derive(Debug, Args)]
pub(crate) struct Grow {
    #[command(flatten)]
    setup: Setup,
    /// Number of changes: the first adds a group, the second removes it, and so on.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// Add this many bytes to one shard, and move only that shard to another group.
    #[arg(long)]
    shard_bytes: Option<usize>,
    /// Bytes per value in that shard. Finding a key for each takes about 1,024 hashes.
    #[arg(long, default_value = "4096")]
    shard_value_bytes: NonZeroUsize,
    /// In each round, kill the leader of a group that is sending shards. Clients retry failed calls
    /// on other nodes.
    #[arg(long)]
    kill: bool,
}

impl Grow {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let (cluster, bases) = self.setup.start().await?;
        let shards = self.fill_huge(&cluster, &bases).await?;
        let (calls, retries) = (Arc::default(), if self.kill { NODES } else { 0 });
        let nodes = Recorded { inner: Nodes::at(&bases, &cluster.ca, None)?, calls, retries };
        let (plan, watch) = (self.setup.plan(), Arc::default());
        let margin = Plan { warmup: Duration::ZERO, time: MARGIN, ..plan.clone() };
        let mut phases = vec![("before", load::run(&nodes, &plan, &watch).await?)];
        let [mut before, mut peak, mut after] = <[Footprint; 3]>::default();
        before.sample(&cluster).await;
        let mut waits = Waits::default();
        for round in 0..self.rounds {
            let old = map(&cluster).await?;
            let (phase, admin_op) = self.admin_op(round, &old)?;
            nodes.calls.lock().clear();
            let lead_in = load::run(&nodes, &margin, &watch).await?;
            let change = Box::pin(self.change(&cluster, &admin_op, round, &mut peak));
            let (ran, took) = self.setup.run_during(&nodes, change).await?;
            let margins = [lead_in, load::run(&nodes, &margin, &watch).await?];
            waits.add(nodes.calls.lock().drain(..));
            phases.push((phase, ran));
            let failed = margins.into_iter().filter(|ran| ran.tally.failed() > 0);
            phases.extend(failed.map(|ran| ("between", ran)));
            println!("{phase}: {}", moved(&old, &map(&cluster).await?, &shards, took));
            for node in cluster.nodes.iter().filter(|node| self.kill && !node.is_running()) {
                node.start_ready(START_MAX).await;
                sleep(plan.warmup).await;
            }
        }
        phases.push(("after", load::run(&nodes, &plan, &watch).await?));
        after.sample(&cluster).await;
        cluster.nodes.iter().for_each(|node| waits.add_pauses(&node.log()));
        waits.print();
        Footprint::print(&before, &peak, &after);
        report(&phases)
    }

    /// Writes the rows for `--shard-bytes`. Returns the shard of every row in the cluster.
    async fn fill_huge(&self, cluster: &Cluster, bases: &[String]) -> Result<Vec<ShardId>, String> {
        let (keys, value_bytes) = (self.setup.keys, self.shard_value_bytes.get());
        let shard = |row| {
            let put = Operation { action: Action::Put, collection: 0, row, value_bytes, draft: 0 };
            api::shard::of_key(COLLECTION, put.key().as_bytes())
        };
        let count = self.shard_bytes.unwrap_or(0).div_ceil(value_bytes);
        let rows = Vec::from_iter((keys..u32::MAX).filter(|row| shard(*row) == HUGE).take(count));
        let streams = Streams::at(bases, &cluster.ca, None)?;
        fill(&streams, rows.clone().into_iter(), value_bytes, HUGE_FILLERS).await?;
        Ok((0..keys).chain(rows).map(shard).collect())
    }

    /// Returns the name and the admin operation of a round.
    fn admin_op(&self, round: u64, map: &Map) -> Result<(&'static str, AdminOp), String> {
        if self.shard_bytes.is_some() {
            let other = map.groups.iter().find(|group| !group.shards.contains(HUGE));
            let to = other.ok_or("--shard-bytes needs --groups 2 or more")?.gid;
            return Ok(("pin", AdminOp::Pin { shards: ShardSet::from_iter([HUGE]), to }));
        }
        Ok(match map.groups.last().filter(|_| round % 2 == 1) {
            Some(added) => ("remove", AdminOp::RemoveGroup { gid: added.gid, last: None }),
            None => ("add", AdminOp::AddGroup { replicas: None }),
        })
    }

    /// Executes the admin operation, and returns how long it took.
    async fn change(
        &self,
        cluster: &Cluster,
        admin_op: &AdminOp,
        round: u64,
        peak: &mut Footprint,
    ) -> Result<Duration, String> {
        let start = Instant::now();
        tokio::select! {
            done = execute(cluster, admin_op) => drop(done?),
            Err(why) = kill_source(cluster, round), if self.kill => return Err(why),
            never = peak.follow(cluster) => match never {},
        }
        if self.kill && cluster.running().count() == NODES {
            return Err("the shards had moved before the kill: raise --keys".to_owned());
        }
        Ok(start.elapsed())
    }
}

/// Kills the leader of a group that is sending shards, at a different time in each round.
async fn kill_source(cluster: &Cluster, round: u64) -> Result<(), String> {
    let source = async || {
        let seen = overview(cluster).await?;
        let gid = seen.transfers.iter().find(|it| it.stage == Stage::Copying)?.from;
        let leader = seen.groups.into_iter().find(|group| group.gid == gid)?.leader?;
        cluster.running().find(|node| node.name == leader)
    };
    until(async || {
        let Some(node) = source().await else { return false };
        sleep(Duration::from_millis(round * 170 % 500)).await;
        node.kill();
        eprintln!("bench: killed {}", node.name);
        true
    })
    .await
}

async fn map(cluster: &Cluster) -> Result<Map, String> {
    cluster.library().map(None).await.map_err(|error| error.to_string())
}

/// Describes what moved between two maps. `rows` has the shard of each row.
fn moved(old: &Map, new: &Map, rows: &[ShardId], took: Duration) -> String {
    let owners = ShardSet::ALL.iter().zip(old.shards.iter().zip(&new.shards));
    let shards: ShardSet = owners.filter(|(_, (old, new))| old != new).map(|it| it.0).collect();
    let rows = rows.iter().filter(|shard| shards.contains(**shard)).count();
    let rate = rows as u128 * 1000 / took.as_millis().max(1);
    format!("{} shards with {rows} rows moved in {took:.1?}: {rate} rows a second", shards.len())
}
