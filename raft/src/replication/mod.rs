//! Replicates log entries from a leader to its followers.
//!
//! Each group has one long-lived, pipelined stream per follower. The leader sends without waiting,
//! and the follower responds in order once the entries are on its disk. Heartbeats use another
//! connection, so that entries never delay them: see [`heartbeat`].
//!
//! # Limits
//!
//! A message holds at most [`APPEND_BYTES_MAX`](api::limits::APPEND_BYTES_MAX) of entries, which
//! the log's reader enforces, and at most openraft's `max_payload_entries`. A stream whose peer has
//! fallen silent ends with its connection. A follower stops reading a stream while
//! `UNACKNOWLEDGED_BYTES_MAX` of its entries wait for the disk, and ends it if they do not fit.

pub mod heartbeat;
mod reversion;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use failpoints::CrashPoint;
use futures::future::ready;
use futures::stream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::BoxStream;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};

use api::stall::Stage;
use api::wire::peer;
use api::wire::peer::replication_client::ReplicationClient;
use api::wire::peer::replication_server::Replication;
use api::{GroupId, NodeId};

use crate::consensus::message;
use crate::consensus::{AppendResult, Types};
use crate::group::Group;
use crate::group::commit_demand::CommitDemand;
use crate::group::link::{Link, Network, unreachable};
use crate::group::pacing::{PAUSE, Pacing};
use crate::group::registry::{GroupRegistry, peer_name};
use crate::transport::PeerName;
use crate::transport::peers::{MESSAGE_BYTES_MAX, Peer};

/// How often a stream that is still opening checks its connection.
const BLOCKAGE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a request that only advances the commit index may be held back. The next entries carry
/// the commit index too.
const COMMIT_HELD_MAX: Duration = Duration::from_millis(50);

/// A follower that gets this much in one request may be catching up, so the next one is not paced.
const PACED_BYTES_MAX: usize = 256 << 10;
const PACED_ENTRIES_MAX: usize = 64;

/// The payload that a follower passes to openraft before it has responded. openraft only limits the
/// number of requests, to 64, which may not fit into memory.
const UNACKNOWLEDGED_BYTES_MAX: u32 = 8 << 20;

/// The same limit in requests. It is above openraft's.
const UNACKNOWLEDGED_REQUESTS_MAX: usize = 128;

/// A follower gets no entries once its log has hung for this long. Those in flight would keep the
/// leader from purging its own.
const HUNG_MAX: Duration = Duration::from_secs(10);

/// How long a follower waits for disk space before it ends a stream, for the same reason.
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(250);
const SPACE_POLLS_MAX: u32 = 10;

/// A follower's results for a stream of append requests, in order.
pub type AppendResults<'a> = BoxStream<'a, Result<AppendResult, RPCError<Types>>>;

/// Opens a stream to a follower and sends `requests` on it.
pub(crate) async fn send_stream<'a, S>(
    link: &'a Link,
    requests: S,
) -> Result<AppendResults<'a>, RPCError<Types>>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    let requests = while_leading(finishing_reads(requests), link.still_leads());
    let Network { commit_demand, pacing, cluster, log, .. } = &link.network;
    let to = link.to;
    // The meta group's commit index is never held back, because clients of moving shards wait until
    // every node has it.
    let requests = if link.route().group == GroupId::META.0 {
        requests.left_stream()
    } else {
        let requests = holding_commits(requests, commit_demand.clone(), to);
        paced(requests, Arc::clone(pacing), commit_demand.clone(), to).right_stream()
    };

    let peer = link.peer()?;
    hung_log_error(link).map_or(Ok(()), Err)?;
    let mut client = ReplicationClient::new(peer.bulk.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);

    let route = link.route();
    let messages = requests.map(move |request| {
        if !request.entries.is_empty() {
            CrashPoint::EntriesSending.reached();
        }
        message::append(route.clone(), &request)
    });

    let responses = tokio::select! {
        biased;
        opened = client.append(messages) => opened.map_err(unreachable)?.into_inner(),
        () = until_blocked(&peer) => return Err(unreachable("the connection is blocked")),
    };
    let responses = responses.take_until(async {
        while hung_log_error(link).is_none() {
            tokio::time::sleep(HUNG_MAX / 2).await;
        }
    });

    let results = responses.map(move |response| match response {
        Ok(response) => {
            if response.awaits_commit {
                commit_demand.record(to, cluster.round_trip());
            }
            let result = message::read_append_result(response).map_err(unreachable)?;
            if result.as_ref().is_ok_and(|matched| *matched > log.committed()) {
                pacing.acknowledged_in_time(to);
            }
            reversion::check_append(link, result)
        }
        Err(status) => Err(RPCError::Network(NetworkError::from_string(status))),
    });
    Ok(Box::pin(ending_with(results, || hung_log_error(link))))
}

/// Waits until the connection for entries is blocked, which ends the opening of a stream.
///
/// The streams of all groups would otherwise dial one after the other, and none of the groups could
/// purge its log meanwhile. A plain timeout would also hit a connection that is only busy.
async fn until_blocked(peer: &Peer) {
    loop {
        // A connection that was blocked needs three round trips to be set up again.
        tokio::time::sleep(BLOCKAGE_POLL_INTERVAL + 3 * peer.round_trip()).await;
        if peer.blockages.bulk.duration().is_some() {
            return;
        }
    }
}

/// Returns an error if the follower reports that its log hangs, and the group works without it.
fn hung_log_error(link: &Link) -> Option<RPCError<Types>> {
    let report = link.network.cluster.view().report(link.to)?;
    let mut faults = report.waits_in(link.network.group).filter(|wait| wait.at_fault);
    let is_hung = faults.any(|wait| wait.stage == Stage::Sync && wait.waited >= HUNG_MAX);
    is_hung.then(|| unreachable("the follower's log hangs"))
}

/// Passes on openraft's requests, and finishes building each one even if nobody polls for it again.
///
/// HTTP/2 stops polling while the follower does not read, which can be in the middle of a log read.
/// openraft holds back the next purge, and all commands after it, until that read has ended. So a
/// follower with a hung disk would stop this replica too.
fn finishing_reads<S>(requests: S) -> impl Stream<Item = S::Item> + Send + Unpin
where
    S: Stream<Item: Send> + Send + Unpin + 'static,
{
    Box::pin(stream::unfold(requests, |mut requests| async move {
        let (request, requests) = match requests.next().now_or_never() {
            Some(ready) => (ready, requests),
            None => AbortOnDropHandle::new(tokio::spawn(requests.into_future())).await.ok()?,
        };
        Some((request?, requests))
    }))
}

/// Passes on a leader's requests, and ends the stream once it is no longer the leader.
///
/// openraft closes the streams of a deposed leader only after it has saved the new vote, which
/// takes long on a slow disk. The log has that vote before it is durable.
fn while_leading<S: Stream + Unpin>(
    requests: S,
    leads: impl Fn() -> bool,
) -> impl Stream<Item = S::Item> {
    stream::unfold((requests, leads), |(mut requests, leads)| async move {
        if !leads() {
            return None;
        }
        let next = requests.next().await?;
        Some((next, (requests, leads)))
    })
}

/// Drops a request that only advances the commit index if another request follows soon, since every
/// request carries that index. Otherwise followers would get two requests for each round of
/// entries. A follower whose readers wait gets the request at once.
fn holding_commits(
    requests: impl Stream<Item = AppendEntriesRequest<Types>>,
    demand: CommitDemand,
    follower: NodeId,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    let state = (Box::pin(requests.fuse()), demand);
    stream::unfold(state, move |(mut requests, demand)| async move {
        let mut request = requests.next().await?;
        let until = Instant::now() + COMMIT_HELD_MAX;
        while request.entries.is_empty() {
            let next = tokio::select! {
                biased;
                next = tokio::time::timeout_at(until, requests.next()) => next.ok().flatten(),
                () = demand.wait(follower) => None,
            };
            let Some(next) = next else { break };
            request = next;
        }
        Some((request, (requests, demand)))
    })
}

/// Pauses before each request to a paced follower, so that the request holds more entries. A
/// follower whose readers wait gets no pause, and neither does one whose requests are large anyway.
fn paced(
    requests: impl Stream<Item = AppendEntriesRequest<Types>>,
    pacing: Arc<Pacing>,
    demand: CommitDemand,
    follower: NodeId,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    let state = (Box::pin(requests), pacing, demand, false);
    stream::unfold(state, move |(mut requests, pacing, demand, was_small)| async move {
        if was_small && pacing.is_paced(follower) {
            let _paused = tokio::time::timeout(PAUSE, demand.wait(follower)).await;
        }
        let request = requests.next().await?;
        let bytes: usize = request.entries.iter().map(state::payload_bytes).sum();
        let is_small = bytes < PACED_BYTES_MAX && request.entries.len() < PACED_ENTRIES_MAX;
        Some((request, (requests, pacing, demand, is_small)))
    })
}

/// Receives entries and heartbeats from leaders.
pub struct ReplicationService(pub Arc<GroupRegistry>);

#[tonic::async_trait]
impl Replication for ReplicationService {
    type AppendStream = AppendResponses;
    type HeartbeatStream = AppendResponses;

    async fn append(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<AppendResponses>, Status> {
        let results = self.take(request, Kind::Entries)?;
        let results = results.inspect(|_| CrashPoint::EntriesAcknowledging.reached());
        Ok(Response::new(Box::pin(results)))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<AppendResponses>, Status> {
        self.take(request, Kind::Heartbeats).map(Response::new)
    }
}

type AppendResponses = Pin<Box<dyn Stream<Item = Result<peer::AppendResponse, Status>> + Send>>;

/// What a stream carries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Entries,
    Heartbeats,
}

impl ReplicationService {
    fn take(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
        kind: Kind,
    ) -> Result<AppendResponses, Status> {
        let name = peer_name(&request)?;
        let groups = Arc::clone(&self.0);
        // Send the response headers without waiting for the first message, because the leader may
        // have nothing to send yet.
        let results = async move {
            match open(groups, &name, request.into_inner(), kind).await {
                Ok(results) => results,
                Err(status) => Box::pin(stream::once(async { Err(status) })),
            }
        };
        Ok(Box::pin(results.flatten_stream()))
    }
}

/// Looks up the group of the stream's first message, and passes all of the messages to it.
async fn open(
    groups: Arc<GroupRegistry>,
    name: &PeerName,
    mut messages: Streaming<peer::AppendRequest>,
    kind: Kind,
) -> Result<AppendResponses, Status> {
    let Some(first) = messages.message().await? else { return Ok(Box::pin(stream::empty())) };
    let group = groups.group_of(first.route.as_ref(), name)?;
    let cluster = groups.cluster().ok_or_else(|| Status::unavailable("the node is stopping"))?;

    let route = first.route.clone();
    let messages = stream::once(async { Ok(first) }).chain(messages);
    // Every message carries its route. A message with a different route ends the stream, and so
    // does a malformed one.
    let requests = messages.map(move |message| match message {
        Ok(message) if message.route == route => message::read_append(message).ok(),
        Ok(_) | Err(_) => None,
    });

    // The stream also ends when the group is closed, or if the leader contradicts it.
    let gid = group.gid;
    let is_accepted = move |request: &AppendEntriesRequest<Types>| {
        let group = groups.cluster().and_then(|cluster| cluster.group(gid).ok());
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let ids = entries.chain(request.prev_log_id).chain(request.leader_commit);
        group.is_some_and(|group| group.accepts_history(&request.vote, ids))
    };
    let taken = move |request: &Option<_>| ready(request.as_ref().is_some_and(&is_accepted));
    let whole = while_space_lasts(requests.take_while(taken).filter_map(ready), &group);

    let (admit, mut permits) = mpsc::channel(UNACKNOWLEDGED_REQUESTS_MAX);
    let results = group.handle.append(admitted(whole, admit));
    let results = results.inspect(move |_| {
        let _released = permits.try_recv();
    });

    // A hung leader keeps its streams open, and they must not keep a closed replica on the disk.
    let replica = Arc::downgrade(&group);
    let full = Arc::downgrade(&group);
    let results = results.map(move |result| {
        let result = result.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        let group = replica.upgrade().ok_or_else(|| Status::unavailable("the group is closed"))?;
        if kind == Kind::Heartbeats && !reversion::check_heartbeat(&cluster, &group, &result) {
            return Err(Status::data_loss("this node has lost entries that it had acknowledged"));
        }

        *group.last_contact.lock() = result.is_ok().then(Instant::now);
        let awaits_commit = group.awaits_commit();
        Ok(peer::AppendResponse { awaits_commit, ..message::append_result(&result) })
    });

    let no_space = move || {
        let has_rejected = kind == Kind::Entries && full.upgrade()?.lacks_space();
        has_rejected.then(|| Status::resource_exhausted("this node's disk is full"))
    };
    Ok(Box::pin(ending_with(results, no_space)))
}

/// Appends an error to `results`, if there is one by then. After a plain end, openraft would keep
/// its entries in flight, and so could not purge them.
fn ending_with<T, E>(
    results: impl Stream<Item = Result<T, E>>,
    error: impl FnOnce() -> Option<E>,
) -> impl Stream<Item = Result<T, E>> {
    results.chain(stream::once(async { error().map(Err) }).filter_map(ready))
}

/// Passes on each request once the disk has the space for it. If that takes long, it ends with the
/// entries that fit, whose trims may free the space for the rest.
fn while_space_lasts<S>(requests: S, group: &Arc<Group>) -> impl Stream<Item = S::Item> + use<S>
where
    S: Stream<Item = AppendEntriesRequest<Types>>,
{
    let state = Some((Box::pin(requests), Arc::downgrade(group)));
    stream::unfold(state, |state| async move {
        let (mut requests, group) = state?;
        let mut request = requests.next().await?;
        for _ in 0..SPACE_POLLS_MAX {
            if request.entries.is_empty() || group.upgrade()?.admit_entries(&request.entries).await
            {
                return Some((request, Some((requests, group))));
            }
            tokio::time::sleep(SPACE_POLL_INTERVAL).await;
        }

        let admitted = group.upgrade()?.admit_first_entries(&request.entries).await;
        request.entries.truncate(admitted);
        (admitted > 0).then_some((request, None))
    })
}

/// Passes on each request once it fits into [`UNACKNOWLEDGED_BYTES_MAX`], and sends its permit to
/// `permits`. The receiver drops one permit for each response.
fn admitted(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + 'static,
    permits: mpsc::Sender<OwnedSemaphorePermit>,
) -> BoxStream<'static, AppendEntriesRequest<Types>> {
    let window = Arc::new(Semaphore::new(UNACKNOWLEDGED_BYTES_MAX as usize));
    let state = (Box::pin(requests), window, permits);
    Box::pin(stream::unfold(state, |(mut requests, window, permits)| async move {
        let request = requests.next().await?;
        let bytes: usize = request.entries.iter().map(state::payload_bytes).sum();
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(UNACKNOWLEDGED_BYTES_MAX);
        let permit = Arc::clone(&window).acquire_many_owned(bytes).await.ok()?;
        permits.send(permit).await.ok()?;
        Some((request, (requests, window, permits)))
    }))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use openraft::entry::RaftEntry;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::consensus::{Entry, EntryContent, Vote};

    /// Builds a request as openraft does, with the commit index at that time.
    fn request(entries: u64, committed: u64) -> AppendEntriesRequest<Types> {
        let id = |index| state::membership::log_id(1, NodeId(1), index);
        let entry = |index| Entry::new(id(index), EntryContent::Blank);
        AppendEntriesRequest {
            vote: Vote::new_committed(1, NodeId(1)),
            prev_log_id: None,
            entries: (1..=entries).map(entry).collect(),
            leader_commit: Some(id(committed)),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_for_entries_to_travel_with_but_not_for_long() {
        let (sender, requests) = mpsc::channel(8);
        let (requests, demand) = (ReceiverStream::new(requests), CommitDemand::default());
        let mut sent = Box::pin(holding_commits(requests, demand, NodeId(2)));
        let start = Instant::now();
        for made in [request(1, 1), request(0, 2), request(0, 3), request(2, 4), request(0, 5)] {
            sender.try_send(made).unwrap();
        }
        let mut next = async || {
            let request = sent.next().await?;
            let committed = request.leader_commit.map_or(0, |id| id.index);
            Some((request.entries.len(), committed, start.elapsed()))
        };
        assert_eq!(next().await, Some((1, 1, Duration::ZERO)));
        assert_eq!(next().await, Some((2, 4, Duration::ZERO)));
        assert_eq!(next().await, Some((0, 5, COMMIT_HELD_MAX)));
        sender.try_send(request(0, 6)).unwrap();
        drop(sender);
        assert_eq!(next().await, Some((0, 6, COMMIT_HELD_MAX)));
        assert_eq!(next().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_follower_whose_readers_wait_gets_commits_at_once() {
        let (sender, requests) = mpsc::channel(8);
        let (requests, demand) = (ReceiverStream::new(requests), CommitDemand::default());
        let mut sent = Box::pin(holding_commits(requests, demand.clone(), NodeId(2)));
        sender.try_send(request(0, 1)).unwrap();
        demand.record(NodeId(3), Duration::ZERO);
        assert!(sent.next().now_or_never().is_none());
        demand.record(NodeId(2), Duration::ZERO);
        assert!(sent.next().now_or_never().is_some(), "the held commit is released");
        sender.try_send(request(0, 2)).unwrap();
        assert!(sent.next().now_or_never().is_some(), "the next one is not held");
        tokio::time::sleep(Duration::from_secs(1)).await;
        sender.try_send(request(0, 3)).unwrap();
        assert!(sent.next().now_or_never().is_none(), "the demand has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_log_read_ends_although_the_connection_stops_polling() {
        let (finished, mut reads) = mpsc::channel(8);
        let slow_log = stream::iter(1..=2).zip(stream::repeat(finished));
        let slow_log = slow_log.then(|(index, finished)| async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            finished.try_send(index).unwrap();
            index
        });
        let mut requests = finishing_reads(Box::pin(slow_log));

        assert!(requests.next().now_or_never().is_none());
        tokio::time::sleep(Duration::from_secs(1)).await;

        assert_eq!(reads.try_recv(), Ok(1));
        assert!(reads.is_empty(), "the next read waits for the connection");
        assert_eq!(requests.collect::<Vec<_>>().await, [1, 2]);
    }

    #[tokio::test]
    async fn a_deposed_leader_is_polled_for_no_more_requests() {
        let leads = Cell::new(true);
        let polled = Cell::new(0);
        let endless = stream::repeat_with(|| polled.set(polled.get() + 1));
        let mut requests = Box::pin(while_leading(endless, || leads.get()));
        assert!(requests.next().await.is_some());
        leads.set(false);
        assert!(requests.next().await.is_none());
        assert_eq!(polled.get(), 1);
    }

    #[tokio::test]
    async fn a_follower_takes_more_entries_only_after_it_has_responded() {
        let requests = [4_usize << 20, 4 << 20, 9 << 20].map(|bytes| {
            let id = state::membership::log_id(1, NodeId(1), 1);
            let content = EntryContent::Normal(api::Payload(vec![0_u8; bytes].into()));
            AppendEntriesRequest::<Types> {
                entries: vec![Entry::new(id, content)],
                ..request(0, 0)
            }
        });
        let (admit, mut permits) = mpsc::channel(UNACKNOWLEDGED_REQUESTS_MAX);
        let mut taken = admitted(stream::iter(requests), admit);
        assert_eq!(taken.by_ref().take(2).count().await, 2);
        for _ in 0..2 {
            assert!(taken.next().now_or_never().is_none());
            drop(permits.try_recv().unwrap());
        }
        assert!(taken.next().await.is_some(), "a request above the limit is taken alone");
    }
}
