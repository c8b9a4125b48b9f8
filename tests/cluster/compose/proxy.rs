//! Doors: what does the proxy answer, and to whom?

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tests::compose::{Compose, PREFIX, printed};
use tests::dialect::{
    bad_requests, catalogue, conditions, ranges, rows_by_key, searches, sets_of_values,
};
use tests::raw::{Raw, request};
use tests::{Command as Request, Protocol, binary, readme};

/// Well-known libraries of HTTP keep a connection for so long and then send on it.
const KEPT_IDLE: Duration = Duration::from_secs(91);
const ANSWERS_MAX: Duration = Duration::from_secs(15);
/// Marks the manual's block that runs apart from the others, under load.
pub const RESIZING: &str = "```resizing";

/// The `curl` line that the start script ends with, as pasted, after its token's if it has one.
pub fn the_printed_line_works(text: &str) {
    let line = text.lines().find(|line| line.trim().starts_with("curl ")).expect("a curl line");
    let token = text.lines().find(|line| line.trim().starts_with("export ")).unwrap_or_default();
    let script = format!("{token}\n{line} --silent --show-error");
    let answer = printed(Command::new("sh").args(["-c", &script]));
    assert!(answer.starts_with(r#"{"collection":"test","key":"9bf47d37f697d4ef4723c36977c36"#));
}

pub async fn rights_are_switched_on(compose: &Compose) {
    the_printed_line_works(&compose.start_with(&["--auth"]));
    let refused = compose.client(Protocol::Http1).page("/v1/kv/test").await.unwrap();
    assert_eq!(refused.status, 401, "{refused:?}");
}

/// The README's block, line by line. Its last line stops the cluster.
pub fn the_page_is_true(compose: &Compose) {
    let lines = readme::lines("./startupDev.sh\n```", "Run the tests:");
    assert!(lines.len() >= 6, "{lines:?}");
    readme::check(&lines, &mut compose.shell(), compose.home(), &names());
    let _printed = compose.start_again();
}

/// Every other block that the manual has for containers, line by line.
pub async fn the_manual_is_true(compose: &Compose) {
    // The machine's own Prometheus, since there may be no registry.
    let image = "deploy/rootfs.sh ~/image $(command -v prometheus) && tar -C ~/image -c . | docker \
                 import -c 'ENTRYPOINT [\"prometheus\"]' - rdb-prometheus:test";
    printed(compose.shell().args(["-c", image]));
    let port = (compose.port() + 100).to_string();
    let mut places = places();
    places.push(("localhost:9090".to_owned(), format!("localhost:{port}")));
    let lines = readme::manual("```sh containers", &places);
    assert!(lines.len() >= 30, "{lines:?}");
    let mut shell = compose.shell();
    shell.env("RDB_PROMETHEUS_IMAGE", "rdb-prometheus:test").env("RDB_PROMETHEUS_PORT", port);
    let check = || readme::check(&lines, &mut shell, compose.home(), &names());
    tokio::task::block_in_place(check);
    compose.wait_whole().await;
}

/// What is replaced in the manual.
pub fn places() -> Vec<(String, String)> {
    let binaries = binary::path().with_file_name("");
    vec![
        ("./startupDev.sh".to_owned(), format!("./startupDev.sh --binaries {binaries:?}")),
        ("```sh containers\nRDB_NODES".to_owned(), format!("{RESIZING}\nRDB_NODES")),
    ]
}

/// Has a shell call the containers as the pages do.
pub fn names() -> String {
    format!("docker() {{ command docker \"${{@/#rdb_replica_/{PREFIX}rdb_replica_}}\"; }}")
}

pub async fn the_dialect_is_the_nodes(compose: &Compose) {
    let (http1, http2) = (compose.client(Protocol::Http1), compose.client(Protocol::Http2));
    for (client, other, collection) in [(&http1, &http2, "http1"), (&http2, &http1, "http2")] {
        sets_of_values(client, other, collection).await;
        catalogue(client, other, collection).await;
        ranges(client, collection).await;
        bad_requests(client, collection).await;
        rows_by_key(client, other, collection).await;
        conditions(client, other, collection).await;
        searches(client, other, collection).await;
    }
    let metrics = http1.page("/metrics").await.unwrap();
    assert_eq!(metrics.status, 404, "metrics are for the inside");
}

/// One understandable line on each side.
pub fn wrong_trust_is_refused_with_a_reason(compose: &Compose) {
    let url = format!("https://localhost:{}/livez", compose.port());
    let (ca, other) = (compose.certificate("ca.crt"), compose.certificate("clients/client.crt"));
    let curl = |args: &[&str]| {
        let output = Command::new("curl").args(["--silent", "--show-error"]).args(args).output();
        let output = output.expect("start curl");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (ca, other) = (ca.to_str().unwrap(), other.to_str().unwrap());
    assert_eq!(curl(&["--cacert", ca, &url]).0, Some(0));
    let (code, why) = curl(&["--cacert", other, &url]);
    assert!(code == Some(60) && why.contains("certificate"), "wrong authority: {code:?} {why}");
    let by_address = format!("rdb.example:{}:127.0.0.1", compose.port());
    let url = format!("https://rdb.example:{}/livez", compose.port());
    let (code, why) = curl(&["--cacert", ca, "--resolve", &by_address, &url]);
    assert!(code == Some(60) && why.contains("rdb.example"), "missing name: {code:?} {why}");
    let plain = format!("http://localhost:{}/livez", compose.port());
    let (code, _) = curl(&[&plain]);
    assert_ne!(code, Some(0), "plain HTTP on a TLS port");

    // The peer port takes nodes only. A client's certificate is good, and not enough.
    let mount = format!("{}:/certs:ro", compose.home().join("rdb/certs").display());
    let mut run = Command::new("docker");
    run.args(["run", "--rm", "--user", "0", "--network", "rdbtest_cluster", "-v", &mount]);
    run.args(["--entrypoint", "/usr/local/bin/rdbctl", "rdb:test", "health"]);
    run.args(["-e", "https://rdb_replica_1:7402", "--cacert", "/certs/ca.crt"]);
    run.args(["--cert", "/certs/clients/client.crt", "--key", "/certs/clients/client.key"]);
    assert!(!run.output().expect("start docker").status.success());
    let log = compose.docker_logs(&compose.node(1));
    let line = log.lines().find(|line| line.contains("has role client, not node"));
    assert!(line.is_some(), "no line says who was refused on the peer port:\n{log}");
}

/// The proxy is not the first to hang up, whether there was a request before or not.
pub async fn idle_connections_still_serve(base: String, ca: PathBuf) {
    let get = Request::get_key("idle", "k").body.to_string();
    let ask = async |raw: &mut Raw, which: &str| {
        raw.send(&request(get.as_bytes())).await.unwrap();
        let answer = raw.answer(ANSWERS_MAX).await;
        assert!(matches!(&answer, Ok(answer) if answer.status == 200), "{which}: {answer:?}");
    };
    let mut fresh = Raw::connect(&base, &ca).await.unwrap();
    let mut used = Raw::connect(&base, &ca).await.unwrap();
    ask(&mut used, "at once").await;
    tokio::time::sleep(KEPT_IDLE).await;
    ask(&mut fresh, "first request").await;
    ask(&mut used, "second request").await;
}
