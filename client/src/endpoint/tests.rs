//! Tests names with several addresses, and slow or failing lookups.
//!
//! A name such as `8001-8002.test` resolves to these ports on loopback.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use super::name::Resolver;
use super::*;
use crate::retry::Trouble;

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
                let _request = socket.read(&mut [0; 4096]).await;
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

fn endpoint(ports: &[u16], resolver: Resolver) -> Endpoint {
    let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
    let url = format!("http://{}.test", ports.join("-")).parse().unwrap();
    Endpoint { name: Name::with_resolver(url, resolver), transport: Arc::default() }
}

fn terms(silence_max: Duration) -> Terms {
    let deadline = Instant::now() + Duration::from_secs(300);
    Terms { lane: Lane::Application, silence_max, deadline }
}

fn get(url: Url) -> RequestBuilder {
    Transport::default().builder().tls_certs_only([]).build().unwrap().get(url)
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

#[tokio::test]
async fn a_hung_lookup_ends_the_attempt_before_anything_is_sent() {
    let endpoint = endpoint(&[1], |_| {
        loop {
            std::thread::park();
        }
    });
    let failed = endpoint.send_to_any(get, terms(Duration::from_millis(50))).await.err().unwrap();
    assert_eq!(failed.trouble, Trouble::Unreachable);
    assert!(failed.message.contains("cannot resolve http://1.test"), "{}", failed.message);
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
