//! Tests admin operations, including through endpoints that are dead or lagging.

use std::time::Duration;

use api::service::{OutsideId, RequestError};
use api::{GroupId, RequestId, ShardId, Unavailable};
use client::Error;
use client::cluster::{AdminOp, NodeState, Overview, freshness};
use fake::Fault;

use crate::cluster::{Cluster, builder, unused_address};

#[tokio::test]
async fn an_admin_op_skips_nodes_that_are_dead_or_not_ready() {
    let cluster = Cluster::start(1).await;
    cluster.fake.becomes(NodeState::Draining);
    let not_ready = Fault::Fail(Unavailable::NotReady { reason: "it starts".into() }.into());
    cluster.fake.plan(vec![not_ready; 4]);
    let client = builder(&[unused_address().await, cluster.addresses[0]]).build().unwrap();
    let op = AdminOp::Drain("n1".into());
    assert_eq!(client.administer(&op.clone().into(), false).await.unwrap().plan.node_id, Some(1));
    assert_eq!(*cluster.fake.admin_ops.lock(), [(op, false)]);
}

#[tokio::test]
async fn a_name_is_never_read_as_part_of_the_url() {
    let cluster = Cluster::start(1).await;
    cluster.fake.becomes(NodeState::Drained);
    for name in ["n1?", "n1#", "x/../n1", "..", ""] {
        let result = cluster.client().administer(&AdminOp::Remove(name.into()).into(), true).await;
        assert!(matches!(result, Err(Error::Rejected { .. })), "{name}: {result:?}");
    }
}

#[tokio::test]
async fn the_newest_overview_counts() {
    let (behind, ahead) = (Cluster::start(2).await, Cluster::start(1).await);
    behind.fake.becomes(NodeState::Draining);
    ahead.fake.becomes(NodeState::Draining);
    ahead.fake.becomes(NodeState::Drained);
    let client =
        builder(&[behind.addresses[0], ahead.addresses[0], behind.addresses[1]]).build().unwrap();
    // On a busy machine, a response may arrive too late to be included.
    let versions = [client.full_overview().await, client.full_overview().await]
        .map(|full| full.unwrap().overview.version);
    assert!(versions.contains(&2), "{versions:?}");
}

#[test]
fn of_two_overviews_of_one_version_that_with_the_later_map_is_newer() {
    let with = |config| freshness(&Overview { version: 4, config, ..Overview::default() });
    assert!(with(8) > with(7));
}

#[tokio::test]
async fn admin_ops_on_groups_and_shards_arrive_unchanged() {
    let cluster = Cluster::start(1).await;
    let (client, shards) = (cluster.client(), "17,40-63".parse().unwrap());
    for op in [
        AdminOp::AddGroup { replicas: None },
        AdminOp::AddGroup { replicas: Some(3) },
        AdminOp::RemoveGroup { gid: 2, last: None },
        AdminOp::RemoveGroup { gid: 2, last: Some("c1".into()) },
        AdminOp::KeepGroup(2),
        AdminOp::Pin { shards, to: 3 },
        AdminOp::Unpin(shards),
        AdminOp::BalanceLeaders,
    ] {
        for dry_run in [false, true] {
            client.administer(&op.clone().into(), dry_run).await.unwrap();
            assert_eq!(cluster.fake.admin_ops.lock().pop(), Some((op.clone(), dry_run)));
        }
    }
}

#[tokio::test]
async fn maps_and_moves_are_read() {
    let cluster = Cluster::start(1).await;
    cluster.fake.map.lock().number = 7;
    cluster.fake.moves.lock().seconds_left = Some(3);
    let client = cluster.client();
    assert_eq!(client.moves().await.unwrap().seconds_left, Some(3));
    assert_eq!(client.map(None).await.unwrap().number, 7);
    let error = client.map(Some(6)).await.unwrap_err();
    assert!(matches!(&error, Error::Rejected { code, .. } if code == "no_such_map"), "{error}");
}

#[tokio::test]
async fn a_group_that_may_have_been_added_stays_unknown_when_the_retry_is_rejected() {
    let cluster = Cluster::start(2).await;
    let lost = Unavailable::Unknown { group: GroupId::META, waited: Duration::ZERO };
    let rejected = RequestError::ChangeRefused("too few nodes respond".into());
    cluster.fake.plan([Fault::RunThenFail(lost.into()), Fault::Fail(rejected)]);
    let client = cluster.client().with_idempotency_key("k");
    let added = client.administer(&AdminOp::AddGroup { replicas: None }.into(), false).await;
    assert!(matches!(added, Err(Error::Unknown { .. })), "{added:?}");
    let id = OutsideId::Client(RequestId::from_idempotency_key(b"k"));
    assert_eq!(cluster.fake.last_call.lock().clone().unwrap().request_id, Some(id));
}

#[tokio::test]
async fn a_moving_shard_is_retried_and_a_cluster_without_groups_is_not() {
    let cluster = Cluster::start(2).await;
    let faults =
        [RequestError::ShardMoving { shard: ShardId(7) }, RequestError::NoGroups].map(Fault::Fail);
    cluster.fake.plan(faults.iter().chain(&faults).cloned());
    let called = cluster.client().kv("c").put("k", "v").await.unwrap_err();
    let streamed = cluster.builder().stream().unwrap().put("c", "k", "v").await.unwrap_err();
    for error in [called, streamed] {
        assert!(matches!(&error, Error::Rejected { code, .. } if code == "no_groups"), "{error}");
    }
    assert_eq!(cluster.fake.calls(), 4);
}
