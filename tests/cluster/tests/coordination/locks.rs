//! Tests leases, locks and elections, through the library and through `rdbctl`.

use std::time::Duration;

use client::watch::{Cause, Options};
use client::{Client, Keys};
use futures::TryStreamExt;
use serde_json::Value;
use tests::Cluster;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::raw::Raw;
use tokio::time::timeout;

use super::{LONG, WAIT_MAX, one_node, wait_gone};

async fn wait_queued(client: &Client, rows: u64) {
    let count = client.kv("c").count(Keys::prefix("fair/"));
    until("a place in the queue", WAIT_MAX, async || match count.clone().await {
        Ok(counted) if counted.count == rows => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ending_a_lease_deletes_its_rows_and_locks_are_fair() {
    let (cluster, client) = one_node().await;
    let lease = client.lease("c", Duration::from_secs(5)).await.unwrap();
    let version = client.with_lease(lease.id()).kv("c").put("a", "1").await.unwrap().version;
    let shown: Value = cluster.shell(&format!("rdbctl lease show c {} -o json", lease.id())).json();
    assert_eq!(shown["keys"][0], "a");
    drop(lease);
    wait_gone(&client, "c", "a").await;
    let watch = client.watch("c", Options::default().after(version)).await.unwrap();
    let mut changes = watch.try_filter(|batch| std::future::ready(!batch.events.is_empty()));
    let batch = timeout(WAIT_MAX, changes.try_next()).await.unwrap().unwrap().unwrap();
    assert_eq!(batch.events[0].cause, Some(Cause::Lease));
    let script = "id=$(rdbctl lease grant c --ttl 1h) && rdbctl put c b 1 --lease $id && \
                  rdbctl lease renew c $id && rdbctl lease revoke c $id && rdbctl get c b";
    cluster.shell(script).fails(3, "row not found");

    let first = client.campaign("c", "fair", b"first", LONG).await.unwrap();
    assert!(client.try_lock("c", "fair", LONG).await.unwrap().is_none());
    let mut observer = client.observe("c", "fair").await.unwrap();
    assert_eq!(observer.try_next().await.unwrap().unwrap().unwrap().value, "first");
    let mut waiters = Vec::new();
    for rows in 2..5 {
        let waiter = client.clone();
        waiters.push(tokio::spawn(async move { waiter.lock("c", "fair", LONG).await.unwrap() }));
        wait_queued(&client, rows).await;
    }
    let mut holder = first;
    while !waiters.is_empty() {
        assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
        let token = holder.token();
        holder.release().await.unwrap();
        holder = timeout(WAIT_MAX, waiters.remove(0)).await.unwrap().unwrap();
        assert!(holder.token() > token);
        let observed = timeout(WAIT_MAX, observer.try_next()).await.unwrap().unwrap().unwrap();
        assert_eq!(observed.unwrap().token, holder.token());
    }
    drop(holder);
    wait_queued(&client, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rdbctl_lock_runs_signals_and_kills_its_command() {
    let (cluster, client) = one_node().await;
    let lock = |flags: &str, script: &str| {
        cluster.shell(&format!("rdbctl lock c job {flags} -- sh -c '{script}' </dev/null"))
    };
    let token = || lock("--ttl 1h", "echo $RDB_LOCK_TOKEN").json::<u64>();
    assert!(token() < token());
    assert_eq!(lock("--ttl 1h", "exit 42").code, Some(42));
    lock("--ttl 1h", "rdbctl lock c job --no-wait -- true").fails(6, "holds the lock");
    let forwarded =
        lock("--ttl 1h", r#"trap "exit 43" TERM; kill $PPID; while :; do sleep 1; done"#);
    assert_eq!(forwarded.code, Some(43));
    cluster.shell("rdbctl lock c job --ttl 1h -- ./missing").fails(2, "cannot run");
    assert_eq!(client.leases("c").await.unwrap(), []);

    // The shell returns only when `sleep` has closed its output, so that must be killed too.
    let revoke = "rdbctl lease revoke c $(rdbctl lease list c -o plain | cut -f1); sleep 600; true";
    lock("--ttl 6s", revoke).fails(6, "the command was killed");

    let elect = "rdbctl elect c boss me --ttl 1h >won & until test -s won; do sleep 0.1; done; \
                 kill $! && wait $! && cut -f2 won";
    assert_eq!(cluster.shell(elect).ok(), "me\n");
    assert_eq!(client.holder("c", "boss").await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn rdbctl_names_the_holder_of_a_lock() {
    let (cluster, client) = one_node().await;
    let script = "rdbctl lock c job --no-wait --ttl 1h -- rdbctl locks c -o json";
    let listed: Value = cluster.shell(script).json();
    assert_eq!(listed[0]["name"], "job");
    assert!(listed[0]["value"].as_str().unwrap().contains(" pid "), "{listed}");

    let _held = client.campaign("c", "job", b"alice", LONG).await.unwrap();
    let script = "rdbctl lock c job --ttl 1h -- true 2>log & \
                  until grep -q alice log; do sleep 0.1; done; kill $!; wait; cat log";
    assert!(cluster.shell(script).ok().contains(r#"waiting: "alice" holds the lock"#));
    let timed_out = cluster.shell("rdbctl lock c job --ttl 1h --wait 100ms -- true");
    timed_out.fails(6, r#"timed out after 100ms: "alice" holds the lock"#);
    assert_eq!(client.locks("c").await.unwrap()[0].waiting, 0);

    client.kv("c").put("deploy/config", "1").await.unwrap();
    let blocked = cluster.shell("rdbctl lock c deploy --ttl 1h --no-wait -- true");
    blocked.fails(6, r#"the row "deploy/config" blocks the lock"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn rdbctl_stops_following_a_quiet_stream_when_its_reader_exits() {
    let (cluster, _) = one_node().await;
    cluster.shell("rdbctl collections create c --ordered && rdbctl put c k v").ok();
    assert_eq!(cluster.shell("rdbctl elect c boss --observe | head -1").ok(), "-\n");
    cluster.shell("rdbctl watch c k | true").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_hangs_up_before_it_knows_its_lease_leaves_the_queue() {
    let options = tests::Options::default().set("limits.request_timeout", "10s");
    let cluster = Cluster::start_with(options).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let client = cluster.library();
    let _held = client.lock("c", "fair", LONG).await.unwrap();
    let request = "POST /v1/locks/c/fair?ttl_ms=600000&wait=true HTTP/1.1\r\n\
                   host: localhost\r\ncontent-length: 0\r\n\r\n";

    for base in [cluster.node(0).client.base(), &proxy.base] {
        let mut waiter = Raw::connect(base, &cluster.ca).await.unwrap();
        waiter.send(request.as_bytes()).await.unwrap();
        wait_queued(&client, 2).await;
        drop(waiter);
        wait_queued(&client, 1).await;
    }
}
