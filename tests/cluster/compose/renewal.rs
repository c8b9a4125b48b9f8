//! Checks that the nodes and the proxy load new certificates while they serve requests.

use std::process::Command;
use std::time::Duration;

use tests::compose::{Compose, printed};
use tests::deadline::until;
use tests::workload::{Size, Workload};
use tests::{Client, Protocol};

const TAKEN_MAX: Duration = Duration::from_secs(30);
const PROGRESS_MAX: Duration = Duration::from_secs(30);
const LOAD: Size = Size { writers: 4, put_writers: 8, readers: 2, keys: 8 };

/// Renews the leaf certificates, then introduces a new CA and switches to it. No request may
/// fail, and at the end a client that trusts only the new CA can connect.
pub async fn certificates_change_under_load(compose: &Compose) {
    let before = Workload::start(vec![compose.client(Protocol::Http1)], "renewal", LOAD);
    renew(compose, &before, "--renew", 2).await;
    trust_both(compose);
    taken(compose, 4).await;
    before.wait_acknowledged(100, PROGRESS_MAX).await;
    finish(compose, before).await;
    let after = Workload::start(vec![compose.client(Protocol::Http2)], "renewed", LOAD);
    renew(compose, &after, "--renew", 6).await;
    finish(compose, after).await;
    let only = Client::new(
        &format!("https://localhost:{}", compose.port()),
        &compose.certificate("ca.own.crt"),
        Protocol::Http1,
    );
    let ready = only.page("/readyz").await.expect("trusting only the new CA must be enough");
    assert_eq!(ready.status, 200, "{ready:?}");
}

/// Makes the nodes and the proxy trust both the current CA and the next one.
fn trust_both(compose: &Compose) {
    let shown = serial(compose);
    printed(compose.script("generateCerts.sh").arg("--renew-ca"));
    let trusted = std::fs::read_to_string(compose.certificate("ca.crt")).unwrap();
    assert_eq!(trusted.matches("BEGIN CERTIFICATE").count(), 2);
    assert_eq!(serial(compose), shown, "the proxy must keep its certificate for now");
}

/// Renews the certificates under load, then restarts a node to force new connections.
async fn renew(compose: &Compose, load: &Workload, how: &str, taken_so_far: usize) {
    load.wait_acknowledged(100, PROGRESS_MAX).await;
    let before = serial(compose);
    printed(compose.script("generateCerts.sh").arg(how));
    until("the proxy to show the new certificate", TAKEN_MAX, async || {
        let now = serial(compose);
        if now == before { Err(now) } else { Ok(()) }
    })
    .await;
    taken(compose, taken_so_far).await;
    compose.docker(&["restart", &compose.node(1)]);
    compose.wait_healthy().await;
    load.wait_acknowledged(100, PROGRESS_MAX).await;
}

/// Waits until each node that is never restarted has logged `times` certificate reloads.
async fn taken(compose: &Compose, times: usize) {
    for n in [0, 2, 3, 4] {
        until("a node to take the new certificates", TAKEN_MAX, async || {
            let log = compose.docker_logs(&compose.node(n));
            let taken = log.matches("new certificates are in use").count();
            if taken >= times { Ok(()) } else { Err(format!("{taken} of {times}")) }
        })
        .await;
    }
}

async fn finish(compose: &Compose, load: Workload) {
    let write_log = load.finish().await;
    let (sent, failed) = write_log.single_puts();
    let why = write_log.last_failure();
    assert!(failed.is_empty(), "{} of {sent} failed: {failed:?}, {why}", failed.len());
    write_log.verify(&[compose.client(Protocol::Http2)]).await;
}

/// Returns the serial number of the certificate that the proxy presents.
fn serial(compose: &Compose) -> String {
    let show = format!(
        "openssl s_client -connect localhost:{} -servername localhost </dev/null 2>/dev/null \
         | openssl x509 -noout -serial",
        compose.port()
    );
    printed(Command::new("sh").args(["-c", &show]))
}
