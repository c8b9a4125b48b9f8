//! Tests the calls that query each endpoint separately, and the trace callback.

use std::sync::Arc;

use api::status::{GroupStatus, Status};
use api::{GroupId, Unavailable};
use client::health::Probe;
use client::snapshots::Goal;
use client::{Error, Step};
use fake::Fault;
use parking_lot::Mutex;

use crate::cluster::{Cluster, builder, canned_server, unused_address};

fn no_leader() -> Fault {
    Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into())
}

#[tokio::test]
async fn every_endpoint_speaks_for_its_own_health() {
    let cluster = Cluster::start(1).await;
    *cluster.fake.unready.lock() = Some("read-only".to_owned());
    let page = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 4\r\n\r\nnone";
    let addresses = [cluster.addresses[0], unused_address().await, canned_server(page).await];
    let client = builder(&addresses).build().unwrap();
    let healths = client.healths(Probe::Ready).await;
    let checkup = healths[0].checkup.clone().unwrap();
    assert!(!checkup.well);
    assert_eq!(checkup.checks[0].failure.as_deref(), Some("read-only"));
    assert!(healths[1].checkup.is_err() && healths[2].checkup.is_err(), "{healths:?}");
    let healths = client.healths(Probe::Live).await;
    assert!(healths[0].checkup.clone().unwrap().well);
    assert_eq!(healths[1].endpoint, format!("http://{}", addresses[1]));
}

#[tokio::test]
async fn every_endpoint_reports_the_snapshots_that_it_will_take() {
    let cluster = Cluster::start(1).await;
    let group = GroupStatus { gid: 1, applied: 7, ..GroupStatus::default() };
    let known = Status { node: "n0".to_owned(), groups: vec![group], ..Status::default() };
    *cluster.fake.known.lock() = Some(known);
    let page = "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n";
    let addresses = [cluster.addresses[0], unused_address().await, canned_server(page).await];
    let client = builder(&addresses).build().unwrap();
    let results = client.ask_snapshots().await;
    let requested = results[0].noted.clone().unwrap();
    assert_eq!((&*requested.node, &*requested.groups), ("n0", &[Goal { gid: 1, index: 7 }][..]));
    assert!(results[1].noted.is_err() && results[2].noted.is_err(), "{results:?}");

    *cluster.fake.snapshot_error.lock() = Some(Unavailable::Stopping.into());
    let rejected = client.ask_snapshots().await.remove(0).noted;
    assert!(matches!(rejected, Err(Error::NotApplied { code, .. }) if code == "stopping"));
}

#[tokio::test]
async fn locate_reports_the_shard_and_group_of_a_row() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    let version = client.kv("c").put("k", "v").await.unwrap().version;
    let located = client.locate("c", "k").await.unwrap();
    assert_eq!(located.row.unwrap().version, Some(version));
    assert_eq!(located.shard, Some(api::shard::for_key("c", b"k").0));
    assert_eq!((located.group, located.served_by.as_deref()), (Some(1), Some("n0")));
    let absent = client.locate("c", "other").await.unwrap();
    assert_eq!((absent.row, absent.group), (None, Some(1)));
    assert_eq!(client.locate("unknown", "k").await.unwrap().shard, None);
}

#[tokio::test]
async fn locate_everywhere_reads_each_endpoint_once_and_stale() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plant("c", b"k", b"v");
    cluster.fake.plan([no_leader(), Fault::Smooth]);
    let addresses = [cluster.addresses[0], unused_address().await];
    let client = builder(&addresses).build().unwrap();
    let held = client.locate_everywhere("c", "k").await;
    assert!(held[0].located.is_err() && held[1].located.is_err(), "{held:?}");
    assert_eq!(cluster.fake.calls(), 1);
    let held = client.locate_everywhere("c", "k").await;
    let row = held[0].located.clone().unwrap().row.unwrap();
    assert_eq!(row.value.as_deref(), Some("v"));
    let consistency = *cluster.fake.last_consistency.lock();
    assert_eq!(consistency, Some(api::service::Consistency::Stale));
}

#[tokio::test]
async fn every_attempt_is_traced() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plan([no_leader()]);
    let steps = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&steps);
    let client = cluster
        .builder()
        .trace(move |step| {
            recorded.lock().push(match step {
                Step::Asked { endpoint, what } => format!("{what} {endpoint}"),
                Step::Failed { code, again, .. } => format!("{code} {}", again.is_some()),
            });
        })
        .build()
        .unwrap();
    client.kv("c").put("k", "v").await.unwrap();
    let attempt = format!("put http://{}", cluster.addresses[0]);
    assert_eq!(*steps.lock(), [&attempt, "no_leader true", &attempt]);
}
