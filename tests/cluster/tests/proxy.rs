//! Proxy: do its clients get what the clients of a node get?

use std::fs::{self, File};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use api::wire::kv::kv_client::KvClient;
use api::wire::kv::{PutRequest, StreamRequests};
use futures::stream::pending;
use tests::authority::{Authority, Pair};
use tests::compose::printed;
use tests::deadline::until;
use tests::proxy::{Place, Proxy, proxy_leaf};
use tests::scrape::scrape;
use tests::slot::Slot;
use tests::upstream::Upstream;
use tests::{Cluster, binary};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// Longer than the proxy waits for a node.
const QUIET: Duration = Duration::from_secs(14);

#[tokio::test(flavor = "multi_thread")]
async fn limits_origins_and_quiet_streams_are_the_same_through_the_proxy() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::before(&cluster).await;
    tokio::join!(quiet_streams_last(&proxy), long_messages_have_a_code(&proxy));
    for (origin, status) in [("https://evil.example", "403"), (&proxy.base, "200")] {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "-sS", "-o", "/dev/null", "-w", "%{http_code}", "--cacert"]);
        curl.arg(&proxy.ca).args(["-H", &format!("Origin: {origin}")]);
        curl.args(["-H", "Rdb-Proxy-Host: evil.example", "-d", r#"{"action":"list collections"}"#]);
        assert_eq!(printed(curl.arg(format!("{}/command", proxy.base))), status, "{origin}");
    }
    let page = scrape(cluster.node(0)).await;
    assert!(page.value(r#"rdb_tls_cert_expiry_timestamp_seconds{role="proxy"}"#) > 0.0);
}

async fn quiet_streams_last(proxy: &Proxy) {
    let channel = proxy.channel().await;
    let stream = KvClient::new(channel.clone()).stream(pending::<StreamRequests>()).await;
    let watch = HealthClient::new(channel).watch(HealthCheckRequest::default()).await;
    let (mut stream, mut watch) = (stream.unwrap().into_inner(), watch.unwrap().into_inner());
    let start = Instant::now();
    while start.elapsed() < QUIET {
        assert!(stream.message().await.unwrap().is_some());
        assert!(watch.message().await.unwrap().is_some());
    }
}

async fn long_messages_have_a_code(proxy: &Proxy) {
    let mut client = KvClient::new(proxy.channel().await);
    for bytes in [3 << 20, 20 << 20] {
        let (collection, key, value) = ("c".to_owned(), "k".into(), vec![b'v'; bytes].into());
        let put = PutRequest { collection, key, value, ..PutRequest::default() };
        let refused = client.put(put).await.unwrap_err();
        let told = |name| refused.metadata().get(name).map(|value| value.to_str().unwrap());
        let told = (told("rdb-code"), told("rdb-applied"));
        assert_eq!(told, (Some("too_large"), Some("no")), "{bytes}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_tls_1_2_finds_a_cipher_for_an_rsa_certificate() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (cert, key) = (folder.path().join("rsa.crt"), folder.path().join("rsa.key"));
    let mut make = Command::new("openssl");
    make.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]);
    printed(make.arg("-keyout").arg(&key).arg("-out").arg(&cert));
    let proxy = Proxy::begin(&Place {
        folder: folder.path(),
        port: slot.https_port,
        ca: &cert,
        shows: Pair { cert: cert.clone(), key },
        nodes: [(); 5].map(|()| format!("127.0.0.1:{}", slot.peer_port)),
        binary: binary::path(),
    });
    until("a handshake", Duration::from_secs(30), async || {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "-sS", "--tls-max", "1.2", "--cacert"]).arg(&cert);
        let asked = curl.arg(format!("{}/metrics", proxy.base)).output().unwrap();
        if asked.status.success() { Ok(()) } else { Err(format!("{asked:?}")) }
    })
    .await;
}

/// Dropped, it is gone.
struct Gateway(Child);

impl Drop for Gateway {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_follows_its_file_and_a_node_that_goes_answers_what_it_has() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::found(folder.path(), "authority");
    let (old, new) = (Upstream::start(&authority).await, Upstream::start(&authority).await);
    let (file, log) = (folder.path().join("nodes"), folder.path().join("log"));
    let list = |address: &str| fs::write(&file, format!("rdb_replica_0={address}\n")).unwrap();
    list(&old.addresses[0]);
    let Pair { cert, key } = authority.issue("proxy", &proxy_leaf());
    let socket = format!("rdb-{}", old.addresses[0]);
    let mut command = binary::command();
    command.args(["gateway", "--listen", &socket, "--nodes-file"]).arg(&file);
    command.arg("--cert").arg(cert).arg("--key").arg(key).arg("--ca").arg(&authority.ca);
    let _gateway = Gateway(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
    let logged = async |words: &str| {
        until(words, Duration::from_secs(30), async || {
            let log = fs::read_to_string(&log).unwrap();
            if log.contains(words) { Ok(()) } else { Err(log) }
        })
        .await;
    };
    // All but the last byte. It is more than the gateway keeps, so a node has the request.
    let begin = async || {
        let mut stream = UnixStream::connect(format!("\0{socket:\0<107}")).await.unwrap();
        let head = "POST / HTTP/1.1\r\nconnection: close\r\ncontent-length: 2000001\r\n\r\n";
        stream.write_all(format!("{head}{}", "x".repeat(2_000_000)).as_bytes()).await.unwrap();
        stream
    };
    let finish = async |mut stream: UnixStream| {
        let mut answer = String::new();
        stream.write_all(b"x").await.unwrap();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        (old.heard().len(), new.heard().len())
    };
    logged("connected to a node").await;
    let begun = begin().await;
    list(&new.addresses[0]);
    logged("a new list of nodes is in use").await;
    list("nowhere");
    logged("`rdb_replica_0=nowhere`: it is not name=host:port").await;
    assert_eq!(finish(begin().await).await, (0, 1));
    assert_eq!(finish(begun).await, (1, 1));
}
