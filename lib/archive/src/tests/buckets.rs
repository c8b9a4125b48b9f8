//! Tests uploads to a mock of S3 on loopback, which has the rules of strict or slow stores.

use std::time::Duration;

use bytes::Bytes;
use hyper_util::client::proxy::matcher::Matcher;
use object_store::client::{HttpRequestBody, HttpService};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, advance, pause, resume, sleep};

use super::*;
use crate::s3::connector::Connector;
use crate::s3::transport::Transport;
use crate::store::put;
use crate::{Credentials, Error, ErrorKind, Location, S3Options, STALL_TIMEOUT};

const TWO_PARTS: usize = 9 << 20;
const CHECKSUM: &str = "x-amz-checksum-sha256:";
const RESULT: &str = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>";

/// The lower-case head of each request, and the length of its body.
type Requests = Vec<(String, usize)>;

/// Returns a bucket whose requests arrive at the listener.
async fn bucket(options: S3Options) -> (Arc<dyn Destination>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = if options.virtual_hosted { "localhost" } else { "127.0.0.1" };
    let endpoint = format!("http://{host}:{}", listener.local_addr().unwrap().port());
    (connect(&endpoint, options), listener)
}

fn connect(endpoint: &str, options: S3Options) -> Arc<dyn Destination> {
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&keys, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret").unwrap();

    let credentials = Credentials::File(keys.path().into());
    let options = S3Options { endpoint: endpoint.parse().ok(), credentials, ..options };
    "s3://bucket/prod".parse::<Location>().unwrap().connect(&options).unwrap()
}

async fn receive(listener: &TcpListener) -> (BufReader<TcpStream>, String, usize) {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > 2 {}

    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.parse().unwrap());
    stream.read_exact(&mut vec![0; length]).await.unwrap();
    (stream, head, length)
}

fn response_head(status: u16) -> String {
    format!("HTTP/1.1 {status} -\r\netag: 1\r\nconnection: close\r\n\r\n")
}

/// Uploads an object. `rule` returns the code with which the store rejects a request. Returns the
/// requests that it accepted.
async fn upload(
    options: S3Options,
    bytes: usize,
    mut rule: impl FnMut(&str) -> Option<&'static str>,
) -> Result<Requests, Error> {
    let (to, listener) = bucket(options).await;
    let accepted = Mutex::new(Requests::new());
    let serve = async {
        loop {
            let (mut stream, head, length) = receive(&listener).await;
            let response = match rule(&head) {
                Some(code) => format!("{}<Error><Code>{code}</Code></Error>", response_head(400)),
                None => {
                    accepted.lock().push((head, length));
                    response_head(200) + RESULT
                }
            };
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };

    tokio::select! {
        stored = put(&*to, "file", Bytes::from(vec![7; bytes])) => stored?,
        () = serve => {}
    }
    let accepted = accepted.into_inner();
    let puts = accepted.iter().filter(|(head, _)| head.starts_with("put"));
    assert_eq!(puts.map(|(_, length)| length).sum::<usize>(), bytes);
    Ok(accepted)
}

#[tokio::test]
async fn uploads_suit_a_store_that_requires_checksums_and_one_that_rejects_them() {
    for bytes in [0, 1, TWO_PARTS] {
        for is_locked in [true, false] {
            let rule = |head: &str| {
                let is_wrong = head.starts_with("put") && head.contains(CHECKSUM) != is_locked;
                is_wrong.then_some("InvalidRequest")
            };
            upload(S3Options::default(), bytes, rule).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_part_that_the_store_timed_out_is_sent_again_but_not_forever() {
    for timeouts in [2, 100] {
        let mut codes = std::iter::repeat_n("RequestTimeout", timeouts);
        let rule = |head: &str| head.contains("partnumber=2").then(|| codes.next()).flatten();
        let result = upload(S3Options::default(), TWO_PARTS, rule).await;
        assert_eq!(result.is_ok(), timeouts == 2, "{result:?}");
    }
}

#[tokio::test]
async fn requests_have_the_configured_encryption_and_host() {
    let text = |text: &str| Some(text.to_owned());
    let plain = S3Options::default;
    for (options, expected) in [
        (
            S3Options { encryption: text("AES256"), ..plain() },
            ["encryption: aes256", " /bucket/prod/"],
        ),
        (S3Options { kms_key: text("k1"), ..plain() }, ["encryption: aws:kms", "kms-key-id: k1"]),
        (S3Options { virtual_hosted: true, ..plain() }, ["host: bucket.localhost:", " /prod/file"]),
    ] {
        for bytes in [1, TWO_PARTS] {
            let (first, _) = upload(options.clone(), bytes, |_| None).await.unwrap().remove(0);
            assert!(expected.iter().all(|part| first.contains(part)), "{first}");
        }
    }
}

#[tokio::test]
async fn a_response_may_outlast_the_stall_timeout_until_it_stops() {
    let (from, listener) = bucket(S3Options::default()).await;
    let started = Instant::now();
    let trickle = async {
        let (mut stream, ..) = receive(&listener).await;
        stream.write_all(response_head(200).as_bytes()).await.unwrap();
        for _ in 0..12 {
            let before = from.active_until();
            stream.write_all(b" ").await.unwrap();
            while from.active_until() == before {
                sleep(Duration::from_millis(1)).await;
            }
            pause();
            advance(STALL_TIMEOUT / 4).await;
            resume();
        }
        pause();
        sleep(2 * STALL_TIMEOUT).await;
    };

    tokio::select! {
        listed = list(&*from, None) => assert_eq!(listed.unwrap_err().kind(), ErrorKind::Stalled),
        () = trickle => panic!("the stall was not noticed"),
    }
    assert!(started.elapsed() > 3 * STALL_TIMEOUT);
}

#[tokio::test]
async fn an_upload_without_a_connection_names_the_address_and_the_stage() {
    let never_accepting = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = never_accepting.local_addr().unwrap();
    let ca = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&ca, rcgen::generate_simple_self_signed([]).unwrap().cert.pem()).unwrap();
    let options = S3Options { ca: Some(ca.path().into()), ..S3Options::default() };
    let to = connect(&format!("https://{address}"), options);

    pause();
    let error = put(&*to, "file", Bytes::new()).await.unwrap_err().to_string();
    assert!(error.contains(&format!("cannot reach {address}: the ")), "{error}");
    assert!(error.ends_with(&format!("{address} failed: timed out")), "{error}");
}

#[tokio::test]
async fn a_proxy_forwards_plain_requests_and_tunnels_the_others() {
    for (url, expected) in [
        ("http://store.test/bucket", "get http://store.test/bucket http/1.1"),
        ("https://store.test/bucket", "connect store.test:443 http/1.1"),
    ] {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy_url = format!("http://user:password@{}", proxy.local_addr().unwrap());
        let connector = Connector::new(None, Matcher::builder().all(proxy_url).build_lossy());
        let transport = Transport::new(connector);

        let request = http::Request::get(url).body(HttpRequestBody::empty()).unwrap();
        let (_, head, _) = tokio::select! {
            received = receive(&proxy) => received,
            result = transport.call(request) => panic!("{result:?}"),
        };
        assert!(head.starts_with(expected), "{head}");
        assert!(head.contains("proxy-authorization: basic "), "{head}");
    }
}
