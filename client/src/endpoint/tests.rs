//! Tests names with several addresses, and slow or failing lookups.
//!
//! A name such as `8001-8002.test` resolves to these ports on loopback.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n";
const UNAVAILABLE: &str = "HTTP/1.1 503 Unavailable\r\nconnection: close\r\n\r\n";
const NOTHING: &str = "";

struct Server {
    port: u16,
    requests: Arc<AtomicUsize>,
}

impl Server {
    async fn sending(response: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&requests);
        tokio::spawn(async move {
            let mut hung = Vec::new();
            while let Ok((mut socket, _)) = listener.accept().await {
                // The loser of a race closes its connection unused.
                if !socket.read(&mut [0; 4096]).await.is_ok_and(|bytes| bytes > 0) {
                    continue;
                }
                count.fetch_add(1, SeqCst);
                let _closed = socket.write_all(response.as_bytes()).await;
                hung.extend(response.is_empty().then_some(socket));
            }
        });
        Self { port, requests }
    }
}

fn ports_in_name(url: &Url) -> io::Result<Vec<SocketAddr>> {
    let ports = url.domain().unwrap().trim_end_matches(".test").split('-');
    ports.map(|port| format!("127.0.0.1:{port}").parse().map_err(io::Error::other)).collect()
}

fn hang(_url: &Url) -> io::Result<Vec<SocketAddr>> {
    loop {
        std::thread::park();
    }
}

type Resolver = fn(&Url) -> io::Result<Vec<SocketAddr>>;

fn name(url: Url, resolver: Resolver) -> Name {
    let looked_up = url.clone();
    let host = dial::Host::with_resolver(url.authority(), move || resolver(&looked_up));
    Name::with_host(url, host)
}

fn endpoint(ports: &[u16], resolver: Resolver) -> Endpoint {
    let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
    let url = format!("http://{}.test", ports.join("-")).parse().unwrap();
    Endpoint {
        name: name(url, resolver),
        transport: Arc::default(),
        authorization: None,
        is_only: true,
    }
}

fn terms(silence_max: Duration) -> Terms {
    let deadline = Instant::now() + Duration::from_secs(300);
    Terms { lane: Lane::Application, silence_max, deadline }
}

fn get(url: Url) -> HttpRequest {
    super::get(&url)
}

fn trusting_anyone() -> Arc<Transport> {
    let mut transport = Transport::default();
    transport.tls.trust_anyone();
    Arc::new(transport)
}

async fn status(endpoint: &Endpoint, tried: &mut Tried) -> Result<u16, Failed> {
    let request = get(endpoint.name.url.clone());
    let received = endpoint.send(request, terms(Duration::from_secs(60)), tried).await?;
    Ok(received.status.as_u16())
}

#[tokio::test]
async fn one_attempt_passes_over_an_address_that_refuses_connections() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[closed.local_addr().unwrap().port(), live.port], ports_in_name);

    assert_eq!(status(&endpoint, &mut Tried::default()).await.unwrap(), 200);
    assert!(!endpoint.name.is_avoided());
}

#[tokio::test]
async fn later_calls_avoid_an_address_that_has_hung() {
    let hung = Server::sending(NOTHING).await;
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[hung.port, live.port], ports_in_name);

    endpoint.send_to_any(get, terms(Duration::from_secs(2))).await.unwrap();
    for _ in 0..3 {
        assert_eq!(status(&endpoint, &mut Tried::default()).await.unwrap(), 200);
    }
    assert_eq!(hung.requests.load(SeqCst), 1);
}

#[tokio::test]
async fn an_error_response_moves_calls_to_the_next_address() {
    let cut_off = Server::sending(UNAVAILABLE).await;
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[cut_off.port, live.port], ports_in_name);

    for expected in [503, 200, 200] {
        assert_eq!(status(&endpoint, &mut Tried::default()).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn the_attempts_of_a_call_reach_every_address() {
    let servers = [Server::sending(OK).await, Server::sending(OK).await, Server::sending(OK).await];
    let endpoint = endpoint(&servers.each_ref().map(|server| server.port), ports_in_name);

    let mut tried = Tried::default();
    for _ in 0..6 {
        status(&endpoint, &mut tried).await.unwrap();
    }
    assert_eq!(servers.map(|server| server.requests.load(SeqCst)), [2, 2, 2]);
}

/// Returns an endpoint that is resolved already, so that time can be paused.
async fn resolved(scheme: &str, servers: &[&Server]) -> Endpoint {
    let ports: Vec<_> = servers.iter().map(|server| server.port.to_string()).collect();
    let url = format!("{scheme}://{}.test", ports.join("-")).parse().unwrap();
    let name = name(url, ports_in_name);
    name.addresses(Duration::from_secs(300)).await.unwrap();

    Endpoint { name, transport: trusting_anyone(), authorization: None, is_only: true }
}

#[tokio::test]
async fn a_short_call_tries_to_connect_to_every_address_and_knows_that_it_sent_nothing() {
    let hung = [Server::sending(NOTHING).await, Server::sending(NOTHING).await];
    let endpoint = resolved("https", &hung.each_ref()).await;
    tokio::time::pause();

    let timeout = Duration::from_millis(600);
    let terms = Terms { deadline: Instant::now() + timeout, ..terms(timeout) };
    let request = get(endpoint.name.url.clone());
    let failed = endpoint.send(request, terms, &mut Tried::default()).await.err().unwrap();
    assert_eq!(failed.trouble, Trouble::Unreachable);
    for server in &hung {
        assert!(failed.message.contains(&format!(":{} failed", server.port)), "{}", failed.message);
    }
}

fn short_queue() -> TcpListener {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    socket.listen(1).unwrap()
}

/// A port that drops the packets of new connections, because its queue is full.
struct SilentPort {
    port: u16,
    _queue: (TcpListener, Vec<std::net::TcpStream>),
}

impl SilentPort {
    fn new() -> Self {
        Self::filling(short_queue())
    }

    fn filling(listener: TcpListener) -> Self {
        let address = listener.local_addr().unwrap();

        let connect = || std::net::TcpStream::connect_timeout(&address, Duration::from_millis(300));
        let queued = std::iter::from_fn(|| connect().ok()).collect();
        Self { port: address.port(), _queue: (listener, queued) }
    }
}

#[tokio::test]
async fn an_address_that_drops_packets_is_overtaken_and_then_avoided() {
    let silent = SilentPort::new();
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[silent.port, live.port], ports_in_name);

    // The lane of probes has no timeout for connections, so trying in turn would never end.
    let terms = Terms { lane: Lane::Probes, ..terms(Duration::from_secs(3_000)) };
    let request = get(endpoint.name.url.clone());
    endpoint.send(request, terms, &mut Tried::default()).await.unwrap();

    let addresses = endpoint.name.addresses(Duration::from_secs(300)).await.unwrap();
    assert!(addresses[0].rank() > addresses[1].rank());
    assert_eq!(live.requests.load(SeqCst), 1);
}

#[tokio::test]
async fn an_address_that_has_served_is_overtaken_when_it_needs_a_new_connection() {
    let first = short_queue();
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[first.local_addr().unwrap().port(), live.port], ports_in_name);
    // This lane has no timeout for connections, so trying in turn would never end.
    let terms = Terms { lane: Lane::Probes, ..terms(Duration::from_secs(3_000)) };

    let address = endpoint.name.addresses(Duration::from_secs(300)).await.unwrap().remove(0);
    let request = get(endpoint.name.url.clone()).unwrap();
    let served = async { endpoint.connect(address, &request, terms).await?.await };
    let serve = async {
        let (mut socket, _) = first.accept().await.unwrap();
        assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
        socket.write_all(OK.as_bytes()).await.unwrap();
    };
    assert!(tokio::join!(served, serve).0.is_ok());

    let _silent = SilentPort::filling(first);
    endpoint.send(Ok(request), terms, &mut Tried::default()).await.unwrap();
    assert_eq!(live.requests.load(SeqCst), 1);
}

#[tokio::test]
async fn a_call_that_ends_during_a_handshake_names_that_stage() {
    let hung = Server::sending(NOTHING).await;
    let endpoint = resolved("https", &[&hung]).await;
    let terms = Terms { lane: Lane::Probes, ..terms(Duration::from_secs(3_000)) };

    let end_the_call = async {
        while hung.requests.load(SeqCst) == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        tokio::time::pause();
    };
    let (result, ()) = tokio::join!(endpoint.send_to_any(get, terms), end_the_call);

    let failed = result.err().unwrap();
    assert_eq!(failed.trouble, Trouble::Unreachable);
    assert!(failed.message.contains("the handshake with"), "{}", failed.message);
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_that_connect_at_the_same_time_get_one_request_between_them() {
    const CALLS: usize = 100;
    let servers = [Server::sending(OK).await, Server::sending(OK).await, Server::sending(OK).await];

    for _ in 0..CALLS {
        let endpoint = resolved("http", &servers.each_ref()).await;
        let request = get(endpoint.name.url.clone()).unwrap();
        let connect = |address| endpoint.connect(address, &request, terms(Duration::from_secs(60)));
        let tried = &mut Tried::default();
        endpoint.name.reach(tried, Duration::ZERO, Duration::ZERO, connect).await.unwrap();
    }

    assert_eq!(servers.iter().map(|server| server.requests.load(SeqCst)).sum::<usize>(), CALLS);
}

#[tokio::test]
async fn an_error_names_the_endpoint_and_each_address_with_its_stage() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed_port = closed.local_addr().unwrap().port();
    let silent = SilentPort::new();
    let hung = Server::sending(NOTHING).await;
    let without_tls = Server::sending(OK).await;
    let url =
        format!("https://{}-{}-{}-{}.test", closed_port, silent.port, hung.port, without_tls.port);
    let name = name(url.parse().unwrap(), ports_in_name);
    let endpoint =
        Endpoint { name, transport: trusting_anyone(), authorization: None, is_only: true };

    let message = status(&endpoint, &mut Tried::default()).await.unwrap_err().message;

    for words in [
        format!("cannot connect to {url}: "),
        format!("the connection to 127.0.0.1:{} failed: Connection refused", closed_port),
        format!("the connection to 127.0.0.1:{} failed: timed out", silent.port),
        format!("the handshake with 127.0.0.1:{} failed: timed out", hung.port),
        format!("the handshake with 127.0.0.1:{} failed", without_tls.port),
    ] {
        assert!(message.contains(&words), "{message}");
    }
}

#[tokio::test]
async fn the_time_between_two_cancellations_is_not_silence() {
    let hung = Server::sending(NOTHING).await;
    let endpoint = resolved("http", &[&hung]).await;
    tokio::time::pause();

    for _ in 0..2 {
        let call = endpoint.send_to_any(get, terms(Duration::from_secs(3)));
        assert!(tokio::time::timeout(Duration::from_millis(10), call).await.is_err());
        sleep(Duration::from_secs(2)).await;
    }
    assert!(!endpoint.name.is_avoided());
}

#[tokio::test]
async fn concurrent_uploads_share_one_probe() {
    const UPLOADS: usize = 10;
    let hung = Server::sending(NOTHING).await;
    let endpoint = resolved("http", &[&hung]).await;

    let upload = |url| get(url).map(|request| request.map(|_| vec![0; 100_000].into()));
    let terms = terms(Duration::from_millis(400));
    join_all((0..UPLOADS).map(|_| endpoint.send_to_any(upload, terms))).await;
    assert!(hung.requests.load(SeqCst) <= UPLOADS + 1);
}

#[tokio::test]
async fn a_hung_lookup_ends_the_attempt_before_anything_is_sent() {
    let endpoint = endpoint(&[1], hang);
    let failed = endpoint.send_to_any(get, terms(Duration::from_millis(50))).await.err().unwrap();
    assert_eq!(failed.trouble, Trouble::Unreachable);
    assert!(failed.message.contains("cannot resolve 1.test"), "{}", failed.message);
}

#[tokio::test(start_paused = true)]
async fn a_hung_lookup_leaves_time_for_other_endpoints() {
    let endpoint = Endpoint { is_only: false, ..endpoint(&[1], hang) };

    let started = Instant::now();
    assert!(endpoint.send_to_any(get, terms(Duration::from_secs(3))).await.is_err());
    assert!(started.elapsed() < Duration::from_secs(2));
}

#[tokio::test]
async fn the_last_addresses_stay_in_use_while_lookups_fail() {
    static HAS_RESOLVED: AtomicBool = AtomicBool::new(false);
    static FAILURES: AtomicUsize = AtomicUsize::new(0);
    let live = Server::sending(OK).await;
    let endpoint = endpoint(&[live.port], |url| {
        if !HAS_RESOLVED.swap(true, SeqCst) {
            return ports_in_name(url);
        }
        FAILURES.fetch_add(1, SeqCst);
        Err(io::Error::other("the name server is down"))
    });

    // The second failing lookup starts only after the first one has ended.
    for _ in 0..10_000 {
        assert_eq!(status(&endpoint, &mut Tried::default()).await.unwrap(), 200);
        if FAILURES.load(SeqCst) >= 2 {
            return;
        }
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        tokio::time::resume();
    }
    panic!("the name was not looked up again");
}

#[test]
fn a_user_in_the_url_becomes_a_header() {
    let endpoint = Endpoint::new("http://u:p%40@a/".parse().unwrap(), Arc::default(), true);
    let request = endpoint.complete(get(endpoint.name.url.clone())).unwrap();
    assert_eq!(request.uri(), "http://a/");
    assert_eq!(request.headers()[AUTHORIZATION], "Basic dTpwQA==");
}
