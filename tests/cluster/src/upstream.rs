//! Mock nodes that record the requests that the proxy forwards.
//!
//! Five listeners present node certificates, record the head of each request and respond to it, so
//! that a test sees a request as a node would.

use std::fmt::Write;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api::wire::headers::STALLED;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Request, Response};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::NODES;
use crate::ca::{Leaf, TestCa};
use crate::client::install_crypto;
use crate::mock_node;
use crate::raw::read_identity;

/// The first attempt of a request to this path gets no response, as if the node had died.
pub const DIES: &str = "/dies";
/// Every attempt of a request to this path closes the connection without a response.
pub const KILLS: &str = "/kills";
/// The first attempt of a request to this path is rejected with the error code that follows it.
pub const REJECTS: &str = "/rejects/";
/// The first attempt of a request to this path gets no response, and its node reports a stall.
pub const STALLS: &str = "/stalls";

/// The listeners. Dropping this closes them.
#[derive(Debug)]
pub struct Upstream {
    /// Where they listen.
    pub addresses: [String; NODES],
    heads: Heads,
    _listening: JoinSet<()>,
}

/// The request heads received so far.
type Heads = Arc<std::sync::Mutex<Vec<String>>>;

impl Upstream {
    /// Starts them with certificates of this CA.
    pub async fn start(authority: &TestCa) -> Self {
        Self::start_as(authority, true).await
    }

    /// Starts the listeners. If `trusts_proxy` is false, they act as nodes without
    /// `https.client_ca`, which ignore the gateway's request ids.
    pub async fn start_as(authority: &TestCa, trusts_proxy: bool) -> Self {
        install_crypto();
        let (heads, mut listening, mut addresses) = (Heads::default(), JoinSet::new(), Vec::new());
        for node in 0..NODES {
            let name = format!("rdb_replica_{node}");
            let pair = authority.issue(&name, &Leaf::node(&name));
            let (chain, key) = read_identity(&pair.cert, &pair.key);
            #[expect(deprecated, reason = "the harness installs the process-wide provider")]
            let config = ServerConfig::builder().with_no_client_auth();
            let config = config.with_single_cert(chain, key);
            let mut config = config.expect("certificate and key fit");
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            addresses.push(listener.local_addr().expect("it is bound").to_string());
            let tls = Arc::new(config).into();
            listening.spawn(listen(listener, tls, Arc::clone(&heads), trusts_proxy));
        }
        let addresses = addresses.try_into().expect("there are five");
        Self { addresses, heads, _listening: listening }
    }

    /// The heads of all requests so far but the proxy's checks, in lower case.
    pub fn received(&self) -> Vec<String> {
        self.heads.lock().expect("no listener panics").clone()
    }
}

async fn listen(listener: TcpListener, tls: TlsAcceptor, heads: Heads, trusts_proxy: bool) {
    let mut connections = JoinSet::new();
    while let Ok((tcp, _)) = listener.accept().await {
        let (tls, heads) = (tls.clone(), Arc::clone(&heads));
        connections.spawn(async move {
            if let Ok(stream) = tls.accept(tcp).await {
                serve(stream, &heads, trusts_proxy).await;
            }
        });
    }
}

/// The faults that requests have caused on one connection.
#[derive(Default)]
struct Faults {
    died: Notify,
    is_stalled: AtomicBool,
}

/// Serves a connection until it closes, or a request simulates the node's death.
async fn serve(stream: TlsStream<TcpStream>, heads: &Heads, trusts_proxy: bool) {
    let faults = Arc::<Faults>::default();
    let heads = Arc::clone(heads);
    let shared = Arc::clone(&faults);
    let handler = move |request| respond(request, Arc::clone(&heads), Arc::clone(&shared));
    tokio::select! {
        () = mock_node::serve_as(trusts_proxy, stream, handler) => {}
        () = faults.died.notified() => {}
    }
}

async fn respond(
    request: Request<Bytes>,
    heads: Heads,
    faults: Arc<Faults>,
) -> Response<Full<Bytes>> {
    let head = written(&request);
    let is_first = record(&heads, &head);
    if head.contains(KILLS) || is_first && head.contains(DIES) {
        faults.died.notify_one();
        pending::<()>().await;
    }
    if is_first && head.contains(STALLS) {
        faults.is_stalled.store(true, Ordering::Relaxed);
        pending::<()>().await;
    }

    let code = request.uri().path().strip_prefix(REJECTS).filter(|_| is_first);
    let response = if let Some(code) = code {
        Response::builder().status(503).header("rdb-error", code).body(Full::default())
    } else if faults.is_stalled.load(Ordering::Relaxed) {
        Response::builder().header(STALLED, "true").body(Full::default())
    } else {
        Response::builder().body(Full::from("{}"))
    };
    response.expect("constants make a response")
}

/// Records the head, and returns whether this is the request's first attempt.
fn record(heads: &Heads, head: &str) -> bool {
    let mut heads = heads.lock().expect("no listener panics");
    let name = head.lines().find(|line| line.starts_with("rdb-proxy-request: "));
    let is_first = !heads.iter().any(|before| before.lines().any(|line| Some(line) == name));
    if !head.contains(" /readyz ") {
        heads.push(head.to_owned());
    }
    is_first
}

/// A request's head in lower case, a line for each header.
fn written(request: &Request<Bytes>) -> String {
    let (method, path) = (request.method(), request.uri().path());
    let mut head = format!("{method} {path} {:?}\n", request.version());
    for (name, value) in request.headers() {
        let _endless = writeln!(head, "{name}: {}", String::from_utf8_lossy(value.as_bytes()));
    }
    head.to_lowercase()
}
