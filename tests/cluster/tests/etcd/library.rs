//! Tests the crate `etcd-client` against rdb.

use etcd_client::{
    Client, Compare, CompareOp, EventType, GetOptions, PutOptions, Txn, TxnOp, WatchOptions,
};
use tokio::time::timeout;

use super::{WAIT_MAX, one_node};

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_of_etcd_reads_writes_watches_and_keeps_leases() {
    let (cluster, url) = one_node().await;
    let mut etcd = Client::connect([url], None).await.unwrap();
    let first = etcd.put("k/a", "1", None).await.unwrap().header().unwrap().revision();
    let options = WatchOptions::new().with_prefix().with_start_revision(first);
    let mut watch = etcd.watch("k/", Some(options)).await.unwrap();

    let update = Txn::new()
        .when([Compare::mod_revision("k/a", CompareOp::Equal, first)])
        .and_then([TxnOp::put("k/a", "2", None)]);
    assert!(etcd.txn(update.clone()).await.unwrap().succeeded());
    assert!(!etcd.txn(update).await.unwrap().succeeded());

    let lease = etcd.lease_grant(3_600, None).await.unwrap().id();
    etcd.put("k/b", "3", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let (mut keeper, mut renewals) = etcd.lease_keep_alive(lease).await.unwrap();
    keeper.keep_alive().await.unwrap();
    assert_eq!(renewals.message().await.unwrap().unwrap().ttl(), 3_600);
    let all = etcd.get("k/", Some(GetOptions::new().with_prefix())).await.unwrap();
    let rows = Vec::from_iter(all.kvs().iter().map(|kv| (kv.value(), kv.version(), kv.lease())));
    assert_eq!(rows, [(&b"2"[..], 2, 0), (b"3", 1, lease)]);
    etcd.lease_revoke(lease).await.unwrap();
    keeper.keep_alive().await.unwrap();
    assert_eq!(renewals.message().await.unwrap().unwrap().ttl(), 0);

    let mut events = Vec::new();
    while events.len() < 4 {
        let response = timeout(WAIT_MAX, watch.message()).await.unwrap().unwrap().unwrap();
        for event in response.events() {
            events.push((event.event_type(), event.kv().unwrap().mod_revision() - first));
        }
    }
    let put = EventType::Put;
    assert_eq!(events, [(put, 0), (put, 1), (put, 2), (EventType::Delete, 3)]);

    let status = etcd.status().await.unwrap();
    assert!(status.version().starts_with("3.6."), "{status:?}");
    assert_eq!(status.leader(), cluster.node(0).node_id);
}
