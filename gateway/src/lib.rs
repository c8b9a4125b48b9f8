//! Gateway: keeps a request until some node has answered it.
//!
//! The gateway sits between the proxy and the nodes, any of which can serve any request. It
//! gives each request an id. If a node dies, hangs or stops before it answers, the request goes
//! to another node with the same id. The cluster applies an id once, so the client notices
//! nothing.
//!
//! * `link`: the persistent connection to one node, and its health checks.
//! * `stream`: multiplexes small requests over one stream of that connection.
//! * `nodes`: follows the list of nodes, and picks the node for the next attempt.
//! * `asked`: a request, kept so that it can be sent again.
//! * `relay`: the retry loop.
//! * `answer`: reads a node's answer into memory.
//! * `buffer`: bytes that are charged to the memory budget.
//! * `refusal`: the gateway's own error answers.
//!
//! # Invariants
//!
//! * H7: a request that was lost with its node has the same id at the next one, which is told
//!   that it may have been carried out.
//! * H8: a request that crashes nodes reaches at most three of them.
//!
//! # Limits
//!
//! 1 MiB of a body that is sent again, and 256 MiB of bodies and answers together. The proxy
//! bounds how many requests there are and how long clients take for them.
//!
//! # Not here
//!
//! Requests are passed on without being parsed or validated. The path only decides the format of
//! the gateway's own errors, and marks gRPC calls, whose ids older nodes ignore.

mod answer;
mod asked;
mod buffer;
mod link;
mod nodes;
mod refusal;
mod relay;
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

/// More than the proxy accepts.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// After an error of accepting: descriptors come back as connections end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves the connections of the proxy, until dropped.
///
/// Each new connection to a node presents the current certificate in `tls`. Anyone who can
/// connect to `listener` is trusted as the proxy. A node that leaves `nodes` gets no more
/// requests, and answers those that it has.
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
                tokio::spawn(converse(stream, Arc::clone(&relay)));
            }
            Err(error) => {
                error!(%error, "accept no connections of the proxy for a moment");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// One connection of the proxy. It lasts as long as the proxy likes.
async fn converse(stream: UnixStream, relay: Arc<Relay>) {
    let answer = service_fn(move |request| {
        let relay = Arc::clone(&relay);
        async move {
            let (request, arrival) = linger::watch(request, ());
            let mut answer = relay.answer(request).await;
            arrival.sign(&mut answer);
            Ok::<_, Infallible>(answer)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX);
    // The proxy hung up or sent invalid HTTP. It sees either for itself.
    let _ended = http.serve_connection(TokioIo::new(stream), answer).await;
}
