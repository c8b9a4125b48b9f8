//! Restores a backup into a new cluster, from the initial member that has the file.
//!
//! The catalogue and the auth store go to the meta group. Each data group receives all its shards
//! in one move without a source, and verifies them against the counts and digests of the old
//! cluster. The same file always yields the same parts, so a restarted restore skips those that
//! were already imported.
//!
//! Every shard's sequence jumps to the same version, which the meta group records in its watermark.
//! A backup has no history, so each collection starts a new one above the jumped sequence.
//!
//! # Invariants
//!
//! * Y3: a cluster that is bootstrapped from a backup serves nothing until the restore is complete.

mod sender;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use api::auth::audit::{Act, Actor};
use api::backup::{Extension, Manifest, Restore};
use api::limits::{CLOCK_TOLERANCE_MS, ENTRY_BYTES_MAX};
use api::moves::{Cursor, End, MoveOp, Part};
use api::reshard::Size;
use api::timeline::RestoredAs;
use api::wire::peer;
use api::{
    CollectionId, Content, GroupId, MetaOperation, MoveId, Payload, ShardId, ShardSet, version,
};
use backup::{ShardTimes, bump_warning, bumped_version, first_version};
use state::MetaState;
use state::data::moves::Stage;

use self::sender::{Batch, PartSender};
use super::{client, leader, unavailable};
use crate::auth::acts::Report;
use crate::sharding::lifecycle;
use crate::{Control, minimum_version};
use node::Node;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// The id of the restore's move. The bootstrap is config 1, so every real move has a higher id.
const MOVE: MoveId = MoveId(1);

/// How many collections, tokens or certificates go into one entry.
const ITEMS_PER_ENTRY: usize = 1_000;

/// How many roles go into one entry. Roles are far larger than the other items.
const ROLES_PER_ENTRY: usize = 8;

const NOT_AWAITED: &str = "the cluster is restoring another backup, or has finished its restore; \
                           run `rdb restore` on one node only, and start this one with `rdb node`";

const MISMATCH: &str = "the restored rows do not match the digests in the backup; empty the data \
                        directories of all nodes, and restore again, from another backup if this \
                        error repeats";

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How often a warning is logged while a step keeps failing.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of the move that loads one group.
struct Load {
    gid: GroupId,
    shards: ShardSet,
    /// The number of parts that this run has produced for the group.
    parts: u64,
    /// The number of parts that the group had imported before this run.
    imported: u64,
    /// The last parts that this run has produced, which are yet to be sent.
    unsent: Vec<Bytes>,
    sender: PartSender,
    // The fields of the move's `End`, accumulated over the group's shards.
    floors_ms: [u64; 2],
    sequences: BTreeMap<ShardId, u64>,
    counts: BTreeMap<CollectionId, (Size, u128)>,
}

impl Control {
    /// Loads a backup into the cluster that this node bootstraps, and then lets the cluster serve.
    ///
    /// `parts` yields the parts of the backup file in batches, or an error that aborts the restore.
    /// `bump` and `is_copy` are `--bump-revision` and `--copy`. This waits indefinitely while nodes
    /// are missing or out of space.
    pub async fn restore(
        &self,
        manifest: &Manifest,
        extension: Option<&Extension>,
        parts: mpsc::Receiver<Result<Vec<Part>, String>>,
        bump: Option<u64>,
        is_copy: bool,
    ) -> Result<(), String> {
        let cluster = &self.wait_for_bootstrap().await;
        // Several nodes may have been started with a backup, but the bootstrap adopts only one.
        if meta_state(cluster)?.topology.restoring != Some(manifest.id) {
            return Err(NOT_AWAITED.to_owned());
        }

        for step in meta_steps(manifest, extension) {
            self.restore_meta(cluster, step).await?;
        }
        let mut meta = MetaState::clone(&*meta_state(cluster)?);
        Arc::make_mut(&mut meta.sharding).watermark = manifest.watermark;
        if meta.groups.is_empty() {
            return Err("the cluster has no data groups; set cluster.groups".to_owned());
        }

        let begin = |(gid, shards)| self.begin_load(cluster, &meta, gid, shards);
        let mut loads = try_join_all(meta.owners().into_iter().map(begin)).await?;
        let times = self.import_parts(cluster, manifest, &mut loads, parts).await?;

        // The new sequence must exceed that of every shard, so it is chosen after the last part.
        let sequence = self.choose_sequence(cluster, manifest, &loads, bump).await?;
        let time_ms = times.latest_ms;
        for load in &mut loads {
            let end = Some(load.end(sequence, times.at(clock_ms(cluster)?, load.shards)));
            load.queue(Part { time_ms, end, ..Part::default() });
            load.flush().await?;
            let epoch =
                meta.shards_of(load.gid).first().map(|(_, epoch)| *epoch).unwrap_or_default();
            let activate = Content::Move(MOVE, MoveOp::Activate(epoch));
            if self.send(cluster, load.gid, activate).await? != u64::MAX {
                return Err(format!("group {} has not received all its parts", load.gid));
            }
        }

        if manifest.switch.is_some() {
            self.report_restore(cluster, manifest).await;
        }

        let successor = RestoredAs::successor(manifest, clock_ms(cluster)?);
        let mark = Restore::Mark(if is_copy { RestoredAs::Copy } else { successor });
        self.restore_meta(cluster, mark).await?;

        // This step lets the cluster serve, so all groups must have their shards by now (Y3).
        self.restore_meta(cluster, Restore::Finish(manifest.switch)).await
    }

    /// Makes the restore the first record of the audit log. Its actor is this node.
    async fn report_restore(&self, cluster: &Cluster, manifest: &Manifest) {
        let node = self.node.options.name.clone();
        let actor = Actor { principal: format!("node:{node}"), address: String::new(), node };
        let Manifest { id, taken_ms, .. } = *manifest;
        let act = Act::Restore { id, cluster: manifest.cluster, taken_ms };
        let report = Report::new(actor.into(), act);
        report.store(&self.router, cluster).await;
    }

    /// Waits until the cluster is bootstrapped, for which all its nodes must run this release.
    async fn wait_for_bootstrap(&self) -> Arc<Cluster> {
        let mut reported = Instant::now();
        loop {
            if let Some(cluster) = self.node.groups.cluster() {
                if cluster.meta().is_ok_and(|meta| meta.cluster().is_some()) {
                    minimum_version::wait(&cluster).await;
                    return cluster;
                }

                let nodes = cluster.outdated(version::latest()).join(", ");
                if !nodes.is_empty() && reported.elapsed() > REPORT_INTERVAL {
                    let why = "they are down, or run an older release; start or upgrade them";
                    tracing::warn!(nodes, why, "the restore waits for other nodes");
                    reported = Instant::now();
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Imports the parts of the backup, and returns the times of its shards.
    async fn import_parts(
        &self,
        cluster: &Cluster,
        manifest: &Manifest,
        loads: &mut [Load],
        mut parts: mpsc::Receiver<Result<Vec<Part>, String>>,
    ) -> Result<ShardTimes, String> {
        let mut times = ShardTimes::new(manifest);
        while let Some(batch) = parts.recv().await.transpose()? {
            for part in batch {
                if part.time_ms > times.latest_ms.max(clock_ms(cluster)? + CLOCK_TOLERANCE_MS) {
                    // An import would advance group time too, but expire the dedup items before it.
                    let skip = Content::SkipTime { to_ms: part.time_ms };
                    for load in &mut *loads {
                        load.flush().await?;
                        self.send(cluster, load.gid, skip.clone()).await?;
                    }
                }

                times.add(&part);
                loads.iter_mut().for_each(|load| load.queue_share(&part));
            }
            try_join_all(loads.iter_mut().map(Load::send)).await?;
        }

        try_join_all(loads.iter_mut().map(Load::flush)).await?;
        Ok(times)
    }

    /// Returns the sequence that all shards jump to. The first run of a restore to get here chooses
    /// it, and later runs read it from the meta group.
    async fn choose_sequence(
        &self,
        cluster: &Cluster,
        manifest: &Manifest,
        loads: &[Load],
        bump: Option<u64>,
    ) -> Result<u64, String> {
        let sequences = loads.iter().flat_map(|load| load.sequences.values().copied());
        let highest = sequences.fold(manifest.watermark.sequence, u64::max);
        let sequence = match bump {
            Some(bump) => bumped_version(highest, bump),
            None => first_version(highest, manifest.taken_ms, clock_ms(cluster)?),
        };
        if let Some(warning) = bump.and_then(|_| bump_warning(sequence)) {
            tracing::warn!("{warning}");
        }

        self.restore_meta(cluster, Restore::Jump(sequence)).await?;
        Ok(meta_state(cluster)?.sharding.watermark.sequence)
    }

    async fn begin_load(
        &self,
        cluster: &Arc<Cluster>,
        meta: &MetaState,
        gid: GroupId,
        shards: ShardSet,
    ) -> Result<Load, String> {
        for prepare in lifecycle::preparations(meta) {
            self.send(cluster, gid, prepare).await?;
        }
        let imported =
            self.send(cluster, gid, Content::Move(MOVE, MoveOp::Receive(shards))).await?;
        Ok(Load {
            gid,
            shards,
            parts: 0,
            imported,
            unsent: Vec::new(),
            sender: PartSender::new(self.shared(), Arc::clone(cluster), gid),
            floors_ms: [0; 2],
            sequences: BTreeMap::new(),
            counts: BTreeMap::new(),
        })
    }

    /// Commits a step in the meta group, and waits until this node has applied it. The verdict is
    /// ignored, because a step is rejected only if the restore has already finished.
    async fn restore_meta(&self, cluster: &Cluster, step: Restore) -> Result<(), String> {
        let write = async || {
            let step = MetaOperation::Restore(step.clone());
            self.router.meta_write(cluster, INTERNAL_CALL, step).await.map_err(unavailable)?;
            self.router.catch_up_with_meta(cluster, INTERNAL_CALL).await.map_err(unavailable)
        };
        retry(GroupId::META, write).await
    }

    /// Sends a step to the group's leader until it is applied. Returns [`peer::Restored::parts`].
    async fn send(&self, cluster: &Cluster, gid: GroupId, step: Content) -> Result<u64, String> {
        self.send_encoded(cluster, gid, &Payload::encode(0, &step).0).await
    }

    async fn send_encoded(
        &self,
        cluster: &Cluster,
        gid: GroupId,
        step: &Bytes,
    ) -> Result<u64, String> {
        retry(gid, async || self.call_leader(cluster, gid, step, &[]).await).await
    }

    async fn call_leader(
        &self,
        cluster: &Cluster,
        gid: GroupId,
        step: &Bytes,
        following: &[Bytes],
    ) -> Result<u64, Status> {
        let leader = leader(cluster, gid)?;
        let route = Some(cluster.route(gid, leader));
        let request =
            peer::RestoreRequest { route, payload: step.clone(), following: following.to_vec() };
        if leader == cluster.me {
            let group = cluster.group(gid).map_err(unavailable)?;
            return Ok(take_steps(&self.node, &group, request).await?.parts);
        }
        Ok(client(cluster, leader, |peer| &peer.bulk)?.restore(request).await?.get_ref().parts)
    }
}

fn meta_state(cluster: &Cluster) -> Result<Arc<MetaState>, String> {
    cluster.meta().map_err(|error| error.to_string())
}

/// Returns the wall time that a majority of the nodes supports.
fn clock_ms(cluster: &Cluster) -> Result<u64, String> {
    Ok(cluster.group(GroupId::META).map_err(|error| error.to_string())?.clock_ms())
}

/// Retries a call until it succeeds. Only `DataLoss` is a permanent error.
async fn retry<T>(gid: GroupId, call: impl AsyncFn() -> Result<T, Status>) -> Result<T, String> {
    let mut reported = Instant::now();
    loop {
        let status = match timeout(2 * INTERNAL_CALL.timeout, call()).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => status,
            Err(_) => unavailable("the leader did not respond"),
        };
        if status.code() == Code::DataLoss {
            return Err(format!("group {gid}: {}", status.message()));
        }
        if reported.elapsed() > REPORT_INTERVAL {
            tracing::warn!(group = %gid, why = status.message(), "the restore is blocked");
            reported = Instant::now();
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn meta_steps(manifest: &Manifest, extension: Option<&Extension>) -> Vec<Restore> {
    let next = manifest.next_collection;
    let collections = |chunk: &[_]| Restore::Collections { next, collections: chunk.to_vec() };
    let settings: Vec<_> = extension.into_iter().flat_map(|added| added.settings.clone()).collect();
    let quotas: Vec<_> = extension.into_iter().flat_map(|added| added.quotas.clone()).collect();
    let roles: Vec<_> = manifest.roles.clone().into_iter().collect();
    let certificates: Vec<_> = manifest.certificates.clone().into_iter().collect();

    let mut steps = vec![collections(&[])];
    steps.extend(manifest.collections.chunks(ITEMS_PER_ENTRY).map(collections));
    steps.extend(settings.chunks(ITEMS_PER_ENTRY).map(|chunk| Restore::Settings(chunk.to_vec())));
    steps.extend(quotas.chunks(ITEMS_PER_ENTRY).map(|chunk| Restore::Quotas(chunk.to_vec())));
    steps.extend(roles.chunks(ROLES_PER_ENTRY).map(|chunk| Restore::Roles(chunk.to_vec())));
    steps.extend(
        manifest.tokens.chunks(ITEMS_PER_ENTRY).map(|chunk| Restore::Tokens(chunk.to_vec())),
    );
    steps.extend(
        certificates.chunks(ITEMS_PER_ENTRY).map(|chunk| Restore::Certificates(chunk.to_vec())),
    );
    let users = extension.into_iter().flat_map(|extension| extension.users.chunks(ITEMS_PER_ENTRY));
    steps.extend(users.map(|users| Restore::Users(users.to_vec())));
    steps
}

impl Load {
    /// Sends the queued parts, and waits until more may follow.
    async fn send(&mut self) -> Result<(), String> {
        let parts = std::mem::take(&mut self.unsent);
        self.sender.send(Batch { after: self.parts - parts.len() as u64, parts }).await
    }

    /// Sends the queued parts, and waits until the group has imported all parts.
    async fn flush(&mut self) -> Result<(), String> {
        self.send().await?;
        self.sender.flush().await
    }

    /// Queues this group's share of `part`, unless that is empty.
    fn queue_share(&mut self, part: &Part) {
        let shards = self.shards;
        let is_own = |end: &&End| end.sequences.iter().all(|(shard, _)| shards.contains(*shard));
        part.end.iter().filter(is_own).for_each(|end| self.add(end));

        let rows = part
            .rows
            .iter()
            .filter(|row| row.place().is_some_and(|(shard, ..)| shards.contains(shard)));
        let requests = part.requests.iter().filter(|(header, _)| shards.contains(header.shard));
        let piece = Part {
            time_ms: part.time_ms,
            rows: rows.cloned().collect(),
            requests: requests.cloned().collect(),
            ..Part::default()
        };
        if !piece.rows.is_empty() || !piece.requests.is_empty() {
            self.queue(piece);
        }
    }

    /// Numbers a part, and queues it unless it was imported before.
    fn queue(&mut self, part: Part) {
        self.parts += 1;
        if self.parts > self.imported {
            let part = Part { next: Cursor { parts: self.parts, ..Cursor::default() }, ..part };
            let import = Content::Move(MOVE, MoveOp::Import(part.into()));
            self.unsent.push(Payload::encode(0, &import).0);
        }
    }

    fn add(&mut self, end: &End) {
        for (floor_ms, other) in self.floors_ms.iter_mut().zip(end.floors_ms) {
            *floor_ms = other.max(*floor_ms);
        }
        self.sequences.extend(end.sequences.iter().copied());
        for &(collection, size, digest) in &end.counts {
            let sum = self.counts.entry(collection).or_default();
            *sum = ([sum.0, size].into_iter().sum(), sum.1.wrapping_add(digest));
        }
    }

    fn end(&self, sequence: u64, times_ms: Vec<(ShardId, u64)>) -> End {
        let sequences = self.sequences.iter().map(|(shard, last)| (*shard, sequence.max(*last)));
        End {
            floors_ms: self.floors_ms,
            sequences: sequences.collect(),
            counts: self.counts.iter().map(|(id, (size, digest))| (*id, *size, *digest)).collect(),
            times_ms,
        }
    }
}

/// Applies steps of a restore on the group's leader. Once the shards are active, steps have no
/// effect.
pub(super) async fn take_steps(
    node: &Node,
    group: &Group,
    request: peer::RestoreRequest,
) -> Result<peer::Restored, Status> {
    let cluster = node.groups.cluster().ok_or_else(|| unavailable("the node is stopping"))?;
    let payloads = [vec![request.payload], request.following].concat();
    let bytes = payloads.iter().map(Bytes::len).sum::<usize>() as u64;
    let steps: Option<Vec<_>> = payloads.into_iter().map(decode_step).collect();
    let steps = steps.filter(|_| group.gid != GroupId::META);
    let steps = steps.ok_or_else(|| Status::invalid_argument("invalid restore step"))?;
    if cluster.topology().restoring.is_none() {
        return Ok(peer::Restored { parts: u64::MAX });
    }
    let bytes = bytes + group.store.used_bytes().unwrap_or(0);
    group.admit_background(bytes).map_err(unavailable)?;
    // A part that overtakes another has no effect, and the response makes its sender repeat it.
    try_join_all(steps.into_iter().map(|step| group.take_step(step))).await.map_err(unavailable)?;

    let progress = group.read(|state| Ok((state.side(MOVE)?, state.known_shards()?)));
    match progress.map_err(unavailable)? {
        (Some(side), _) if side.stage == Stage::Failed => Err(Status::data_loss(MISMATCH)),
        (Some(side), _) => Ok(peer::Restored { parts: side.cursor.parts }),
        (None, known) => Ok(peer::Restored { parts: if known.is_empty() { 0 } else { u64::MAX } }),
    }
}

fn decode_step(payload: Bytes) -> Option<Content> {
    let fits = payload.len() < ENTRY_BYTES_MAX;
    let (_, step) = Payload(payload).decode().ok()?;
    let is_step =
        matches!(step, Content::Prepare(_) | Content::SkipTime { .. } | Content::Move(MOVE, _));
    (fits && is_step).then_some(step)
}
