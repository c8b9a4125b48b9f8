//! Tests hosts whose resolver and listeners the test controls.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::Host;

const LONG: Duration = Duration::from_secs(300);

type Answer = io::Result<Vec<SocketAddr>>;

/// Returns a host whose lookups hang until the test sends their answers.
fn scripted() -> (Host, mpsc::SyncSender<Answer>) {
    let (answers, receiver) = mpsc::sync_channel(4);
    let receiver = Mutex::new(receiver);
    let resolver = move || receiver.lock().unwrap().recv().unwrap_or_else(|_| Ok(Vec::new()));
    (Host::with_resolver("db.test:1", resolver), answers)
}

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

#[tokio::test]
async fn a_slow_lookup_finishes_in_the_background_and_its_result_is_kept() {
    let (host, answers) = scripted();
    let error = host.addresses(LONG, Duration::from_millis(1)).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot resolve db.test:1"), "{error}");

    answers.send(Ok(vec![address(1)])).unwrap();
    assert_eq!(*host.addresses(LONG, LONG).await.unwrap(), [address(1)]);
}

#[tokio::test]
async fn old_addresses_serve_only_while_lookups_are_slow_or_fail() {
    let (host, answers) = scripted();
    answers.send(Ok(vec![address(1)])).unwrap();
    host.addresses(LONG, LONG).await.unwrap();
    assert_eq!(*host.addresses(Duration::ZERO, LONG).await.unwrap(), [address(1)]);

    answers.send(Err(io::Error::other("the name server is down"))).unwrap();
    assert_eq!(*host.addresses(Duration::ZERO, LONG).await.unwrap(), [address(1)]);

    answers.send(Ok(vec![address(2)])).unwrap();
    while *host.addresses(Duration::ZERO, LONG).await.unwrap() != [address(2)] {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_silent_address_is_passed_over_and_then_tried_last() {
    let listeners = [TcpListener::bind(address(0)).await, TcpListener::bind(address(0)).await];
    let [silent, live] = listeners.each_ref().map(|it| it.as_ref().unwrap().local_addr().unwrap());
    let host = Host::with_resolver("db.test:1", move || Ok(vec![silent, live]));

    let handshake = async |tcp: TcpStream| match tcp.peer_addr()? {
        peer if peer == silent => std::future::pending().await,
        peer => Ok(peer),
    };
    assert_eq!(host.connect(LONG, handshake).await.unwrap(), live);
    assert_eq!(*host.known(), [live, silent]);
}

#[tokio::test]
async fn an_error_names_each_address_and_its_stage() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(address(0)).unwrap();
    let listener = TcpListener::bind(address(0)).await.unwrap();
    let [live, closed] = [listener.local_addr().unwrap(), closed.local_addr().unwrap()];
    let host = Host::with_resolver("db.test:1", move || Ok(vec![live, closed]));

    let reject = async |_| Err::<(), _>(io::ErrorKind::PermissionDenied.into());
    let error = host.connect(LONG, reject).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
    for words in
        ["db.test:1", &format!("handshake with {live}"), &format!("connection to {closed}")]
    {
        assert!(error.to_string().contains(words), "{error}");
    }
}
