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

    // The stream is reused only after a success. The follower's openraft closes it after an error
    // response, and a stream that timed out may be stuck.
    let exchange = link.heartbeats.take().filter(Exchange::is_open).unwrap_or_else(|| {
        let mut client = ReplicationClient::new(peer.control.clone());
        Exchange::new(|heartbeats| async move { client.heartbeat(heartbeats).await })
    });

    let response = exchange.call(message);
    let response = tokio::time::timeout(ttl, response).await.map_err(unreachable)?;
    let result =
        message::read_append_result(response.map_err(unreachable)?).map_err(unreachable)?;
    link.heartbeats = result.is_ok().then_some(exchange);
    Ok(Box::pin(stream::once(async { Ok(result) })))
}
