//! An echo server that measures the cost of the proxy, TLS and HTTP without a database.
//!
//! One process runs five listeners behind the shipped proxy, each with a node's certificate. They
//! read the whole request and respond with as many bytes as a node would. A sixth listener serves
//! [`grpc`] without a proxy.

mod grpc;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response};
use load::{Connection, Operation, Target};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tests::binary;
use tests::ca::{Leaf, TestCa};
use tests::mock_node;
use tests::ports;
use tests::process::Process;
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::grpc::Nodes;
use crate::https::{self, HttpsConnection};
use crate::server::Server;

const NODES: u16 = 5;
/// The offset of the gRPC port, after the listeners' ports and the proxy's two.
const GRPC: u16 = NODES + 2;
/// A node's response to a put of 100 bytes.
const RESPONSE_BODY: &[u8] = concat!(
    r#"{"collection":"bench","key":"key-00000000","value":""#,
    "00000000000000000000000000000000000000000000000000",
    "00000000000000000000000000000000000000000000000000",
    r#""}"#,
)
.as_bytes();

/// The echo process and its proxy. Dropping this stops both.
pub(crate) struct Echo {
    server: Server,
    /// The gRPC listener.
    pub(crate) node: Nodes,
    _proxy: Proxy,
    _child: Process,
}

/// The arguments of the echo process.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory with the certificates.
    #[arg(long)]
    folder: PathBuf,
    /// The first listener's port.
    #[arg(long)]
    port: u16,
}

/// One client's connection to the proxy.
pub(crate) struct ToEcho(HttpsConnection);

impl Echo {
    pub(crate) async fn start(folder: &Path) -> Result<Self, String> {
        let authority = TestCa::new(folder, "ca");
        for n in 0..NODES {
            let name = node(n);
            let _files = authority.issue(&name, &Leaf::node(&name));
        }
        let port = ports::free(GRPC + 1)?;
        let own = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut command = Command::new(own);
        command.arg("echo").arg("--folder").arg(folder).args(["--port", &port.to_string()]);
        command.stdin(Stdio::null());
        let child = Process::start(&mut command)?;
        let proxy_config = ProxyConfig {
            folder,
            port: port + NODES,
            ca: &authority.ca,
            certificate: authority.issue("proxy", &proxy_leaf()),
            nodes: [0, 1, 2, 3, 4].map(|n| format!("127.0.0.1:{}", port + n)),
            binary: binary::path(),
        };
        let proxy = Proxy::start(&proxy_config).await;
        let server = https::server(proxy_config.port, &proxy.ca)?;
        let node = Nodes::at(&[format!("https://localhost:{}", port + GRPC)], &authority.ca, None)?;
        Ok(Self { server, node, _proxy: proxy, _child: child })
    }
}

impl Target for Echo {
    type Connection = ToEcho;

    async fn connect(&self) -> Result<ToEcho, String> {
        HttpsConnection::to(&self.server).await.map(ToEcho)
    }
}

impl Connection for ToEcho {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let body = format!(r#"{{"key":"{}","value":"{}"}}"#, operation.key(), operation.value());
        self.0.post("/command", body.as_bytes()).await.map(drop)
    }
}

/// Serves until the process is killed.
pub(crate) async fn serve(args: &Args) -> Result<(), String> {
    let mut listening = JoinSet::new();
    for n in 0..NODES {
        let tls = acceptor(&args.folder, &node(n))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port + n));
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|error| format!("listen on {address}: {error}"))?;
        listening.spawn(listen(listener, tls));
    }
    grpc::listen(&args.folder, &node(0), args.port + GRPC).await
}

async fn listen(listener: TcpListener, tls: TlsAcceptor) {
    while let Ok((tcp, _)) = listener.accept().await {
        let tls = tls.clone();
        tokio::spawn(async move {
            let _gone = tcp.set_nodelay(true);
            if let Ok(stream) = tls.accept(tcp).await {
                mock_node::serve(stream, respond).await;
            }
        });
    }
}

async fn respond(_: Request<Bytes>) -> Response<Full<Bytes>> {
    let body = Bytes::from_static(RESPONSE_BODY);
    let response =
        Response::builder().header(CONTENT_TYPE, "application/json").body(Full::new(body));
    response.expect("the response is valid")
}

fn acceptor(folder: &Path, name: &str) -> Result<TlsAcceptor, String> {
    let describe = |error: &dyn std::fmt::Display| format!("{name}: {error}");
    let path = |ending: &str| folder.join(format!("{name}.{ending}"));
    let chain = CertificateDer::from_pem_file(path("crt")).map_err(|error| describe(&error))?;
    let key = PrivateKeyDer::from_pem_file(path("key")).map_err(|error| describe(&error))?;
    #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| describe(&error))?
        .with_no_client_auth()
        .with_single_cert(vec![chain], key)
        .map_err(|error| describe(&error))?;
    // The proxy's checks speak HTTP/1.1, the gateway HTTP/2.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

fn node(n: u16) -> String {
    format!("rdb_replica_{n}")
}
