//! Gateway: keeps a request until some node has answered it.
//!
//! It stands between the proxy, which speaks with clients, and the nodes, any of which
//! serves any request. A node may die, hang or stop with requests on it; what it had is
//! sent to another one under the same name, and nodes carry out a name once. So clients
//! of the proxy see nothing of it.
//!
//! * `line`: the connection to a node, kept open and looked after.
//! * `stream`: most requests share one, over that connection.
//! * `nodes`: whom to ask, and whom next.
//! * `asked`: a request that may be sent more than once.
//! * `relay`: from the first node that is asked to the last.
//! * `answer`: read whole at once, however slowly its client takes it.
//! * `budget`: is there memory for a body that is to be read whole?
//! * `refusal`: what the gateway itself has to say.
//!
//! # Invariants
//!
//! * H7: a request that was lost with its node has the same name at the next one, which is
//!   told that it may have been carried out.
//! * H8: one request cannot end more than three nodes.
//!
//! # Limits
//!
//! 1 MiB of a body that is sent again, and 256 MiB of bodies and answers together. The proxy
//! bounds how many requests there are and how long clients take for them.
//!
//! # Not here
//!
//! What a request means. Its head and its body pass as they are; nodes judge them. A call over
//! gRPC is known by its path, because it is refused in other words and older nodes do not know
//! its name.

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
use tokio::time::sleep;
use tonic::body::Body;
use tracing::error;

pub use link::Node;
use relay::Relay;

/// Longer heads than the proxy takes.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// After an error of accepting: descriptors come back as connections end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves the connections of the proxy, until dropped.
///
/// It shows nodes the certificate in `tls`, of which each new connection to a node takes the
/// newest. Whoever can connect to `listener` speaks for the proxy.
pub async fn serve(
    listener: &UnixListener,
    nodes: Vec<Node>,
    tls: Arc<Reloading<ClientConfig>>,
) -> Infallible {
    let relay = Arc::new(Relay::to(nodes, &tls));
    loop {
        match listener.accept().await {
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
    // The proxy hung up, or its request was none: it knows.
    let _ended = http.serve_connection(TokioIo::new(stream), answer).await;
}
