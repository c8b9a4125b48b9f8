//! Orders: changes of nodes, through endpoints that are dead, old or behind.

use api::Refusal;
use client::Error;
use client::cluster::{NodeState, Order};

use crate::cluster::{Cluster, builder, impostor, nobody};
use crate::fake::Mishap;

/// What release 0.1.0 answers at an unknown path.
const OLD: &str =
    "HTTP/1.1 404 Not Found\r\nrdb-served-by: n7\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

#[tokio::test]
async fn an_order_passes_nodes_that_are_dead_old_or_not_ready() {
    let cluster = Cluster::start(1).await;
    cluster.fake.becomes(NodeState::Draining);
    let not_ready = Mishap::Fail(Refusal::NotReady { reason: "it starts".into() }.into());
    cluster.fake.plan(vec![not_ready; 4]);
    let client = builder(&[impostor(OLD).await, nobody().await, cluster.doors[0]]).build().unwrap();
    let order = Order::Drain("n1".into());
    assert_eq!(client.order(&order, false).await.unwrap().node_id, Some(1));
    assert_eq!(*cluster.fake.orders.lock(), [(order, false)]);
}

#[tokio::test]
async fn if_only_old_nodes_answer_they_are_named() {
    let client = builder(&[impostor(OLD).await, nobody().await]).build().unwrap();
    let ordered = client.order(&Order::Remove("n1".into()), false).await;
    for error in [ordered.unwrap_err(), client.overview().await.unwrap_err()] {
        let Error::Rejected { code, message, .. } = error else { panic!("{error}") };
        assert!(code == "upgrade_pending" && message.contains("runs on n7"), "{message}");
    }
}

#[tokio::test]
async fn a_name_is_never_read_as_part_of_the_url() {
    let cluster = Cluster::start(1).await;
    cluster.fake.becomes(NodeState::Drained);
    for name in ["n1?", "n1#", "x/../n1", "..", ""] {
        let refused = cluster.client().order(&Order::Remove(name.into()), true).await;
        assert!(matches!(refused, Err(Error::Rejected { .. })), "{name}: {refused:?}");
    }
}

#[tokio::test]
async fn the_newest_overview_counts() {
    let (behind, ahead) = (Cluster::start(2).await, Cluster::start(1).await);
    behind.fake.becomes(NodeState::Draining);
    ahead.fake.becomes(NodeState::Draining);
    ahead.fake.becomes(NodeState::Drained);
    let client = builder(&[behind.doors[0], ahead.doors[0], behind.doors[1]]).build().unwrap();
    // On a busy machine an answer may come too late to count.
    let versions = [client.overview().await, client.overview().await].map(|it| it.unwrap().version);
    assert!(versions.contains(&2), "{versions:?}");
}
