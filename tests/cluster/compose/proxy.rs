//! Checks requests through the proxy, and runs the documentation's examples for containers.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tests::compose::{Compose, FROM_SOURCE, PREFIX, printed};
use tests::dialect::{
    bad_requests, catalogue, conditions, ranges, rows_by_key, searches, sets_of_values,
};
use tests::raw::{Raw, request};
use tests::{Client, Command as Request, Protocol, binary, etcd, readme, tools};

/// Longer than the 90 s for which common HTTP libraries keep an idle connection for reuse.
const KEPT_IDLE: Duration = Duration::from_secs(91);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The fence given to the manual's resizing block, which runs separately and under load.
pub const RESIZING: &str = "```resizing";

/// Runs the `curl` command that the start script prints, after the token's `export` line if any.
pub fn the_printed_line_works(text: &str) {
    let line = text.lines().find(|line| line.trim().starts_with("curl ")).expect("a curl line");
    let token = text.lines().find(|line| line.trim().starts_with("export ")).unwrap_or_default();
    let script = format!("{token}\n{line} --silent --show-error");
    let response = printed(Command::new("sh").args(["-c", &script]));
    assert!(response.starts_with(r#"{"collection":"test","key":"9bf47d37f697d4ef4723c36977c36"#));
}

/// Runs the `etcdctl` command that the start script prints.
pub fn the_printed_etcdctl_line_works(text: &str) {
    let line = text.lines().find_map(|line| line.trim().strip_prefix("etcdctl "));
    let line = line.expect("an etcdctl line");
    let script = format!(r#""$0" {line} --dial-timeout 30s --command-timeout 30s"#);
    let mut shell = Command::new("bash");
    assert_eq!(printed(shell.args(["-c", &script]).arg(etcd::program("etcdctl"))), "OK\n");
}

/// Checks that only the default store has the key that the printed `etcdctl` command wrote.
pub async fn each_etcd_port_has_its_store(compose: &Compose) {
    for (port, count) in [(compose.etcd_port(), Some("1")), (compose.events_port(), None)] {
        let base = format!("https://localhost:{port}");
        let client = Client::new(&base, &compose.certificate("ca.crt"), Protocol::Http1);
        let all = r#"{"key":"AA==","range_end":"AA=="}"#;
        let range = client.request("POST", "/v3/kv/range", all).await.unwrap();
        assert_eq!((range.status, range.json()["count"].as_str()), (200, count), "{range:?}");
    }
}

pub async fn auth_can_be_enabled(compose: &Compose) {
    let text = compose.start_with(&["--auth"]);
    the_printed_line_works(&text);
    the_printed_etcdctl_line_works(&text);
    let rejected = compose.client(Protocol::Http1).page("/v1/kv/test").await.unwrap();
    assert_eq!(rejected.status, 401, "{rejected:?}");
}

/// Runs the README's container example. Its last command stops the cluster.
pub fn the_page_is_true(compose: &Compose) {
    let lines = readme::lines("README.md", "./startupDev.sh\n```", "\n## Guarantees");
    assert!(lines.len() >= 6, "{lines:?}");
    readme::check(&lines, &mut compose.shell(), compose.home(), &names());
    let _printed = compose.start_again();
}

/// Runs the manual's blocks for containers, except the resizing block.
pub async fn the_manual_is_true(compose: &Compose) {
    // Build an image from the locally installed Prometheus, since there may be no registry.
    // The image needs the binary itself, and not the script that setup starts it with.
    let unpacked = tools::folder().join("prometheus/usr/bin/prometheus");
    let prometheus = if unpacked.is_file() { unpacked } else { tools::program("prometheus") };
    let image = "deploy/rootfs.sh ~/image \"$0\" && tar -C ~/image -c . | docker \
                 import -c 'ENTRYPOINT [\"prometheus\"]' - rdb-prometheus:test";
    printed(compose.shell().args(["-c", image]).arg(prometheus));
    let port = (compose.port() + 100).to_string();
    let mut replacements = replacements();
    replacements.push(("localhost:9090".to_owned(), format!("localhost:{port}")));
    let lines = readme::manual("```sh containers", &replacements);
    assert!(lines.len() >= 25, "{lines:?}");
    let mut shell = compose.shell();
    shell.env("RDB_PROMETHEUS_IMAGE", "rdb-prometheus:test").env("RDB_PROMETHEUS_PORT", port);
    let check = || readme::check(&lines, &mut shell, compose.home(), &names());
    tokio::task::block_in_place(check);
    compose.wait_healthy().await;
}

/// Returns the replacements that adapt the manual to this test.
pub fn replacements() -> Vec<(String, String)> {
    let binaries = binary::path().with_file_name("");
    // Another image than that of the first start would replace the running nodes.
    let startup = match std::env::var_os(FROM_SOURCE) {
        Some(_) => "./startupDev.sh".to_owned(),
        None => format!("./startupDev.sh --binaries {binaries:?}"),
    };
    vec![
        ("./startupDev.sh".to_owned(), startup),
        ("```sh containers\nRDB_NODES".to_owned(), format!("{RESIZING}\nRDB_NODES")),
    ]
}

/// Returns a shell function that maps the manual's container names to those of the test.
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
    assert_eq!(metrics.status, 404, "the proxy must not expose metrics");
}

/// Checks that TLS failures produce a clear message for the client or in the node's log.
pub fn wrong_trust_is_rejected_with_a_reason(compose: &Compose) {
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
    assert!(code == Some(60) && why.contains("certificate"), "wrong CA: {code:?} {why}");
    let by_address = format!("rdb.example:{}:127.0.0.1", compose.port());
    let url = format!("https://rdb.example:{}/livez", compose.port());
    let (code, why) = curl(&["--cacert", ca, "--resolve", &by_address, &url]);
    assert!(code == Some(60) && why.contains("rdb.example"), "missing name: {code:?} {why}");
    let plain = format!("http://localhost:{}/livez", compose.port());
    let (code, _) = curl(&[&plain]);
    assert_ne!(code, Some(0), "plain HTTP on a TLS port");

    // The peer port accepts only nodes, so it rejects even a valid client certificate.
    let mount = format!("{}:/certs:ro", compose.home().join("rdb/certs").display());
    let mut run = Command::new("docker");
    run.args(["run", "--rm", "--user", "0", "--network", "rdbtest_cluster", "-v", &mount]);
    run.args(["--entrypoint", "/usr/local/bin/rdbctl", "rdb:test", "health"]);
    run.args(["-e", "https://rdb_replica_1:7402", "--cacert", "/certs/ca.crt"]);
    run.args(["--cert", "/certs/clients/client.crt", "--key", "/certs/clients/client.key"]);
    assert!(!run.output().expect("start docker").status.success());
    let log = compose.docker_logs(&compose.node(1));
    let line = log.lines().find(|line| line.contains("has role client, not node"));
    assert!(line.is_some(), "the log does not say who was rejected on the peer port:\n{log}");
}

/// Checks that the proxy keeps idle connections open, whether or not they have served a request.
pub async fn idle_connections_still_serve(base: String, ca: PathBuf) {
    let get = Request::get_key("idle", "k").body.to_string();
    let send_get = async |raw: &mut Raw, which: &str| {
        raw.send(&request(get.as_bytes())).await.unwrap();
        let response = raw.read_response(RESPONSE_TIMEOUT).await;
        assert!(
            matches!(&response, Ok(response) if response.status == 200),
            "{which}: {response:?}"
        );
    };
    let mut fresh = Raw::connect(&base, &ca).await.unwrap();
    let mut used = Raw::connect(&base, &ca).await.unwrap();
    send_get(&mut used, "at once").await;
    tokio::time::sleep(KEPT_IDLE).await;
    send_get(&mut fresh, "first request").await;
    send_get(&mut used, "second request").await;
}
