//! Tests which nodes connect to each other, over real sockets on loopback.

use std::fs;

use pki::{Ca, Leaf, Valid};
use tempfile::TempDir;

use super::*;

/// A certificate without a common name, for all nodes on 127.0.0.1.
fn shared_leaf() -> Leaf<'static> {
    Leaf { name: None, ..Leaf::node("127.0.0.1") }
}

/// A CA, and a folder for the files of the certificate that it issued last.
struct Fixture {
    ca: Ca,
    folder: TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { ca: Ca::generate(), folder: tempfile::tempdir().unwrap() }
    }

    fn files(&self, issuer: &Ca, leaf: &Leaf<'_>) -> Files {
        let store = |name: &str, pem: &str| {
            let path = self.folder.path().join(name);
            fs::write(&path, pem).unwrap();
            path
        };
        let issued = issuer.issue(leaf);
        Files {
            chain: store("tls.crt", &issued.cert.pem()),
            key: store("tls.key", &issued.key_pem),
            ca_bundle: Some(store("ca.crt", &self.ca.pem)),
            client_only_ca: None,
        }
    }

    async fn sharing(&self, name: &str, leaf: &Leaf<'_>) -> TlsTransport {
        listen(load_shared(self.files(&self.ca, leaf), name, "localhost:1").unwrap()).await
    }

    async fn not_sharing(&self, name: &str) -> TlsTransport {
        listen(load(self.files(&self.ca, &Leaf::node(name)), name).unwrap()).await
    }

    /// A node `n1` that skips the check of its own certificate.
    async fn unchecked(&self, issuer: &Ca, leaf: &Leaf<'_>) -> TlsTransport {
        let tls = Reloading::new(self.files(issuer, leaf), |read| {
            Ok(PeerTls {
                dial: read.client_for_shared(&SHARED_PROTOCOLS)?.into(),
                accept: read.server(Clients::Certified, &SHARED_PROTOCOLS)?.into(),
                own_name: "n1".to_owned(),
                is_shared: true,
            })
        });
        listen(tls.unwrap()).await
    }
}

async fn listen(tls: Arc<Reloading<PeerTls>>) -> TlsTransport {
    let known_ips = KnownIps::load(tempfile::tempdir().unwrap().path(), "");
    TlsTransport::new(TcpListener::bind("127.0.0.1:0").await.unwrap(), tls, known_ips)
}

/// What the two ends of a connection have concluded.
struct Outcome {
    dialed: Result<(), String>,
    caller: Result<String, String>,
}

async fn connect(from: &TlsTransport, name: &str, to: &TlsTransport) -> Outcome {
    connect_at(from, name, to.listener.local_addr().unwrap(), to).await
}

async fn connect_at(
    from: &TlsTransport,
    name: &str,
    address: SocketAddr,
    to: &TlsTransport,
) -> Outcome {
    let address = address.to_string();
    let accept = async { timeout(10 * CONNECT_TIMEOUT, to.accept()).await??.handshake().await };
    let (dialed, accepted) = tokio::join!(from.dial(name, &address), accept);
    Outcome {
        dialed: dialed.map(drop).map_err(|error| error.to_string()),
        caller: accepted.map(|accepted| accepted.name).map_err(|error| error.to_string()),
    }
}

#[tokio::test]
async fn nodes_that_share_a_certificate_notice_the_wrong_node_at_an_address() {
    let fixture = Fixture::new();
    let n0 = fixture.sharing("n0", &shared_leaf()).await;
    let n1 = fixture.sharing("n1", &shared_leaf()).await;
    let outcome = connect(&n0, "n1", &n1).await;
    assert_eq!(outcome.dialed, Ok(()));
    assert_eq!(outcome.caller.unwrap(), "n0");
    let error = connect(&n0, "n2", &n1).await.dialed.unwrap_err();
    assert!(error.contains("the remote end is n1"), "{error}");

    let namesake = fixture.sharing("n1", &Leaf::node("*.rdb.other.svc")).await;
    let error = connect(&n0, "n1", &namesake).await.dialed.unwrap_err();
    assert!(error.contains("is valid for neither n1 nor 127.0.0.1"), "{error}");
}

#[tokio::test]
async fn sharing_accepts_only_valid_node_certificates_in_either_direction() {
    let fixture = Fixture::new();
    let n0 = fixture.sharing("n0", &shared_leaf()).await;
    let with_role = |role| Leaf { role, ..Leaf::node("n1") };
    let other_ca = Ca::generate();
    for (issuer, leaf, words) in [
        (&fixture.ca, with_role(Some("client")), "has role client, not node"),
        (&fixture.ca, with_role(Some("admin")), "has role admin, not node"),
        (&fixture.ca, with_role(None), "has no role"),
        (&fixture.ca, Leaf { valid: Valid::Once, ..shared_leaf() }, "has expired"),
        (&other_ca, shared_leaf(), "does not trust"),
    ] {
        let other = fixture.unchecked(issuer, &leaf).await;
        let outgoing = connect(&n0, "n1", &other).await.dialed.unwrap_err();
        assert!(outgoing.contains(words), "{outgoing}");
        let incoming = connect(&other, "n0", &n0).await.caller.unwrap_err();
        assert!(incoming.contains(words), "{incoming}");
    }
}

#[tokio::test]
async fn a_node_that_does_not_share_knows_its_peers_only_by_their_certificates() {
    let fixture = Fixture::new();
    let n0 = fixture.not_sharing("n0").await;
    let n1 = fixture.sharing("n1", &Leaf::node("n1")).await;
    assert_eq!(connect(&n0, "n1", &n1).await.caller.unwrap(), "n0");
    assert_eq!(connect(&n1, "n0", &n0).await.caller.unwrap(), "n1");
    let n2 = fixture.sharing("n2", &Leaf::node("n1")).await;
    assert_eq!(connect(&n2, "n0", &n0).await.caller.unwrap(), "n1");
    assert!(connect(&n0, "n2", &n2).await.dialed.is_err());
}

#[test]
fn a_node_does_not_load_a_shared_certificate_that_leaves_it_out() {
    let fixture = Fixture::new();
    let files = fixture.files(&fixture.ca, &Leaf::node("*.rdb.prod.svc"));
    load_shared(files.clone(), "n0", "n0.rdb.prod.svc:7402").unwrap();
    let error = load_shared(files.clone(), "n0", "n0.rdb:7402").unwrap_err().to_string();
    assert!(error.contains("tls.crt is valid for neither n0 nor n0.rdb"), "{error}");
    let error = load(files, "n0").unwrap_err().to_string();
    assert!(error.contains("set peer.shared_cert"), "{error}");
}

/// Returns the node's port at an IP address that it does not listen on.
fn stale_address(node: &TlsTransport) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 2], node.listener.local_addr().unwrap().port()))
}

#[tokio::test]
async fn a_node_connects_back_to_a_caller_whose_listed_address_is_stale() {
    let fixture = Fixture::new();
    let moved = fixture.not_sharing("n1").await;
    let stale = stale_address(&moved);
    let n0 = fixture.not_sharing("n0").await;
    assert!(n0.dial("n1", &stale.to_string()).await.is_err());

    connect(&moved, "n0", &n0).await.caller.unwrap();

    assert_eq!(connect_at(&n0, "n1", stale, &moved).await.dialed, Ok(()));
}

#[tokio::test]
async fn a_dial_that_hangs_at_a_stale_address_uses_an_ip_that_is_learned_meanwhile() {
    let fixture = Fixture::new();
    let n0 = fixture.not_sharing("n0").await;
    let moved = fixture.not_sharing("n1").await;
    let address = stale_address(&moved).to_string();
    let silent = TcpListener::bind(&address).await.unwrap();
    let call_and_accept = async {
        let (mut hanging, _) = silent.accept().await.unwrap();
        connect(&moved, "n0", &n0).await.caller.unwrap();
        let mut received = Vec::new();
        let incoming = tokio::select! {
            biased;
            _ = hanging.read_to_end(&mut received) => panic!("the dial waited for its timeout"),
            incoming = moved.accept() => incoming.unwrap(),
        };
        (incoming.handshake().await.unwrap(), hanging)
    };
    let (dialed, (accepted, _hanging)) = tokio::join!(n0.dial("n1", &address), call_and_accept);
    assert!(dialed.is_ok());
    assert_eq!(accepted.name, "n0");
}

#[tokio::test]
async fn a_known_ip_does_not_wait_for_a_slow_lookup_of_the_same_address() {
    let fixture = Fixture::new();
    let n0 = fixture.not_sharing("n0").await;
    let n1 = fixture.not_sharing("n1").await;
    let socket = n1.listener.local_addr().unwrap();
    n0.known_ips.record_seen("n1", socket.ip());

    // Only the first lookup ends.
    let (answers, receiver) = std::sync::mpsc::sync_channel(1);
    let receiver = Mutex::new(receiver);
    let host =
        Host::with_resolver("n1.test", move || receiver.lock().recv().map_err(io::Error::other));
    answers.send(vec![socket]).unwrap();
    host.addresses(Duration::ZERO, 100 * CONNECT_TIMEOUT).await.unwrap();
    host.refresh(Duration::ZERO);

    let dial =
        Dial { name: "n1", address: &format!("n1.test:{}", socket.port()), host: host.into() };
    tokio::spawn(async move { n1.accept().await?.handshake().await });
    assert!(n0.dial_known(&dial).await.is_some());
}

#[tokio::test]
async fn the_ip_of_a_nat_neither_hides_the_listed_address_nor_passes_for_the_node() {
    let fixture = Fixture::new();
    let n0 = fixture.not_sharing("n0").await;
    let n1 = fixture.not_sharing("n1").await;
    let known = n0.known_ips().unwrap();
    let _silent = TcpListener::bind(stale_address(&n1)).await.unwrap();
    known.record_seen("n1", stale_address(&n1).ip());
    assert_eq!(connect(&n0, "n1", &n1).await.dialed, Ok(()));

    // n2 is down, and its connections came from the IP at which n1 listens.
    let down = SocketAddr::from(([127, 0, 0, 3], stale_address(&n1).port()));
    known.record_seen("n2", n1.listener.local_addr().unwrap().ip());
    let error = connect_at(&n0, "n2", down, &n1).await.dialed.unwrap_err();
    assert!(error.contains("refused"), "{error}");
    assert_eq!(n0.dial_error("n2", &down.to_string()), None);
    assert_eq!(known.seen("n2"), None);
}
