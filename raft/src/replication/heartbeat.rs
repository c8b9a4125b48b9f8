//! Sends heartbeats, which tell a follower that its leader is alive and what is committed.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::OptionalSend;
use openraft::errors::RPCError;
use openraft::raft::AppendEntriesRequest;

use api::wire::peer::replication_client::ReplicationClient;

use crate::consensus::Types;
use crate::consensus::message;
use crate::group::link::{Link, unreachable};
use crate::replication::AppendResults;
use crate::transport::exchange::Exchange;

/// Sends one heartbeat, the first item of `requests`, and returns its result as a stream.
pub async fn send<'a, S>(
    link: &'a mut Link,
    mut requests: S,
    ttl: Duration,
) -> Result<AppendResults<'a>, RPCError<Types>>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    let Some(request) = requests.next().await else { return Ok(Box::pin(stream::empty())) };
    let message = message::append(link.route(), &request);
    let peer = link.peer()?;
    let open = async |beats| ReplicationClient::new(peer.control.clone()).heartbeat(beats).await;
    let response = Exchange::call(&mut link.heartbeats, message, open);
    let response = tokio::time::timeout(ttl, response).await.map_err(unreachable)?;
    let result =
        message::read_append_result(response.map_err(unreachable)?).map_err(unreachable)?;
    if result.is_err() {
        // The follower's openraft closes the stream after an error response.
        link.heartbeats = None;
    }
    Ok(Box::pin(stream::once(async { Ok(result) })))
}
