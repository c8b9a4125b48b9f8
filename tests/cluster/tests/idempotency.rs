//! Tests that a request that is retried with an idempotency key takes effect once.

use std::time::Duration;

use futures::future::join_all;
use tests::{Client, Cluster, Command, Effect, Options, Response};

const READY_MAX: Duration = Duration::from_secs(60);
const COLLECTION: &str = "ids";

async fn value(client: &Client, key: &str) -> String {
    client.ok(&Command::get_key(COLLECTION, key)).await.triple().value
}

#[tokio::test(flavor = "multi_thread")]
async fn one_id_sent_through_all_nodes_at_once_takes_effect_once() {
    let cluster = Cluster::start().await;
    let clients = cluster.clients();
    for number in 0..25 {
        let (key, token) = (format!("k{}", number % 7), format!("<{number}>"));
        let command = Command::append(COLLECTION, &key, &token).id(format!("at-once-{number}"));
        let everywhere = clients.iter().chain(&clients).map(|client| client.ok(&command));
        let responses: Vec<Response> = join_all(everywhere).await;
        let fresh = responses.iter().filter(|response| !response.is_replay()).count();
        assert_eq!(fresh, 1, "{number}: {responses:?}");
        let version = responses[0].version();
        assert!(responses.iter().all(|response| response.version() == version), "{responses:?}");
        for client in &clients {
            assert_eq!(value(client, &key).await.matches(&token).count(), 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_is_replayed_with_its_first_response() {
    let cluster = Cluster::start().await;
    let [first, second] = [&cluster.node(1).client, &cluster.node(3).client];
    let made = first.ok(&Command::put_key(COLLECTION, "c", "one")).await.version().unwrap();
    let writes = [
        Command::put(COLLECTION, "member"),
        Command::delete(COLLECTION, "member"),
        Command::put_key(COLLECTION, "k", "v"),
        Command::append(COLLECTION, "k", "w"),
        Command::delete_key(COLLECTION, "k"),
        Command::delete_key(COLLECTION, "k").with("if_version", 99),
        Command::cas(COLLECTION, "c", "two", made),
        Command::cas(COLLECTION, "c", "three", made),
        Command::create_collection("made by id"),
        Command::drop_collection("made by id"),
    ];
    for (number, write) in writes.into_iter().enumerate() {
        let write = write.id(format!("kind-{number}"));
        let response = first.response_to(&write).await;
        assert!(!response.is_replay(), "{write:?}");
        let again = second.response_to(&write).await;
        assert!(again.is_replay(), "{write:?}: {again:?}");
        assert_eq!(again.status, response.status, "{write:?}");
        assert_eq!(again.json(), response.json(), "{write:?}");
        assert_eq!(again.version(), response.version(), "{write:?}");
    }
    assert_eq!(value(first, "c").await, "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_says_when_its_value_was_too_long_to_keep() {
    let cluster = Cluster::start().await;
    let long = "l".repeat(2000);
    let append = Command::append(COLLECTION, "long", &long).id("long");
    cluster.node(0).client.ok(&append).await;
    let again = cluster.node(1).client.ok(&append).await;
    assert!(again.is_replay());
    assert_eq!(again.header("rdb-replay-value"), "omitted");
    assert_eq!(value(&cluster.node(2).client, "long").await, long);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_used_for_another_request_is_rejected_and_changes_nothing() {
    let cluster = Cluster::start().await;
    let first = Command::put_key(COLLECTION, "k", "v").id("used");
    cluster.node(0).client.ok(&first).await;
    let others = [
        Command::put_key(COLLECTION, "k", "other value"),
        Command::append(COLLECTION, "k", "v"),
        Command::delete_key(COLLECTION, "k"),
        Command::cas(COLLECTION, "k", "v", 0),
    ];
    for (other, node) in others.into_iter().zip(&cluster.nodes) {
        let response = node.client.response_to(&other.id("used")).await;
        assert_eq!(
            (response.status, response.effect()),
            (422, Effect::None),
            "{}",
            response.text()
        );
        assert_eq!(value(&node.client, "k").await, "v");
    }
    let long = Command::put_key(COLLECTION, "k", "w").id("i".repeat(256));
    let response = cluster.node(0).client.response_to(&long).await;
    assert_eq!((response.status, response.effect()), (400, Effect::None), "{}", response.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn request_id_survives_a_drop_and_a_full_restart() {
    let mut cluster = Cluster::start().await;
    let append = Command::append(COLLECTION, "k", "once").id("before-the-drop");
    cluster.node(0).client.ok(&append).await;
    let kept = Command::append("kept", "k", "once").id("before-the-kills");
    cluster.node(0).client.ok(&kept).await;

    cluster.node(1).client.ok(&Command::drop_collection(COLLECTION)).await;
    cluster.node(2).client.ok(&Command::put_key(COLLECTION, "other", "v")).await;
    for node in &cluster.nodes {
        assert!(node.client.ok(&append).await.is_replay(), "{}", node.name);
        assert_eq!(value(&node.client, "k").await, "");
    }

    for gid in [1, 2] {
        let leader = cluster.leader(gid).await;
        leader.kill();
        cluster.wait_settled().await;
        for node in cluster.running() {
            assert!(node.client.ok(&kept).await.is_replay(), "{}", node.name);
        }
        leader.start_ready(READY_MAX).await;
    }
    cluster.kill_all();
    cluster.resume(&[]).await;
    for node in &cluster.nodes {
        assert!(node.client.ok(&kept).await.is_replay(), "{}", node.name);
        let found = node.client.ok(&Command::get_key("kept", "k")).await;
        assert_eq!(found.triple().value, "once");
    }
}

async fn collections(client: &Client) -> String {
    client.ok(&Command::list_collections()).await.triple().value
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_a_missing_collection_is_remembered_and_creates_it_only_with_a_row() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = &cluster.node(0).client;
    let misses = [
        (Command::delete_key(COLLECTION, "k").id("by-key"), 200),
        (Command::delete(COLLECTION, "member").id("by-value"), 200),
        (Command::delete_key(COLLECTION, "k").with("if_version", 1).id("by-version"), 409),
        (Command::cas(COLLECTION, "k", "new", 1).id("cas"), 409),
        (Command::cas_value(COLLECTION, "k", "new", Some("v")).id("cas-by-value"), 409),
    ];
    for (write, status) in &misses {
        let response = client.response_to(write).await;
        assert_eq!((response.status, response.is_replay()), (*status, false), "{write:?}");
    }
    assert_eq!(collections(client).await, "");

    let put = Command::put_key(COLLECTION, "k", "v").id("put");
    assert!(!client.ok(&put).await.is_replay());
    client.ok(&Command::put(COLLECTION, "member")).await;
    for (write, status) in &misses {
        let response = client.response_to(write).await;
        assert_eq!((response.status, response.is_replay()), (*status, true), "{write:?}");
    }
    assert_eq!(value(client, "k").await, "v");
    assert_eq!(client.ok(&Command::get(COLLECTION, "member")).await.triple().value, "member");

    let delete = Command::delete_key(COLLECTION, "k").id("delete");
    client.ok(&delete).await;
    client.ok(&Command::drop_collection(COLLECTION)).await;
    assert_eq!(client.ok(&delete).await.triple().value, "v");
    assert!(client.ok(&put).await.is_replay());
    let reused = client.response_to(&Command::put_key(COLLECTION, "k", "other").id("put")).await;
    assert_eq!((reused.status, reused.effect()), (422, Effect::None));
    assert_eq!(collections(client).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_fails_without_effect_leaves_no_collection() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = &cluster.node(0).client;
    let mut failed = Vec::new();
    // Deadlines that pass at different steps of a first write.
    for millis in (1..=40).chain(1..=40) {
        let name = format!("<{millis}-{}>", failed.len());
        let put = Command::put_key(&name, "k", "v").within(Duration::from_millis(millis));
        failed.push((name, client.response_to(&put).await.effect() == Effect::None));
    }
    let names = collections(client).await;
    assert_eq!(failed.iter().find(|(name, no_effect)| *no_effect && names.contains(name)), None);
}
