//! Forwards a call to the group's leader, in one hop.
//!
//! An attempt ends when the leader responds, when the connection breaks, or as soon as this node
//! learns of another leader: waiting for a deposed or paused one would waste the client's time. The
//! outcome of a call that was sent but got no response is unknown.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Code, Status};

use api::wire::peer;
use api::wire::peer::request_client::RequestClient;
use api::{CommandResult, CommandResults, GroupId, NodeId, Unavailable};
use state::membership::decode_log_id;

use crate::group::Leadership;
use crate::group::read_index::ReadIndex;
use crate::group::reader::ROUND_TRIPS;
use crate::group::view::Cluster;
use crate::request::confirmations::Confirmations;
use crate::request::query::{self, Query, Reply};
use crate::request::{ForwardStreams, reply_limit};
use crate::transport::peers::MESSAGE_BYTES_MAX;

/// How long a read round may take on the leader before the reader retries, plus its round trips.
const READ_ROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the commands to the leader to be proposed.
pub async fn propose(
    cluster: &Cluster,
    streams: &ForwardStreams,
    (group, leader): (GroupId, NodeId),
    leadership: watch::Receiver<Leadership>,
    commands: Vec<Bytes>,
    deadline: Instant,
) -> Result<Vec<CommandResult>, Unavailable> {
    let Some(peer) = cluster.peer(leader) else { return Err(Unavailable::NoLeader { group }) };
    let timeout = deadline.saturating_duration_since(Instant::now());
    let request = peer::ProposeRequest {
        route: Some(cluster.route(group, leader)),
        commands,
        timeout_ms: millis(timeout),
    };
    let call = streams.call(&peer, cluster.topology().cluster_version, request);
    let response = attempt(group, leader, leadership, timeout, call).await?;

    match response.result {
        Some(peer::propose_response::Result::Answers(encoded)) => {
            match CommandResults::decode(encoded) {
                Ok(results) => Ok(results.0),
                Err(_) => Err(Unavailable::Unknown { group, waited: timeout }),
            }
        }
        Some(peer::propose_response::Result::Refused(refused)) => {
            Err(translate_error(group, refused.into()))
        }
        None => Err(Unavailable::Unknown { group, waited: timeout }),
    }
}

/// Requests a read index from the leader. A read has no effect, so its errors are never unknown.
pub async fn read_index(
    cluster: Arc<Cluster>,
    group: GroupId,
    leader: NodeId,
    leadership: watch::Receiver<Leadership>,
    confirmations: Arc<Confirmations>,
) -> Result<ReadIndex, Unavailable> {
    let timeout = READ_ROUND_TIMEOUT + ROUND_TRIPS * cluster.round_trip();
    let call = async {
        Ok(match confirmations.confirm_with(leader).await {
            Some(read) => Ok(read),
            None => join_round(&cluster, group, leader, timeout).await,
        })
    };
    let result = attempt(group, leader, leadership, timeout, call).await;
    result.unwrap_or(Err(Unavailable::NoLeader { group }))
}

/// Gets a read index from the leader's next read round.
async fn join_round(
    cluster: &Cluster,
    group: GroupId,
    leader: NodeId,
    timeout: Duration,
) -> Result<ReadIndex, Unavailable> {
    let no_leader = Unavailable::NoLeader { group };
    let Some(peer) = cluster.peer(leader) else { return Err(no_leader) };
    let mut client = RequestClient::new(peer.control.clone());
    let request = peer::ReadIndexRequest {
        route: Some(cluster.route(group, leader)),
        timeout_ms: millis(timeout),
    };

    let Ok(response) = client.read_index(request).await else { return Err(no_leader) };
    let response = response.into_inner();
    let entry = response.entry.as_ref().map(decode_log_id);

    match response.result {
        Some(peer::read_index_response::Result::Index(_)) => entry.map(Into::into).ok_or(no_leader),
        Some(peer::read_index_response::Result::Refused(refused)) => {
            Err(match translate_error(group, refused.into()) {
                // The leader's round timed out; the reader here may have time left.
                Unavailable::Unknown { .. } | Unavailable::Expired { .. } => no_leader,
                error => error,
            })
        }
        None => Err(no_leader),
    }
}

/// Runs a query on another node's replica.
pub(super) async fn read(
    cluster: &Cluster,
    group: GroupId,
    replica: NodeId,
    query: &Query,
    timeout: Duration,
) -> Result<Reply, Unavailable> {
    let no_leader = || Unavailable::NoLeader { group };
    let peer = cluster.peer(replica).ok_or_else(no_leader)?;
    let mut client =
        RequestClient::new(peer.read.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let request = query.encode(cluster.route(group, replica), millis(timeout));
    let response = tokio::time::timeout(timeout, client.read(reply_limit::request(request))).await;
    let reply = response.ok().and_then(reply_limit::reply).and_then(query::decode_reply);
    reply.ok_or_else(no_leader)?.map_err(|error| translate_error(group, error))
}

/// Translates an error from the leader. That the *leader* is stopping or not ready is no reason to
/// fail this node's client, because another node will take over.
fn translate_error(group: GroupId, error: Unavailable) -> Unavailable {
    match error {
        Unavailable::Stopping | Unavailable::NotReady { .. } => Unavailable::NoLeader { group },
        other => other,
    }
}

/// Runs one call until it returns, times out, or another node becomes leader.
async fn attempt<T>(
    group: GroupId,
    leader: NodeId,
    mut leadership: watch::Receiver<Leadership>,
    timeout: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Unavailable> {
    let unknown = Unavailable::Unknown { group, waited: timeout };
    let deposed = leadership.wait_for(|now| now.leader.is_some_and(|other| other != leader));
    tokio::select! {
        biased;
        result = call => match result {
            Ok(response) => Ok(response),
            Err(status) if was_not_sent(&status) => Err(Unavailable::NoLeader { group }),
            Err(status) => {
                tracing::debug!(%group, %leader, %status, "a forwarded call got no response");
                Err(unknown)
            }
        },
        _ = deposed => Err(unknown),
        () = tokio::time::sleep(timeout) => Err(unknown),
    }
}

/// Whether a failed call certainly did not reach the leader's log: there was no connection to send
/// it on, or the leader rejected it before proposing.
fn was_not_sent(status: &Status) -> bool {
    if matches!(status.code(), Code::PermissionDenied | Code::FailedPrecondition) {
        return true;
    }
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_stops_is_one_that_is_not_there() {
        let group = GroupId(3);
        assert_eq!(translate_error(group, Unavailable::Stopping), Unavailable::NoLeader { group });
        let busy = Unavailable::Busy { group };
        assert_eq!(translate_error(group, busy.clone()), busy);
    }
}
