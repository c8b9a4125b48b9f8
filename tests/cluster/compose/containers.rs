//! Checks what the containers expose, which user they run as, and which files they leave.

use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use tests::compose::{Compose, FROM_SOURCE, printed};
use tests::raw::{Raw, request};
use tests::{NODES, binary, readme};

use crate::proxy;

pub fn nothing_is_exposed(compose: &Compose) {
    for name in (0..NODES).map(|n| compose.node(n)).chain([compose.proxy()]) {
        let shown = compose.docker(&["inspect", &name]);
        assert!(!shown.contains("PRIVATE KEY"), "{name} shows a key");
        let user = compose.docker(&["inspect", "--format", "{{.Config.User}}", &name]);
        assert!(!user.starts_with("0:") && user.contains(':'), "{name} runs as {user}");
        let ports = compose.docker(&["port", &name]);
        assert!(ports.lines().all(|line| line.contains("-> 127.0.0.1:")), "{name}: {ports}");
        let read_only = "{{.HostConfig.ReadonlyRootfs}}";
        assert_eq!(compose.docker(&["inspect", "--format", read_only, &name]).trim(), "true");
        // The limit must allow for three HAProxy processes and the gateway on 256 CPUs.
        let threads = compose.docker(&["inspect", "--format", "{{.HostConfig.PidsLimit}}", &name]);
        assert!(threads.trim().parse::<u32>().unwrap() > 3 * 64 + 128, "{name}: {threads}");
        let log = compose.docker_logs(&name);
        assert!(!log.contains("PRIVATE KEY") && !log.contains("test1"), "{name} logs a secret");
    }
    let bytes = compose.docker(&["image", "inspect", "--format", "{{.Size}}", "rdb:test"]);
    let bytes: u64 = bytes.trim().parse().unwrap();
    assert!(bytes < image_bytes_max(), "the image has {bytes} bytes");
}

/// The binaries under test are larger than the shipped ones, so only the rest of the image counts.
fn image_bytes_max() -> u64 {
    if env::var_os(FROM_SOURCE).is_some() {
        return 120_000_000;
    }
    let programs = ["rdb", "rdbctl"].map(|name| binary::path().with_file_name(name));
    let program_bytes: u64 = programs.iter().map(|path| fs::metadata(path).unwrap().len()).sum();
    program_bytes + 10_000_000
}

/// Runs `rdb inspect` on a running node, as docs/operations/troubleshooting.md describes.
pub fn running_files_can_be_inspected(compose: &Compose) {
    let shown = compose.docker(&["exec", &compose.node(0), "rdb", "inspect", "/var/lib/rdb"]);
    for heading in ["identity", "log", "state"] {
        assert!(shown.lines().any(|line| line == heading), "{shown}");
    }
}

/// Runs the recipes of docs/operations/lmdb-tools.md, and checks that they show a new row.
pub async fn lmdb_tools_show_the_newest_row(compose: &Compose) {
    let value = "written-for-the-dump";
    // Some of these keys are in group 1. The count waits until the node has applied them.
    let prelude = format!(
        "{}\nfor key in {{a..z}}; do docker exec rdb_replica_0 rdbctl put dump $key {value}; done\n\
         docker exec rdb_replica_0 rdbctl count dump",
        proxy::names()
    );
    let page = readme::page("docs/operations/lmdb-tools.md")
        .replace("`database=rows`", &format!("`database=rows` and `{value}`"));
    let lines = readme::parse(&page, "```sh containers");
    assert!(lines.len() >= 9, "{lines:?}");
    let check = || readme::check(&lines, &mut compose.shell(), compose.home(), &prelude);
    tokio::task::block_in_place(check);
    compose.wait_healthy().await;
}

pub fn another_home_replaces_nothing(compose: &Compose) {
    let mut script = compose.script("startupDev.sh");
    let rejected = script.env("RDB_HOME", compose.home().join("other")).output().unwrap();
    let output = String::from_utf8_lossy(&rejected.stderr);
    assert!(
        !rejected.status.success() && output.contains("there is a cluster already"),
        "{output}"
    );
}

/// Checks that a stopping proxy finishes a request in progress, and does not wait for idle clients.
pub async fn the_proxy_stops_for_requests_only(compose: &Compose) {
    let base = format!("https://localhost:{}", compose.port());
    let (bytes, timeout) = (request(br#"{"action":"list collections"}"#), Duration::from_secs(15));
    let connect = async || {
        let mut raw = Raw::connect(&base, &compose.certificate("ca.own.crt")).await.unwrap();
        raw.send(&bytes).await.unwrap();
        assert_eq!(raw.read_response(timeout).await.unwrap().status, 200);
        raw
    };
    let (_idle, mut slow) = (connect().await, connect().await);
    let (most, rest) = bytes.split_at(bytes.len() - 1);
    slow.send(most).await.unwrap();
    let mut stop = Command::new("docker").args(["stop", &compose.proxy()]).spawn().unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    slow.send(rest).await.unwrap();
    assert_eq!(slow.read_response(timeout).await.unwrap().status, 200);
    assert!(stop.wait().unwrap().success());
    let exit = compose.docker(&["inspect", "--format", "{{.State.ExitCode}}", &compose.proxy()]);
    assert_ne!(exit.trim(), "137", "the engine killed it");
}

pub fn stopped_files_can_be_inspected(compose: Compose) {
    let home = compose.home().to_owned();
    printed(&mut compose.script("stopDev.sh"));
    for n in 0..NODES {
        let volume = home.join(format!("rdb_replica_{n}"));
        for environment in ["replication", "state/0", "state/1", "state/2"] {
            let shown = printed(Command::new("mdb_stat").arg("-a").arg(volume.join(environment)));
            assert!(shown.contains("Status of Main DB"), "{environment}: {shown}");
        }
    }
    let mut remove = compose.script("stopDev.sh");
    let rejected = remove.arg("--volumes").output().expect("start stopDev.sh");
    assert!(!rejected.status.success(), "data must not be removed without confirmation");
    assert!(home.join("rdb_replica_0/identity").exists());
    printed(compose.script("stopDev.sh").args(["--volumes", "--yes"]));
    assert!(!home.join("rdb_replica_0").exists() && !home.join("rdb/admin.token").exists());
}
