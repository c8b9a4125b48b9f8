//! Retries the proxy's requests on another node when a node fails.
//!
//! The gateway sits between the proxy and the nodes, any of which can serve any request. It gives
//! each request an id. If a node dies, stalls or stops before it responds, the gateway sends the
//! request to another node with the same id. The cluster applies an id at most once, so the client
//! does not notice the failure.
//!
//! * `link`: the persistent connection to one node, and its health checks.
//! * `stream`: multiplexes small requests over one stream of that connection.
//! * `avoidance`: keeps requests away from a node that has failed or delayed some.
//! * `nodes`: tracks the list of nodes and their time, and picks the node for the next attempt.
//! * `request`: buffers a request so that it can be sent again.
//! * `relay`: the retry loop.
//! * `response`: reads a node's response into memory.
//! * `buffer`: bytes that are charged to the memory budget.
//! * `error`: the gateway's own error responses.
//!
//! # Invariants
//!
//! * H7: a request that was lost with its node keeps its id on the next node, and is marked as
//!   possibly executed.
//! * H8: a request that crashes nodes reaches at most three of them.
//!
//! # Limits
//!
//! Only a body of up to 1 MiB, or 2.25 MiB in etcd's API, can be sent again. Buffered requests and
//! responses take at most 256 MiB together. The proxy limits the number of requests and how long a
//! client may take.
//!
//! # Scope
//!
//! The gateway neither parses nor validates requests. It uses the path only to choose the format of
//! its own errors, and to recognize gRPC calls, etcd's API and watches.
//! It buffers whole responses, so it rejects watches. The proxy sends those directly to the nodes.

mod avoidance;
mod buffer;
mod error;
mod link;
mod nodes;
mod relay;
mod request;
mod response;
mod stream;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use certificates::Reloading;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ClientConfig;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::body::Body;
use tracing::error;

pub use link::Node;
use relay::Relay;

/// The largest request head. It exceeds the proxy's own limit.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// The pause after a failed accept, during which closing connections can free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves the proxy's connections until the future is dropped.
///
/// Each new connection to a node presents the current certificate in `tls`. Anyone who can
/// connect to `listener` is trusted as the proxy. A node that is removed from `nodes` gets no new
/// requests, but completes those in flight.
pub async fn serve(
    listener: &UnixListener,
    mut nodes: watch::Receiver<Vec<Node>>,
    tls: Arc<Reloading<ClientConfig>>,
) -> Infallible {
    let relay = Arc::new(Relay::new(tls));
    relay.nodes.set(&nodes.borrow_and_update());

    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = nodes.changed() => {
                relay.nodes.set(&nodes.borrow_and_update());
                continue;
            }
        };

        match accepted {
            Ok((stream, _)) => {
                tokio::spawn(serve_proxy(stream, Arc::clone(&relay)));
            }
            Err(error) => {
                error!(%error, "cannot accept a connection from the proxy; retrying shortly");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves one connection from the proxy, without an idle timeout.
async fn serve_proxy(stream: UnixStream, relay: Arc<Relay>) {
    let service = service_fn(move |request| {
        let relay = Arc::clone(&relay);
        async move {
            let (request, arrival) = linger::watch(request, ());
            let mut response = relay.handle(request).await;
            arrival.set_connection_header(&mut response);
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX);
    // An error means that the proxy disconnected or sent invalid HTTP, which it notices itself.
    let _ended = http.serve_connection(TokioIo::new(stream), service).await;
}
