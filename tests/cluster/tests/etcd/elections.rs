//! Tests the lock and election services with the crate `etcd-client`.

use api::wire::etcd::MemberListRequest;
use api::wire::etcd::cluster_client::ClusterClient;
use etcd_client::{Client, Error, LeaseGrantOptions, LockOptions, ProclaimOptions, ResignOptions};
use tests::deadline::until;
use tests::{Cluster, Options};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::{WAIT_MAX, one_node};

async fn connect(url: &str, leases: &[i64]) -> Client {
    let mut etcd = Client::connect([url], None).await.unwrap();
    for id in leases {
        etcd.lease_grant(3_600, Some(LeaseGrantOptions::new().with_id(*id))).await.unwrap();
    }
    etcd
}

/// Starts a call for the lock `l`, which returns its key.
fn lock(etcd: &Client, lease: i64) -> JoinHandle<Result<Vec<u8>, Error>> {
    let mut etcd = etcd.clone();
    let options = Some(LockOptions::new().with_lease(lease));
    tokio::spawn(async move { Ok(etcd.lock("l", options).await?.key().to_vec()) })
}

async fn finished<T>(call: JoinHandle<T>) -> T {
    timeout(WAIT_MAX, call).await.unwrap().unwrap()
}

/// Waits until the key has been written this often, or is absent for 0.
async fn wait_for_version(etcd: &Client, key: &str, expected: i64) {
    until(key, WAIT_MAX, async || {
        let found = etcd.clone().get(key, None).await.map_err(|error| error.to_string())?;
        let version = found.kvs().first().map_or(0, |kv| kv.version());
        if version == expected { Ok(()) } else { Err(version.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canceled_waiter_leaves_the_queue_unless_a_later_call_has_its_key() {
    let (cluster, url) = one_node().await;
    let mut etcd = connect(&url, &[10, -11, 12, 13]).await;
    for _ in 0..2 {
        assert_eq!(finished(lock(&etcd, 10)).await.unwrap(), b"l/a");
    }
    wait_for_version(&etcd, "l/a", 1).await;
    let native = cluster.node(0).client.page("/v1/locks/etcd/l").await.unwrap();
    assert!(native.text().contains("l/a"), "{native:?}");

    let first_call = lock(&etcd, -11);
    wait_for_version(&etcd, "l/-b", 1).await;
    let second_call = lock(&etcd, -11);
    wait_for_version(&etcd, "l/-b", 2).await;
    first_call.abort();

    let canceled = lock(&etcd, 12);
    wait_for_version(&etcd, "l/c", 1).await;
    canceled.abort();
    wait_for_version(&etcd, "l/c", 0).await;

    let expired = lock(&etcd, 13);
    wait_for_version(&etcd, "l/d", 1).await;
    etcd.lease_revoke(13).await.unwrap();
    assert!(finished(expired).await.unwrap_err().to_string().contains("session is expired"));

    assert!(!second_call.is_finished());
    etcd.unlock("l/a").await.unwrap();
    assert_eq!(finished(second_call).await.unwrap(), b"l/-b");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_sees_each_value_of_each_leader() {
    let (_cluster, url) = one_node().await;
    let mut etcd = connect(&url, &[10]).await;
    assert!(etcd.leader("e").await.unwrap_err().to_string().contains("election: no leader"));
    let mut observer = etcd.observe("e").await.unwrap();
    let leader = etcd.campaign("e", "1", 10).await.unwrap().take_leader().unwrap();
    let mut rival = etcd.clone();
    let rival = tokio::spawn(async move { rival.campaign("e", "4", 0).await });
    let as_leader = Some(ProclaimOptions::new().with_leader(leader.clone()));
    etcd.proclaim("2", as_leader.clone()).await.unwrap();
    assert_eq!(etcd.campaign("e", "3", 10).await.unwrap().leader().unwrap().rev(), leader.rev());
    assert_eq!(etcd.leader("e").await.unwrap().kv().unwrap().value(), b"3");
    etcd.resign(Some(ResignOptions::new().with_leader(leader))).await.unwrap();
    finished(rival).await.unwrap();
    assert!(etcd.proclaim("5", as_leader).await.unwrap_err().to_string().contains("not leader"));
    for value in ["1", "2", "3", "4"] {
        let seen = timeout(WAIT_MAX, observer.message()).await.unwrap().unwrap().unwrap();
        assert_eq!(seen.kv().unwrap().value_str().unwrap(), value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_survives_the_loss_of_the_majority() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let [url] = cluster.listen_etcd(0, ["http://"]).await;
    a_cpp_client_gets_one_url(&url).await;
    let mut etcd = connect(&url, &[10, 11]).await;
    finished(lock(&etcd, 10)).await.unwrap();
    let waiter = lock(&etcd, 11);
    wait_for_version(&etcd, "l/b", 1).await;
    cluster.node(1).kill();
    cluster.node(2).kill();
    etcd.get("l/b", None).await.unwrap_err();
    cluster.node(1).start_ready(WAIT_MAX).await;
    wait_for_version(&etcd, "l/b", 1).await;
    assert!(!waiter.is_finished());
    etcd.unlock("l/a").await.unwrap();
    assert_eq!(finished(waiter).await.unwrap(), b"l/b");
}

async fn a_cpp_client_gets_one_url(url: &str) {
    let endpoint = Endpoint::new(url.to_owned()).unwrap().user_agent("grpc-c++/1.30.2").unwrap();
    let mut client = ClusterClient::new(endpoint.connect().await.unwrap());
    let list = client.member_list(MemberListRequest::default()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(list.members.iter().flat_map(|member| &member.client_ur_ls)), [url]);
}
