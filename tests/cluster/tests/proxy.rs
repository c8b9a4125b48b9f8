//! Tests that clients see the same behavior through the proxy as at a node.

use std::fs::{self, File};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use api::wire::kv::kv_client::KvClient;
use api::wire::kv::{PutRequest, StreamRequests};
use futures::stream::pending;
use serde_json::{Value, json};
use tests::ca::{Pair, TestCa};
use tests::compose::{printed, root};
use tests::deadline::until;
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};
use tests::scrape::scrape;
use tests::slot::Slot;
use tests::upstream::{DIES, KILLS, Upstream};
use tests::{Client, Cluster, Credentials, Protocol, binary};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// Longer than the proxy waits for a node.
const QUIET: Duration = Duration::from_secs(14);

#[tokio::test(flavor = "multi_thread")]
async fn limits_origins_and_quiet_streams_are_the_same_through_the_proxy() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    tokio::join!(quiet_streams_last(&proxy), long_messages_have_a_code(&proxy));
    for (origin, status) in [("https://evil.example", "403"), (&proxy.base, "200")] {
        let mut curl = curl(&proxy);
        curl.args(["-o", "/dev/null", "-w", "%{http_code}", "-H", &format!("Origin: {origin}")]);
        curl.args(["-H", "Rdb-Proxy-Host: evil.example", "-d", r#"{"action":"list collections"}"#]);
        assert_eq!(printed(curl.arg(format!("{}/command", proxy.base))), status, "{origin}");
    }
    foreign_pages_are_rejected_beside_the_gateway(&proxy);
    let page = scrape(cluster.node(0)).await;
    assert!(page.value(r#"rdb_tls_cert_expiry_timestamp_seconds{role="proxy"}"#) > 0.0);
}

fn foreign_pages_are_rejected_beside_the_gateway(proxy: &Proxy) {
    for (path, header) in [
        ("/rdb.v1.Kv/Stream", "Content-Type: text/plain"),
        ("/rdb.v1.Kv/Stream", "Rdb-Client: page"),
        ("/rdb.v1.Kv/Put", "Content-Type: text/plain"),
        ("/grpc.health.v1.Health/Check", "Content-Type: text/plain"),
    ] {
        for (origin, status) in [("https://evil.example", "403"), (&proxy.base, "200")] {
            let mut curl = curl(proxy);
            curl.args(["-o", "/dev/null", "-w", "%{http_code}", "-d", "", "-H", header]);
            curl.args(["-H", &format!("Origin: {origin}"), &format!("{}{path}", proxy.base)]);
            assert_eq!(printed(&mut curl), status, "{path} from {origin} with {header}");
        }
    }
}

fn curl(proxy: &Proxy) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--noproxy", "*", "-sS", "--cacert"]).arg(&proxy.ca);
    curl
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
        let rejected = client.put(put).await.unwrap_err();
        let metadata = |name| rejected.metadata().get(name).map(|value| value.to_str().unwrap());
        let metadata = (metadata("rdb-code"), metadata("rdb-applied"));
        assert_eq!(metadata, (Some("too_large"), Some("no")), "{bytes}: {rejected:?}");
    }
}

/// A stream of server-sent events.
struct Events {
    response: reqwest::Response,
    unread: String,
}

impl Events {
    async fn open(proxy: &Proxy, protocol: Protocol, path: &str, last_id: Option<&str>) -> Self {
        let ca = reqwest::Certificate::from_pem(&fs::read(&proxy.ca).unwrap()).unwrap();
        let http = reqwest::Client::builder().tls_certs_only([ca]).no_proxy();
        let http = if protocol == Protocol::Http1 { http.http1_only() } else { http };
        let http = http.timeout(Duration::from_secs(120)).build().unwrap();
        let mut request = http.get(format!("{}{path}", proxy.base));
        if let Some(id) = last_id {
            request = request.header("last-event-id", id);
        }
        let response = request.header("accept-encoding", "gzip").send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert!(!response.headers().contains_key("content-encoding"));
        Self { response, unread: String::new() }
    }

    /// Returns the next message's id and data.
    async fn next(&mut self) -> (String, Value) {
        while !self.unread.contains("\n\n") {
            let chunk = self.response.chunk().await.unwrap().expect("the stream continues");
            self.unread += str::from_utf8(&chunk).unwrap();
        }
        let message: String = self.unread.drain(..self.unread.find("\n\n").unwrap() + 2).collect();
        let field = |name| message.lines().find_map(|line| line.strip_prefix(name));
        let data = serde_json::from_str(field("data: ").unwrap()).unwrap();
        (field("id: ").unwrap_or_default().to_owned(), data)
    }

    /// Skips progress messages, and returns the next message's id and first event.
    async fn change(&mut self) -> (String, Value) {
        loop {
            let (id, data) = self.next().await;
            if let Some(event) = data["events"].as_array().unwrap().first() {
                return (id, event.clone());
            }
        }
    }
}

/// Each message is read before the next write is made, so the proxy cannot have buffered it.
#[tokio::test(flavor = "multi_thread")]
async fn watches_transactions_leases_and_locks_work_through_the_proxy() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let client = proxy.client(Protocol::Http1);
    let send = async |method, path: &str, body: String, status| {
        let response = client.request(method, path, body).await.unwrap();
        assert_eq!(response.status, status, "{method} {path}: {}", response.text());
        if status == 204 { Value::Null } else { response.json() }
    };
    until("an ordered collection", Duration::from_secs(30), async || {
        let created = client.request("PUT", "/v1/collections/c", r#"{"layout":"ordered"}"#).await;
        created.map_err(|none| none.why).and_then(|it| match it.status {
            200 | 201 => Ok(()),
            _ => Err(it.text()),
        })
    })
    .await;
    send("PATCH", "/v1/collections/c", json!({"history": {}}).to_string(), 204).await;
    let mut watch = Events::open(&proxy, Protocol::Http1, "/v1/watch/c?key=a", None).await;
    assert_eq!(watch.next().await.1["events"], json!([]));

    let lease = send("POST", "/v1/leases/c?ttl_ms=600000", String::new(), 201).await;
    let lease = lease["lease"].as_str().unwrap();
    let txn = json!({"then": [{"put": {"key": "a", "value": "1", "lease": lease}}]});
    let revision = send("POST", "/v1/txn/c", txn.to_string(), 200).await["revision"].clone();
    let (id, put) = watch.change().await;
    assert_eq!((&put["value"], &put["version"]), (&json!("1"), &revision));
    drop(watch);

    let mut holders = Events::open(&proxy, Protocol::Http2, "/v1/locks/c/l?watch=true", None).await;
    assert_eq!(holders.next().await.1, json!({"holder": null}));
    let held = send("POST", &format!("/v1/locks/c/l?lease={lease}"), String::new(), 200).await;
    while holders.next().await.1["holder"]["token"] != held["token"] {}

    send("DELETE", &format!("/v1/leases/c/{lease}"), String::new(), 204).await;
    let mut watch = Events::open(&proxy, Protocol::Http2, "/v1/watch/c?key=a", Some(&id)).await;
    let (_, delete) = watch.change().await;
    assert_eq!((&delete["type"], &delete["cause"]), (&json!("delete"), &json!("lease")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_source_gets_a_stream_without_events_while_no_node_is_up() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    cluster.nodes.iter().for_each(tests::Node::kill);
    let get = |path: &str| {
        let curl = format!("curl -si --cacert {} -H Accept:text/event-stream", proxy.ca.display());
        cluster.shell(&format!("{curl} '{}{path}'", proxy.base)).out
    };
    until("the proxy's 503", Duration::from_secs(60), async || {
        let response = get("/v1/watch/c?format=ndjson");
        if response.starts_with("HTTP/2 503") { Ok(()) } else { Err(response) }
    })
    .await;
    for path in ["/v1/watch/c", "/v1/locks/c/l?watch=true"] {
        let response = get(path);
        for part in ["HTTP/2 200", "content-type: text/event-stream", "rdb-error: no_node"] {
            assert!(response.contains(part) && !response.contains("data:"), "{response}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_watches_bypass_the_gateway_and_its_retries() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestCa::new(folder.path(), "authority");
    let upstream = Upstream::start(&issuer).await;
    let proxy = Proxy::start(&ProxyConfig {
        folder: folder.path(),
        port: slot.https_port,
        ca: &issuer.ca,
        certificate: issuer.issue("proxy", &proxy_leaf()),
        nodes: upstream.addresses.clone(),
        binary: binary::path(),
    })
    .await;
    let client = proxy.client(Protocol::Http1);
    let heads = async |method, path: &str| {
        let before = upstream.received().len();
        assert_eq!(client.request(method, path, "").await.unwrap().status, 200, "{path}");
        upstream.received().split_off(before)
    };
    let id = |head: &str| {
        head.lines().find_map(|line| line.strip_prefix("rdb-proxy-request: ")).map(str::to_owned)
    };
    for (method, path) in [
        ("GET", "/v1/watch/c"),
        ("GET", "/v1/locks/c/l?watch=%74rue"),
        ("POST", "/rdb.v1.Watch/Watch"),
        ("POST", "/rdb.v1.Lock/Observe"),
    ] {
        let [head] = &heads(method, path).await[..] else { panic!("{path} was resent") };
        assert!(id(head).is_none() && head.contains("x-forwarded-for: "), "{head}");
    }
    for (method, path) in
        [("PATCH", "/v1/collections"), ("POST", "/v1/locks/c"), ("POST", "/rdb.v1.Lease")]
    {
        let heads = heads(method, &format!("{path}{DIES}")).await;
        let [first, second] = &heads[..] else { panic!("{path}: {heads:?}") };
        assert!(id(first).is_some() && id(first) == id(second), "{heads:?}");
    }
    // On a reused connection, HAProxy disconnects instead, which makes the client retry.
    let client = proxy.client(Protocol::Http1);
    let lost = client.request("GET", &format!("/v1/watch{KILLS}"), "").await.unwrap();
    assert_eq!((lost.status, lost.header("rdb-applied")), (502, "no"), "{lost:?}");
    // The method's path is fixed, so a header tells the mock to die.
    let credentials = Credentials { token: Some(KILLS.to_owned()), ..Credentials::default() };
    let client = Client::with_credentials(&proxy.base, &proxy.ca, Protocol::Http1, &credentials);
    let lost = client.call("rdb.v1.Watch/Watch", b"").await.unwrap();
    assert_eq!(lost.header("grpc-status"), "14", "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_tls_1_2_finds_a_cipher_for_an_rsa_certificate() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (cert, key) = (folder.path().join("rsa.crt"), folder.path().join("rsa.key"));
    let mut make = Command::new("openssl");
    make.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]);
    printed(make.arg("-keyout").arg(&key).arg("-out").arg(&cert));
    let proxy = Proxy::begin(&ProxyConfig {
        folder: folder.path(),
        port: slot.https_port,
        ca: &cert,
        certificate: Pair { cert: cert.clone(), key },
        nodes: [(); 5].map(|()| format!("127.0.0.1:{}", slot.peer_port)),
        binary: binary::path(),
    });
    until("a handshake", Duration::from_secs(30), async || {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "-sS", "--tls-max", "1.2", "--cacert"]).arg(&cert);
        let output = curl.arg(format!("{}/metrics", proxy.base)).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_forwards_a_subject_as_utf8_whatever_its_string_type() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name);
    let issuer = TestCa::new(folder.path(), "authority");
    let upstream = Upstream::start(&issuer).await;
    // OpenSSL's default mask picks the narrowest type: Printable, Teletex or BMP.
    fs::write(file("cnf"), "[req]\ndistinguished_name=dn\nstring_mask=default\n[dn]\n").unwrap();
    let subjects = [
        ("/OU=client/CN=web_1", Some("web_1")),
        ("/CN=b\u{fc}ro 1/OU=client/O=x", Some("b\u{fc}ro 1")),
        ("/OU=client+CN=\u{6164}\u{6d69}", Some("\u{6164}\u{6d69}")),
        (
            r#"/O=x,CN=a/OU=client/CN=#b\\,OU=admin\+%2C"\\/L=y\+OU=admin"#,
            Some(r#"#b\,OU=admin+%2C"\"#),
        ),
        ("/OU=client/O=CN=a", None),
    ];
    // Each is its own issuer, and the proxy trusts them all.
    let mut trusted = fs::read(&issuer.ca).unwrap();
    for (number, (subject, _)) in subjects.iter().enumerate() {
        let mut make = Command::new("openssl");
        make.current_dir(&folder).args(["req", "-x509", "-config", "cnf", "-utf8", "-nodes"]);
        make.args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-multivalue-rdn"]);
        make.args(["-subj", subject, "-keyout", &format!("{number}.key")]);
        printed(make.args(["-out", &format!("{number}.crt")]));
        trusted.extend(fs::read(file(&format!("{number}.crt"))).unwrap());
    }
    fs::write(file("trusted.crt"), trusted).unwrap();
    let proxy = Proxy::start(&ProxyConfig {
        folder: folder.path(),
        port: slot.https_port,
        ca: &file("trusted.crt"),
        certificate: issuer.issue("proxy", &proxy_leaf()),
        nodes: upstream.addresses.clone(),
        binary: binary::path(),
    })
    .await;
    for (number, (subject, name)) in subjects.into_iter().enumerate() {
        let (cert, key) = (file(&format!("{number}.crt")), file(&format!("{number}.key")));
        printed(curl(&proxy).arg("--cert").arg(cert).arg("--key").arg(key).arg(&proxy.base));
        let head = upstream.received().pop().unwrap();
        let forwarded = |field: &str| {
            let prefix = format!("x-forwarded-client-{field}: ");
            let value = head.lines().find_map(|line| line.strip_prefix(&prefix))?;
            let url = reqwest::Url::parse(&format!("https://x/?value={value}")).unwrap();
            url.query_pairs().next().map(|(_, value)| value.into_owned())
        };
        // The upstream records heads in lower case.
        assert_eq!(
            forwarded("name").map(|it| it.to_lowercase()),
            name.map(str::to_lowercase),
            "{subject}"
        );
        assert_eq!(forwarded("role").as_deref(), Some("client"), "{subject}");
    }
}

#[test]
fn the_proxys_error_pages_are_problem_documents() {
    for entry in fs::read_dir(root().join("deploy/errors")).unwrap() {
        let page = fs::read_to_string(entry.unwrap().path()).unwrap();
        let (head, body) = page.split_once("\r\n\r\n").unwrap();
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        assert_eq!(header("Content-Length: "), body.len().to_string(), "{page}");
        if header("Content-Type: ") == "application/grpc" {
            continue;
        }
        let problem: serde_json::Value = serde_json::from_str(body).unwrap();
        if header("Content-Type: ") == "application/json" {
            let code = if header("Rdb-Error: ") == "busy" { 8 } else { 14 };
            assert_eq!(problem["code"], code, "etcd's clients expect this code");
            continue;
        }
        assert_eq!(header("Content-Type: "), "application/problem+json");
        assert_eq!(problem["code"], header("Rdb-Error: "));
        assert_eq!(problem["applied"], header("Rdb-Applied: "));
        assert!(header("HTTP/1.1 ").starts_with(&problem["status"].to_string()), "{page}");
    }
}

/// A gateway process that is killed on drop.
struct Gateway(Child);

impl Drop for Gateway {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_follows_its_file_and_a_removed_node_finishes_its_requests() {
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestCa::new(folder.path(), "authority");
    let (old, new) = (Upstream::start(&issuer).await, Upstream::start(&issuer).await);
    let (file, log) = (folder.path().join("nodes"), folder.path().join("log"));
    let list = |address: &str| fs::write(&file, format!("rdb_replica_0={address}\n")).unwrap();
    list(&old.addresses[0]);
    let Pair { cert, key } = issuer.issue("proxy", &proxy_leaf());
    let socket = format!("rdb-{}", old.addresses[0]);
    let mut command = binary::command();
    command.args(["gateway", "--listen", &socket, "--nodes-file"]).arg(&file);
    command.arg("--cert").arg(cert).arg("--key").arg(key).arg("--ca").arg(&issuer.ca);
    let _gateway = Gateway(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
    let logged = async |words: &str| {
        until(words, Duration::from_secs(30), async || {
            let log = fs::read_to_string(&log).unwrap();
            if log.contains(words) { Ok(()) } else { Err(log) }
        })
        .await;
    };
    // Sends all but the last byte. That exceeds the gateway's buffer, so a node has the request.
    let begin = async || {
        let mut stream = UnixStream::connect(format!("\0{socket:\0<107}")).await.unwrap();
        let head = "POST / HTTP/1.1\r\nconnection: close\r\ncontent-length: 2000001\r\n\r\n";
        stream.write_all(format!("{head}{}", "x".repeat(2_000_000)).as_bytes()).await.unwrap();
        stream
    };
    let finish = async |mut stream: UnixStream| {
        let mut response = String::new();
        stream.write_all(b"x").await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        (old.received().len(), new.received().len())
    };
    logged("connected to a node").await;
    let begun = begin().await;
    list(&new.addresses[0]);
    logged("a new list of nodes is in use").await;
    list("nowhere");
    logged("`rdb_replica_0=nowhere`: expected name=host:port").await;
    assert_eq!(finish(begin().await).await, (0, 1));
    assert_eq!(finish(begun).await, (1, 1));
}
