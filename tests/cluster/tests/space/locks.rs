//! Tests that the waiters of a lock keep their places while new rows are rejected.

use tests::deadline::until;
use tests::{Client, Cluster, Command, Options, Response};

use super::{NO_SPACE, WAIT_MAX, fill, write_eventually};

const LOCK: &str = "/v1/locks/jobs/leader";

/// A short timeout, because a queued request takes most of it.
fn options() -> Options {
    Options::default().nodes(1).set("limits.request_timeout", "2s")
}

/// Sends a request until it gets a final response.
async fn post(client: &Client, path: &str, idempotency_key: &str) -> Response {
    until("a final response", WAIT_MAX, async || {
        let response = client.post_with_key(path, idempotency_key).await;
        let response = response.map_err(|none| none.why)?;
        if matches!(response.status, 503 | 504) { Err(response.text()) } else { Ok(response) }
    })
    .await
}

pub(super) struct Contender<'c> {
    client: &'c Client,
    lease: String,
}

impl<'c> Contender<'c> {
    pub(super) async fn new(client: &'c Client, name: &str) -> Self {
        let granted = post(client, "/v1/leases/jobs?ttl_ms=600000", name).await;
        Self { client, lease: granted.json()["lease"].as_str().unwrap().to_owned() }
    }

    pub(super) async fn lock(&self, idempotency_key: &str) -> u16 {
        let path = format!("{LOCK}?lease={}&wait=true", self.lease);
        post(self.client, &path, idempotency_key).await.status
    }

    pub(super) async fn unlock(&self) {
        let path = format!("{LOCK}?lease={}", self.lease);
        let response = self.client.request("DELETE", &path, "").await.unwrap();
        assert!(response.status < 300, "{response:?}");
    }
}

async fn check_handover(client: &Client, use_up_space: impl Future, add_space: impl Future) {
    let holder = Contender::new(client, "holder").await;
    let waiter = Contender::new(client, "waiter").await;
    let newcomer = Contender::new(client, "newcomer").await;
    assert_eq!(holder.lock("hold").await, 200);
    assert_eq!(waiter.lock("queue").await, 202);

    use_up_space.await;
    assert_eq!(newcomer.lock("arrive").await, 507);
    assert_eq!(waiter.lock("wait").await, 202);
    holder.unlock().await;
    assert_eq!(waiter.lock("take-over").await, 200);
    assert_eq!(waiter.lock("take-over").await, 200);

    add_space.await;
    write_eventually(client, &Command::put_key("jobs", "probe", "v")).await;
    assert_eq!(waiter.lock("take-over").await, 200);

    // A delayed copy of that request must not queue the waiter again (LOCK-5).
    waiter.unlock().await;
    assert_eq!(waiter.lock("take-over").await, 202);
    assert_eq!(newcomer.lock("arrive").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_gets_its_lock_on_a_full_disk() {
    let cluster = Cluster::start_with(options()).await;
    let node = cluster.node(0);
    let fill_disk = async {
        node.kill();
        node.start_through(&NO_SPACE.map(str::to_owned));
    };
    let free_disk = async {
        node.kill();
        node.start();
    };

    check_handover(&node.client, fill_disk, free_disk).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_keeps_its_place_below_the_floor() {
    let cluster = Cluster::start_with(options()).await;
    let node = cluster.node(0);
    let holder = Contender::new(&node.client, "holder").await;
    let waiter = Contender::new(&node.client, "waiter").await;
    assert_eq!(holder.lock("hold").await, 200);
    assert_eq!(waiter.lock("queue").await, 202);

    node.kill();
    let below_floor = [NO_SPACE[0], NO_SPACE[1], "RDB_STORAGE_DISK_FLOOR=999999GiB"];
    node.start_through(&below_floor.map(str::to_owned));
    assert_eq!(waiter.lock("wait").await, 202);
    assert_eq!(holder.lock("still-hold").await, 200);

    node.kill();
    node.start_ready(WAIT_MAX).await;
    holder.unlock().await;
    assert_eq!(waiter.lock("take-over").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_gets_its_lock_beyond_the_quota() {
    let cluster = Cluster::start_with(options()).await;
    let client = &cluster.node(0).client;
    let use_up_quota = async {
        cluster.library().set_quota("jobs", Some(1 << 20)).await.unwrap();
        fill(client, "jobs").await;
    };
    let lift_quota = async { cluster.library().set_quota("jobs", None).await.unwrap() };

    check_handover(client, use_up_quota, lift_quota).await;
}
