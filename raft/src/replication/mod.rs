//! Replication: entries from the leader to the others.
//!
//! One long-lived stream per group and follower, pipelined: the leader sends
//! without waiting, the follower answers in order once its log is on disk.
//! Heartbeats travel on another connection, so that bulk never delays them: see
//! [`crate::replication::heartbeat`].
//!
//! # Limits
//!
//! A message holds [`APPEND_BYTES_MAX`](api::limits::APPEND_BYTES_MAX) of
//! entries (the log's reader cuts there) and openraft's `max_payload_entries`.
//! A stream that stays silent is ended by the connection's pings.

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
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use api::GroupId;
use api::wire::peer;
use api::wire::peer::replication_client::ReplicationClient;
use api::wire::peer::replication_server::Replication;

use crate::consensus::message;
use crate::consensus::{AppendResult, Types};
use crate::group::link::{Link, unreachable};
use crate::group::registry::{GroupRegistry, peer_name};
use crate::transport::PeerName;
use crate::transport::peers::MESSAGE_BYTES_MAX;

/// How long opening a stream may take at least, however short heartbeats are.
const OPEN_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// How long a follower may wait to hear that entries it has are committed. The next
/// entries tell it as well, and so does the heartbeat for a read that a follower serves.
const COMMIT_HELD_MAX: Duration = Duration::from_millis(50);

/// What a follower answers to a stream of entries, in order.
pub type AppendResults<'a> = BoxStream<'a, Result<AppendResult, RPCError<Types>>>;

/// Opens the stream to a follower and feeds it.
pub async fn send_stream<'a, S>(
    link: &'a Link,
    mut requests: S,
    ttl: Duration,
) -> Result<AppendResults<'a>, RPCError<Types>>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    // After a failure openraft holds the first request back for a while. Who opened the
    // stream before it asks for one would dial a dead follower without a pause.
    let Some(first) = requests.next().await else { return Ok(Box::pin(stream::empty())) };
    let leads = link.leads_by(&first.vote);
    // Clients of moving shards wait until every node knows what the meta group has committed.
    let requests = match link.route().group == GroupId::META.0 {
        true => while_leading(requests, leads).left_stream(),
        false => holding_commits(while_leading(requests, leads)).right_stream(),
    };
    let requests = stream::once(ready(first)).chain(requests);
    let peer = link.peer()?;
    // It may have to connect first.
    let ttl = ttl.max(OPEN_TIMEOUT_MIN) + 3 * peer.round_trip();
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
    let opened = tokio::time::timeout(ttl, client.append(messages)).await;
    let responses = opened.map_err(unreachable)?.map_err(unreachable)?.into_inner();
    Ok(Box::pin(responses.map(move |response| match response {
        Ok(response) => reversion::check_append(
            link,
            message::read_append_result(response).map_err(unreachable)?,
        ),
        Err(status) => Err(RPCError::Network(NetworkError::from_string(status))),
    })))
}

/// A leader's requests as long as it is the leader.
///
/// openraft does not look whether it was deposed before it makes the next request of a
/// stream, and while a stream waits for its connection nobody ends it. It would find out
/// in time and make no request; but debug builds assert before that that the log they
/// read is the one they led with ("reversed range"). The vote for another is in the log
/// before any entry of that one's, so who asks the log first never gets there.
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

/// Leaves out requests without entries, which only tell what is committed, if another one
/// follows soon: each tells it. Without this, followers would be sent two requests for
/// every round of entries.
fn holding_commits(
    requests: impl Stream<Item = AppendEntriesRequest<Types>>,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    stream::unfold(Box::pin(requests.fuse()), |mut requests| async move {
        let mut request = requests.next().await?;
        let until = Instant::now() + COMMIT_HELD_MAX;
        while request.entries.is_empty() {
            match tokio::time::timeout_at(until, requests.next()).await {
                Ok(Some(next)) => request = next,
                Ok(None) | Err(_) => break,
            }
        }
        Some((request, requests))
    })
}

/// Takes entries and heartbeats from leaders.
pub struct ReplicationService(pub Arc<GroupRegistry>);

#[tonic::async_trait]
impl Replication for ReplicationService {
    type AppendStream = Responses;
    type HeartbeatStream = Responses;

    async fn append(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<Responses>, Status> {
        let results = self.take(request, Kind::Entries)?;
        let results = results.inspect(|_| CrashPoint::EntriesAcknowledging.reached());
        Ok(Response::new(Box::pin(results)))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<Responses>, Status> {
        self.take(request, Kind::Heartbeats).map(Response::new)
    }
}

type Responses = Pin<Box<dyn Stream<Item = Result<peer::AppendResponse, Status>> + Send>>;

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
    ) -> Result<Responses, Status> {
        let name = peer_name(&request)?;
        let groups = Arc::clone(&self.0);
        // The answer's head must not wait for the first message: the leader may
        // have nothing to send yet, and takes a silent stream for a dead one.
        let results = async move {
            match open(groups, &name, request.into_inner(), kind).await {
                Ok(results) => results,
                Err(status) => Box::pin(stream::once(async { Err(status) })),
            }
        };
        Ok(Box::pin(results.flatten_stream()))
    }
}

/// Finds the group of the stream's first message and lets it take in all of them.
async fn open(
    groups: Arc<GroupRegistry>,
    name: &PeerName,
    mut messages: Streaming<peer::AppendRequest>,
    kind: Kind,
) -> Result<Responses, Status> {
    let Some(first) = messages.message().await? else { return Ok(Box::pin(stream::empty())) };
    let group = groups.group_of(first.route.as_ref(), name)?;
    let cluster = groups.cluster().ok_or_else(|| Status::unavailable("the node stops"))?;
    let route = first.route.clone();
    let messages = stream::once(async { Ok(first) }).chain(messages);
    // Every frame names its route: one that strays from the stream's ends it,
    // and so does one that is not whole.
    let requests = messages.map(move |message| match message {
        Ok(message) if message.route == route => message::read_append(message).ok(),
        Ok(_) | Err(_) => None,
    });
    // Nor does a group that stops take any more.
    let gid = group.gid;
    let is_open = move || groups.cluster().is_some_and(|cluster| cluster.group(gid).is_ok());
    let taken = move |request: &Option<_>| ready(request.is_some() && is_open());
    let whole = requests.take_while(taken).filter_map(ready);
    let results = group.handle.append(Box::pin(whole));
    let results = results.map(move |result| match result {
        Ok(result)
            if kind == Kind::Heartbeats
                && !reversion::check_heartbeat(&cluster, &group, &result) =>
        {
            Err(Status::data_loss("this node has lost entries that it had acknowledged"))
        }
        Ok(result) => {
            *group.heard.lock() = result.is_ok().then(Instant::now);
            Ok(message::append_result(&result))
        }
        Err(fatal) => Err(Status::unavailable(fatal.to_string())),
    });
    Ok(Box::pin(results))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use api::NodeId;
    use openraft::entry::RaftEntry;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::consensus::{Entry, EntryContent, Vote};

    /// As openraft makes them: each tells what is committed by then.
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
        let (sender, requests) = tokio::sync::mpsc::channel(8);
        let mut sent = Box::pin(holding_commits(ReceiverStream::new(requests)));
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

    #[tokio::test]
    async fn a_deposed_leader_is_asked_for_no_more_requests() {
        let leads = Cell::new(true);
        let asked = Cell::new(0);
        let endless = stream::repeat_with(|| asked.set(asked.get() + 1));
        let mut requests = Box::pin(while_leading(endless, || leads.get()));
        assert!(requests.next().await.is_some());
        leads.set(false);
        assert!(requests.next().await.is_none());
        assert_eq!(asked.get(), 1);
    }
}
