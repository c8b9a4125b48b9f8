//! Takes a replica's write batches and read rounds to the group's leader.
//!
//! On the leader they go to openraft. A follower forwards them, at most once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use failpoints::InjectedBug;
use tokio::time::{Instant, timeout};

use api::{Command, CommandResult, Content, GroupId, MetaCommand, NodeId, Unavailable};

use super::confirmations::Confirmations;
use super::{ForwardStreams, forward};
use crate::group::Shared;
use crate::group::read_index::ReadIndex;
use crate::group::reader::Confirm;
use crate::group::writer::Propose;
use crate::transport::BoxFuture;

/// How long a majority may take to confirm a leader, plus a round trip.
const CONFIRMED_MAX: Duration = Duration::from_secs(1);

/// The route from one replica to its group's leader.
pub(crate) struct Proposer {
    group: Arc<Shared>,
    confirmations: Arc<Confirmations>,
    streams: Arc<ForwardStreams>,
}

type BatchFuture = BoxFuture<'static, Result<Vec<CommandResult>, Unavailable>>;

/// Where a call goes.
enum ProposalTarget {
    Here,
    There(NodeId),
}

impl Proposer {
    pub(crate) fn new(group: Arc<Shared>) -> Self {
        let cluster = Arc::clone(&group.cluster);
        let log = group.log.clone();
        let confirmations = Arc::new(Confirmations::new(group.gid, cluster, log));
        Self { group, confirmations, streams: Arc::default() }
    }

    fn target(&self, may_forward: bool) -> Result<ProposalTarget, Unavailable> {
        let group = self.group.gid;
        self.group.cluster.view().standing.check_replica(group)?;
        match self.group.leadership.borrow().leader {
            Some(leader) if leader == self.group.cluster.me => Ok(ProposalTarget::Here),
            Some(leader) if may_forward => Ok(ProposalTarget::There(leader)),
            leader @ Some(_) => Err(Unavailable::NotLeader { group, leader }),
            None => Err(Unavailable::NoLeader { group }),
        }
    }

    /// Stops waiting for a batch once this replica is at fault, so that it is retried elsewhere.
    fn unless_at_fault(&self, mut batch: BatchFuture) -> BatchFuture {
        let group = self.group.gid;
        let cluster = Arc::clone(&self.group.cluster);
        Box::pin(async move {
            tokio::select! {
                biased;
                results = &mut batch => return results,
                _ = cluster.fault(group) => {}
            }
            // The entry may still commit, so a backup's cut must keep waiting for it.
            tokio::spawn(batch);
            Err(Unavailable::Unknown { group, waited: Duration::ZERO })
        })
    }

    /// Rejects commands that need more space than the group has, wherever they came from.
    fn admit(&self, commands: &[Bytes]) -> Result<(), Unavailable> {
        if !self.grows_state(commands) {
            return Ok(());
        }
        self.group.admit_bytes(commands.iter().map(|command| command.len() as u64).sum())
    }
}

impl Propose for Proposer {
    fn propose(
        &self,
        mut commands: Vec<Bytes>,
        may_forward: bool,
        deadline: Instant,
    ) -> BatchFuture {
        let group = self.group.gid;
        match self.target(may_forward) {
            Err(error) => Box::pin(async { Err(error) }),
            Ok(ProposalTarget::Here) => {
                let rejected = self.group.outbound.filter(&mut commands);
                if commands.is_empty() {
                    return Box::pin(async { Ok(rejected.merge(Vec::new())) });
                }

                if let Err(error) = self.admit(&commands) {
                    return Box::pin(async { Err(error) });
                }

                let shared = Arc::clone(&self.group);
                self.unless_at_fault(Box::pin(async move {
                    let no_space = shared.admit_costs(&mut commands).await;
                    let results = append(&shared, commands).await?;
                    // Rejections are merged in reverse order, because each has its places in the
                    // batch that it was removed from.
                    Ok(rejected.merge(no_space.merge(results)))
                }))
            }
            Ok(ProposalTarget::There(leader)) => {
                self.group.forwarded.add_many(commands.len() as u64);
                let cluster = Arc::clone(&self.group.cluster);
                let streams = Arc::clone(&self.streams);
                let leadership = self.group.leadership.clone();
                self.unless_at_fault(Box::pin(async move {
                    let to = (group, leader);
                    forward::propose(&cluster, &streams, to, leadership, commands, deadline).await
                }))
            }
        }
    }

    fn leads(&self) -> bool {
        self.group.leadership.borrow().leader == Some(self.group.cluster.me)
    }

    fn grows_state(&self, commands: &[Bytes]) -> bool {
        commands.iter().any(|command| match self.group.gid {
            GroupId::META => MetaCommand::grows_state(command),
            _ => Command::grows_state(command),
        })
    }

    fn distance(&self) -> Duration {
        let leader = self.group.leadership.borrow().leader;
        self.group.cluster.distance(self.group.gid, leader)
    }
}

/// Proposes the commands as one entry, if there are any.
async fn append(group: &Shared, commands: Vec<Bytes>) -> Result<Vec<CommandResult>, Unavailable> {
    if commands.is_empty() {
        return Ok(Vec::new());
    }
    let Shared { gid, cluster, pacing, handle, commits, proposals, .. } = group;
    pacing.proposed(commands.len(), cluster.me, cluster.view().voters(*gid));
    let payload = group.payload(&Content::Commands(commands));

    if let Some(delay) = failpoints::preemption::delay() {
        tokio::time::sleep(delay).await;
    }
    let _under_way = proposals.read().await;
    Ok(handle.propose(*gid, payload, Arc::clone(commits)).await?.0)
}

impl Confirm for Proposer {
    fn confirm(&self, may_forward: bool) -> BoxFuture<'static, Result<ReadIndex, Unavailable>> {
        let group = self.group.gid;
        match self.target(may_forward) {
            Err(error) => Box::pin(async { Err(error) }),
            Ok(ProposalTarget::Here) => {
                let handle = self.group.handle.clone();
                let confirmations = Arc::clone(&self.confirmations);
                let limit = CONFIRMED_MAX + self.round_trip();
                Box::pin(async move {
                    let no_leader = || Unavailable::NoLeader { group };
                    if InjectedBug::ReadWithoutQuorum.is_active() {
                        return handle
                            .metrics()
                            .local_committed
                            .map(Into::into)
                            .ok_or_else(no_leader);
                    }

                    let confirmed = async {
                        let confirmed = timeout(limit, confirmations.confirm(&handle)).await;
                        confirmed.ok().flatten().ok_or_else(no_leader)
                    };
                    // These run concurrently, so they may see different terms (R5).
                    let named = handle.read_index(group);
                    let (named, confirmed) = tokio::try_join!(named, confirmed)?;
                    ReadIndex::if_confirmed(named, confirmed).ok_or_else(no_leader)
                })
            }
            Ok(ProposalTarget::There(leader)) => Box::pin(forward::read_index(
                Arc::clone(&self.group.cluster),
                group,
                leader,
                self.group.leadership.clone(),
                Arc::clone(&self.confirmations),
            )),
        }
    }

    fn round_trip(&self) -> Duration {
        self.group.cluster.round_trip()
    }

    fn distance(&self) -> Duration {
        Propose::distance(self)
    }
}
