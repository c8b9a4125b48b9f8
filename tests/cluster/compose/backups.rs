//! Runs the manual's procedures for scheduled backups, a restore and a lost majority, on three
//! nodes with auth and encryption.

use std::fs;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use api::schedule::Backups;
use archive::testing::KeyPair;
use archive::{Location, S3Options};
use serde_json::Value;
use tests::compose::{Compose, fails, printed};
use tests::deadline::until;
use tests::{Command as Request, Protocol, etcd, readme};

use crate::{Coverage, proxy};

const BACKUP_MAX: Duration = Duration::from_secs(120);
const KEYS: [&str; 3] = ["alice", "bob", "größe"];
/// The key that is written after the restore.
const LATER_KEY: &str = "later";

#[tokio::test(flavor = "multi_thread")]
async fn directories_are_restored_and_recovered() {
    restore_and_recover(Compose::prepare(), Coverage::Short).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_named_volumes_are_restored_and_recovered() {
    let compose = Compose::prepare().with_variable("RDB_VOLUMES", "named");
    restore_and_recover(compose, Coverage::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_etcd_snapshot_is_restored_with_a_bump() {
    let compose = Compose::prepare().with_variable("RDB_NODES", "3");
    let source = etcd::Etcd::start();
    for words in [["put", "a", "saved"], ["snapshot", "save", "etcd.db"]] {
        let mut etcdctl = etcd::command(compose.home(), "etcdctl");
        printed(etcdctl.args(["--endpoints", source.url()]).args(words));
    }
    printed(Command::new("gzip").arg(compose.home().join("etcd.db")));
    let mut start = compose.startup();
    start.arg("--restore").arg(compose.home().join("etcd.db.gz"));
    printed(start.args(["--into", "events", "--bump-revision", "1000000000"]));

    let base = format!("https://localhost:{}", compose.events_port());
    let client = tests::Client::new(&base, &compose.certificate("ca.crt"), Protocol::Http1);
    let range = client.request("POST", "/v3/kv/range", r#"{"key":"YQ=="}"#).await.unwrap().json();
    assert_eq!(range["kvs"][0]["value"], "c2F2ZWQ=", "{range}");
    let revision: u64 = range["header"]["revision"].as_str().unwrap().parse().unwrap();
    assert_eq!((revision - (1 << 40)) / 1_000, 1_000_000, "{range}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continuous_backup_restores_the_writes_after_the_last_backup() {
    let compose = Compose::prepare().with_variable("RDB_NODES", "3");
    let backups = compose.home().join("rdb-backups");
    let identity = compose.home().join("key.txt");
    start_with_backups(&compose, ("RDB_BACKUP_CONTINUOUS", "true"));

    wait_for_backup(&compose, 0).await;
    for key in KEYS {
        put(&compose, key);
    }
    let written_ms = u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    until("the recovery point passes the writes", BACKUP_MAX, async || {
        let status = backup_status(&compose);
        let point_ms = status.continuous().and_then(|continuous| continuous.recovery_point_ms);
        (point_ms > Some(written_ms)).then_some(()).ok_or(format!("{status:?}"))
    })
    .await;

    (0..3).for_each(|n| destroy(&compose, n));
    printed(compose.script("stopDev.sh").args(["--volumes", "--yes"]));
    let mut start = compose.startup();
    printed(start.arg("--restore").arg(&backups).arg("--identity").arg(&identity).arg("--copy"));
    has_rows(&compose, &KEYS).await;

    // The script has remembered the destination, which a copy must leave alone.
    until("the copy reports the destination", BACKUP_MAX, async || {
        let status = format!("{:?}", backup_status(&compose));
        status.contains("this cluster is a copy").then_some(()).ok_or(status)
    })
    .await;
    assert_eq!(fs::read_dir(&backups).unwrap().count(), 1);
}

async fn restore_and_recover(compose: Compose, coverage: Coverage) {
    let compose = compose.with_variable("RDB_NODES", "3");
    start_with_backups(&compose, ("RDB_BACKUP_EVERY", "5s"));
    for key in KEYS {
        put(&compose, key);
    }
    wait_for_backup(&compose, KEYS.len()).await;
    restore_fails(&compose, &mut compose.startup(), "never overwrites data");

    printed(compose.script("stopDev.sh").args(["--volumes", "--yes"]));
    interrupt_a_restore(&compose);
    let restoring = compose.home().join("rdb/restoring");
    let pending = fs::read(&restoring).unwrap();
    // The block's first command moves data aside, which would abandon the interrupted restore.
    run(&compose, &block("restore")[1..], compose.shell().env("RDB_GROUPS", "2"));
    has_rows(&compose, &KEYS).await;
    if coverage == Coverage::Full {
        // The file stays if the script is killed, and its container completes the restore.
        fs::write(&restoring, pending).unwrap();
        run(&compose, &block("restore")[1..], &mut compose.shell());
        has_rows(&compose, &KEYS).await;
    }
    put(&compose, LATER_KEY);
    wait_for_backup(&compose, KEYS.len() + 1).await;

    // A linearizable read proves that the survivor has the last row.
    let token = format!("RDBCTL_TOKEN={}", token(&compose));
    compose.docker(&["exec", "-e", &token, &compose.node(2), "rdbctl", "get", "users", LATER_KEY]);
    destroy(&compose, 0);
    destroy(&compose, 1);
    run(&compose, &block("recover"), &mut compose.shell());
    has_rows(&compose, &[&KEYS[..], &[LATER_KEY]].concat()).await;
    put(&compose, "recovered");
}

fn start_with_backups(compose: &Compose, (variable, value): (&str, &str)) {
    let keys = KeyPair::generate();
    fs::write(compose.home().join("key.txt"), &keys.identity).unwrap();
    let mut start = compose.startup();
    start.env("RDB_BACKUP_TO", compose.home().join("rdb-backups")).env(variable, value);
    let report =
        printed(start.env("RDB_BACKUP_RECIPIENTS", keys.recipient.to_string()).arg("--auth"));
    assert!(report.contains("rdb-backups, encrypted"), "{report}");
}

/// Makes a restore fail before any node has started, and another one afterwards.
fn interrupt_a_restore(compose: &Compose) {
    restore_fails(compose, &mut compose.startup(), "no node was started");
    let mut start = compose.startup();
    start.env("RDB_GROUPS", "0").arg("--identity").arg(compose.home().join("key.txt"));
    restore_fails(compose, &mut start, "repeat the command");
    fails(&mut compose.startup(), "is incomplete");
}

fn restore_fails(compose: &Compose, start: &mut Command, reason: &str) {
    fails(start.arg("--restore").arg(compose.home().join("rdb-backups")), reason);
}

/// Returns the commands of a block of the manual, for three nodes and encrypted backups.
fn block(name: &str) -> Vec<readme::Line> {
    let changes = [
        ("rdb_replica_3 rdb_replica_4", "rdb_replica_2"),
        ("--restore ~/rdb-backups", "--restore ~/rdb-backups --identity ~/key.txt"),
    ];
    let mut replacements = proxy::replacements();
    replacements.extend(changes.map(|(old, new)| (old.to_owned(), new.to_owned())));
    readme::manual(&format!("```sh containers-{name}"), &replacements)
}

fn run(compose: &Compose, lines: &[readme::Line], shell: &mut Command) {
    assert!(!lines.is_empty());
    readme::check(lines, shell, compose.home(), &proxy::names());
}

/// Returns the response of `GET /v1/backups`.
fn backup_status(compose: &Compose) -> Backups {
    serde_json::from_str(&printed(&mut curl(compose, "/v1/backups"))).unwrap()
}

/// Kills a node, and deletes its directory or volume.
fn destroy(compose: &Compose, n: usize) {
    compose.docker(&["rm", "--force", &compose.node(n)]);
    let directory = compose.home().join(format!("rdb_replica_{n}"));
    if directory.exists() {
        fs::remove_dir_all(directory).unwrap();
    } else {
        compose.docker(&["volume", "rm", &compose.node(n)]);
    }
}

/// Waits until the newest backup is encrypted and has this many rows.
async fn wait_for_backup(compose: &Compose, rows: usize) {
    let location = Location::Path(compose.home().join("rdb-backups"));
    let destination = location.connect(&S3Options::default()).unwrap();
    until("a scheduled backup of all rows", BACKUP_MAX, async || {
        let listing =
            archive::list(&*destination, None).await.map_err(|error| error.to_string())?;
        match listing.backups.last() {
            Some(last) if last.is_encrypted() && last.record.summary.rows == rows as u64 => Ok(()),
            last => Err(format!("{last:?}")),
        }
    })
    .await;
}

/// Checks that the saved token reads the rows, and that a request without a token is rejected.
pub async fn has_rows(compose: &Compose, keys: &[&str]) {
    for key in keys {
        assert_eq!(send(compose, &Request::get_key("users", key))["value"], key.to_uppercase());
    }
    let rejected = compose.client(Protocol::Http1).page("/v1/kv/users").await.unwrap();
    assert_eq!(rejected.status, 401, "{rejected:?}");
}

/// Writes the key in upper case as its value.
pub fn put(compose: &Compose, key: &str) {
    send(compose, &Request::put_key("users", key, &key.to_uppercase()));
}

/// Sends a request to the proxy's `/command`.
fn send(compose: &Compose, request: &Request) -> Value {
    let mut curl = curl(compose, "/command");
    serde_json::from_str(&printed(curl.args(["--data", &request.body.to_string()]))).unwrap()
}

/// Returns a request for a path of the proxy, with the token that the start script saved.
fn curl(compose: &Compose, path: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--fail", "--retry", "5"]);
    curl.arg("--cacert").arg(compose.certificate("ca.crt"));
    curl.args(["--oauth2-bearer", &token(compose)]);
    curl.arg(format!("https://localhost:{}{path}", compose.port()));
    curl
}

fn token(compose: &Compose) -> String {
    fs::read_to_string(compose.home().join("rdb/admin.token")).unwrap().trim().to_owned()
}
