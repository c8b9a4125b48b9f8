//! Sends requests to a peer over a stream that stays open, and that responds to them in order.
//!
//! A leader sends hundreds of these per second. A separate gRPC call for each would cost more than
//! the reads that they confirm.
//!
//! # Invariants
//!
//! * R4: a call never gets the response to an earlier request, even if that one was cancelled.

use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::transport::peers::DEPTH_MAX;

/// A stream to one peer. It must be replaced after a call has failed.
pub struct Exchange<Req, Resp> {
    /// The lock keeps the number of requests in step with their order on the stream.
    requests: Mutex<(mpsc::Sender<Req>, u64)>,
    /// The caller that holds the lock reads responses for all callers.
    responses: tokio::sync::Mutex<Responses<Resp>>,
}

struct Responses<Resp> {
    stream: BoxStream<'static, Result<Resp, Status>>,
    received: u64,
    last: Option<Resp>,
}

impl<Req, Resp: Clone + 'static> Exchange<Req, Resp> {
    /// Creates the stream. The first call opens it, with its request already queued, which saves a
    /// round trip.
    pub fn new<F>(open: impl FnOnce(ReceiverStream<Req>) -> F) -> Self
    where
        F: Future<Output = Result<Response<Streaming<Resp>>, Status>> + Send + 'static,
    {
        let (requests, outgoing) = mpsc::channel(2 * DEPTH_MAX);
        let opened = open(ReceiverStream::new(outgoing)).map_ok(Response::into_inner);
        let stream = opened.try_flatten_stream().fuse().boxed();
        let responses = Responses { stream, received: 0, last: None };
        Self { requests: Mutex::new((requests, 0)), responses: responses.into() }
    }

    /// Whether the stream can still take requests.
    pub fn is_open(&self) -> bool {
        !self.requests.lock().0.is_closed()
    }

    /// Sends a request and waits for its response. If calls overlap, the result may be the response
    /// to a later request.
    pub async fn call(&self, request: Req) -> Result<Resp, Status> {
        let ended = || Status::unavailable("the stream is closed or stalled");
        let number = {
            let (requests, sent) = &mut *self.requests.lock();
            requests.try_send(request).map_err(|_| ended())?;
            *sent += 1;
            *sent
        };
        let mut responses = self.responses.lock().await;
        while responses.received < number {
            responses.last = Some(responses.stream.next().await.ok_or_else(ended)??);
            responses.received += 1;
        }
        responses.last.clone().ok_or_else(ended)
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
    async fn a_late_response_is_not_matched_with_the_next_request() {
        let (wires, accepted) = mpsc::channel(2);
        let service = ReplicationServer::new(Slow);
        let incoming = ReceiverStream::new(accepted);
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
        let transport: Arc<dyn Transport> = Arc::new(Wires(wires));
        let peer = Peers::new(transport, "me", [].into()).unregistered("n2", "there");
        let mut client = ReplicationClient::new(peer.control.clone());
        let exchange = Exchange::new(|outgoing| async move { client.heartbeat(outgoing).await });
        let call = async |index| {
            let request = peer::AppendRequest { committed: Some(id(index)), ..Default::default() };
            exchange.call(request).await.unwrap().log_id.unwrap().index
        };
        assert!(tokio::time::timeout(SECOND / 2, call(1)).await.is_err());
        assert_eq!(call(2).await, 2);
        assert_eq!(tokio::join!(call(3), call(4), call(5)), (3, 4, 5));
    }
}
