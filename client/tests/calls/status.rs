//! Tests reading the status and the diagnostics of each endpoint.

use std::time::Duration;

use client::status::{Diagnostics, PeerLatency};

use crate::cluster::{Cluster, builder, unused_address};

#[tokio::test]
async fn diagnostics_come_with_the_status_and_are_empty_without_one() {
    let cluster = Cluster::start(1).await;
    let mut expected = Diagnostics::default();
    expected.peers.insert("n2".to_owned(), PeerLatency::new(Duration::from_millis(3), -40));
    expected.recent_elections.insert(1, 2);
    cluster.fake.diagnostics.lock().clone_from(&expected);
    expected.release = Some(env!("CARGO_PKG_VERSION").to_owned());
    let client = builder(&[cluster.addresses[0], unused_address().await]).build().unwrap();

    let [reachable, unreachable] = client.diagnose().await.try_into().unwrap();
    assert_eq!(reachable.0.status.as_ref().unwrap().node, "n1");
    assert_eq!(reachable.1, expected);
    assert!(unreachable.0.status.is_err());
    assert_eq!(unreachable.1, Diagnostics::default());
}
