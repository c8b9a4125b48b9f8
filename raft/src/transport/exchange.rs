//! Sends requests to a peer one at a time, over a stream that stays open.
//!
//! A leader sends hundreds of these per second. A separate gRPC call for each would cost more than
//! the reads that they confirm.
//!
//! # Invariants
//!
//! * R4: a response is matched only with its own request. One request is in flight at a time, and a
//!   stream is never reused after a call on it was cancelled.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// An open stream to one peer, with no request in flight.
pub struct Exchange<Req, Resp> {
    requests: mpsc::Sender<Req>,
    responses: Streaming<Resp>,
}

impl<Req, Resp> Exchange<Req, Resp> {
    /// Sends a request and waits for its response. Reuses the stream in `last` if there is one, and
    /// otherwise calls `open`.
    pub async fn call(
        last: &mut Option<Self>,
        request: Req,
        open: impl AsyncFnOnce(ReceiverStream<Req>) -> Result<Response<Streaming<Resp>>, Status>,
    ) -> Result<Resp, Status> {
        let ended = || Status::unavailable("the peer closed the stream");
        // Take the stream out of `last`: cancellation then drops it, so a late response cannot
        // match the next request (R4).
        let mut exchange = match last.take().filter(|exchange| !exchange.requests.is_closed()) {
            Some(exchange) => {
                exchange.requests.send(request).await.map_err(|_| ended())?;
                exchange
            }
            None => {
                // Queued before the stream opens, which saves a round trip.
                let (requests, outgoing) = mpsc::channel(1);
                requests.try_send(request).map_err(|_| ended())?;
                let responses = open(ReceiverStream::new(outgoing)).await?.into_inner();
                Self { requests, responses }
            }
        };
        let response = exchange.responses.message().await?.ok_or_else(ended)?;
        *last = Some(exchange);
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::time::Duration;

    use api::wire::peer;
    use api::wire::peer::replication_client::ReplicationClient;
    use api::wire::peer::replication_server::{Replication, ReplicationServer};
    use futures::{Stream, StreamExt};
    use tokio::io::DuplexStream;
    use tonic::Request;
    use tonic::transport::Server;

    use super::*;
    use crate::transport::peers::Peers;
    use crate::transport::{BoxFuture, BoxStream, Incoming, Transport};

    const SECOND: Duration = Duration::from_secs(1);

    /// Echoes each request's index, and delays the first response by a second.
    struct Slow;

    type Responses = Pin<Box<dyn Stream<Item = Result<peer::AppendResponse, Status>> + Send>>;

    #[tonic::async_trait]
    impl Replication for Slow {
        type AppendStream = Responses;
        type HeartbeatStream = Responses;

        async fn append(
            &self,
            _: Request<Streaming<peer::AppendRequest>>,
        ) -> Result<Response<Responses>, Status> {
            Err(Status::unimplemented("entries"))
        }

        async fn heartbeat(
            &self,
            requests: Request<Streaming<peer::AppendRequest>>,
        ) -> Result<Response<Responses>, Status> {
            Ok(Response::new(Box::pin(requests.into_inner().then(async |request| {
                let log_id = request?.committed;
                if log_id == Some(id(1)) {
                    tokio::time::sleep(SECOND).await;
                }
                Ok(peer::AppendResponse { log_id, ..Default::default() })
            }))))
        }
    }

    /// An in-memory transport.
    struct Wires(mpsc::Sender<io::Result<DuplexStream>>);

    impl Transport for Wires {
        fn dial<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
            let (near, far) = tokio::io::duplex(1 << 16);
            self.0.try_send(Ok(far)).unwrap();
            Box::pin(async { Ok(Box::new(near) as BoxStream) })
        }

        fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
            Box::pin(std::future::pending())
        }
    }

    fn id(index: u64) -> peer::LogId {
        peer::LogId { index, ..Default::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn r4_a_late_response_is_not_matched_with_the_next_request() {
        let (wires, accepted) = mpsc::channel(2);
        let service = ReplicationServer::new(Slow);
        let incoming = ReceiverStream::new(accepted);
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
        let transport: Arc<dyn Transport> = Arc::new(Wires(wires));
        let peer = Peers::new(transport, "me", [].into()).unregistered("n2", "there");
        let open =
            async |outgoing| ReplicationClient::new(peer.control.clone()).heartbeat(outgoing).await;
        let request =
            |index| peer::AppendRequest { committed: Some(id(index)), ..Default::default() };
        let mut exchange = None;
        let late = Exchange::call(&mut exchange, request(1), open);
        assert!(tokio::time::timeout(SECOND / 2, late).await.is_err());
        for index in 2..4 {
            let response = Exchange::call(&mut exchange, request(index), open).await.unwrap();
            assert_eq!(response.log_id, Some(id(index)));
            assert!(exchange.is_some(), "the stream is kept for the next request");
        }
    }
}
