//! Tests that every node implements the rdbv2 dialect and its extensions.
//!
//! docs/reference/command-api.md specifies both.

use std::time::{Duration, Instant};

use serde_json::json;
use tests::clock::ProbeClock;
use tests::deadline::until;
use tests::dialect::{
    bad_requests, catalogue, conditions, ranges, rows_by_key, searches, sets_of_values, triple_of,
};
use tests::response::{Response, Triple};
use tests::{Client, Cluster, Command, Effect, Node, Options};

/// Longer than a node's request timeout, but shorter than two of them, on a [`ProbeClock`].
const RESPONSE_MAX: Duration = Duration::from_secs(9);
const READY_MAX: Duration = Duration::from_secs(60);

/// Returns the term of group 1, if this node leads it.
async fn term_as_leader(node: &Node) -> Result<u64, String> {
    let status = node.status().await?;
    let led = status.group(1).filter(|group| group.leader.as_ref() == Some(&node.name));
    led.map(|group| group.term).ok_or_else(|| format!("{status:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_read_of_a_leader_finds_what_it_just_wrote() {
    let cluster = Cluster::start_with(Options::default().groups(1)).await;
    for number in 0..30 {
        let value = number.to_string();
        let found = until("a write and a read under one leader", READY_MAX, async || {
            let leader = cluster.leader(1).await;
            let term = term_as_leader(leader).await?;
            leader.client.ok(&Command::put_key("rows", "key", &value)).await;
            let found = leader.client.ok(&Command::get_key("rows", "key").stale()).await;
            let later = term_as_leader(leader).await?;
            if later == term { Ok(found) } else { Err(format!("term {term}, then {later}")) }
        })
        .await;
        assert_eq!(found.triple().value, value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rdbv2_requests_get_the_same_response_from_every_node() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes {
        let other = cluster.node((node.index + 1) % cluster.nodes.len());
        for (client, other, http) in
            [(&node.client, &other.client_http1, 2), (&node.client_http1, &other.client, 1)]
        {
            let collection = format!("test-{}-http{http}", node.index);
            sets_of_values(client, other, &collection).await;
            catalogue(client, other, &collection).await;
            ranges(client, &collection).await;
            bad_requests(client, &collection).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn value_keeps_its_key_after_leader_crashes_and_a_full_restart() {
    let mut cluster = Cluster::start().await;
    let check = async |cluster: &Cluster| {
        for node in cluster.running() {
            for number in 0..4 {
                let value = format!("value-{number}");
                let put = node.client.ok(&Command::put("test", &value)).await;
                assert_eq!(put.triple(), triple_of("test", &value), "{}", node.name);
                let get = node.client.ok(&Command::get("test", &value)).await;
                assert_eq!(get.triple(), triple_of("test", &value), "{}", node.name);
            }
        }
    };
    check(&cluster).await;
    for gid in cluster.groups() {
        let leader = cluster.leader(gid).await;
        leader.kill();
        cluster.wait_settled().await;
        check(&cluster).await;
        leader.start_ready(READY_MAX).await;
    }
    cluster.kill_all();
    cluster.resume(&[]).await;
    check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_break_rdbv2_are_ordinary_collections() {
    let cluster = Cluster::start().await;
    let odd = [
        "collection",
        "index",
        "test_index",
        "root",
        "a, b",
        "list collections",
        " ",
        "..",
        "/",
        "\u{0}",
        "\u{1f5c3}\u{fe0f}",
        "null",
        "0",
        "__meta__",
    ];
    let long = "n".repeat(255);
    let odd: Vec<&str> = odd.into_iter().chain([&*long]).collect();
    let clients = cluster.clients();
    for (name, client) in odd.iter().zip(clients.iter().cycle()) {
        assert_eq!(client.ok(&Command::put(name, "v")).await.triple(), triple_of(name, "v"));
    }
    let listed = cluster.node(0).client.ok(&Command::list_collections()).await.json();
    let listed = listed["collections"].as_array().unwrap().clone();
    for name in &odd {
        assert!(listed.contains(&json!(name)), "{name:?} in {listed:?}");
    }
    for (at, name) in odd.iter().enumerate() {
        let client = &clients[at % clients.len()];
        let dropped = client.ok(&Command::drop_collection(name)).await.triple();
        assert_eq!(dropped, Triple::new(name, "", "dropped"));
        for (later, other) in odd.iter().enumerate() {
            let found = clients[(at + 1) % clients.len()].ok(&Command::get(other, "v")).await;
            let expected =
                if later > at { triple_of(other, "v") } else { Triple::new(other, "", "") };
            assert_eq!(found.triple(), expected, "after the drop of {name:?}");
        }
    }
    let too_long = Command::put(&"n".repeat(256), "v");
    assert_eq!(cluster.node(0).client.response_to(&too_long).await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_conditions_and_searches_work_through_every_node() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes {
        let other = &cluster.node((node.index + 2) % cluster.nodes.len()).client;
        let collection = format!("keys-{}", node.index);
        rows_by_key(&node.client, other, &collection).await;
        conditions(&node.client, other, &collection).await;
        searches(&node.client, other, &collection).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_everything_but_stale_reads_is_rejected_in_time() {
    let cluster = Cluster::start().await;
    let put = cluster.node(0).client.ok(&Command::put_key("test", "k", "before")).await;
    cluster.wait_caught_up(READY_MAX).await;
    let voters = cluster.voters(put.group().unwrap()).await;
    let majority = &voters[voters.len() / 2..];
    let clock = ProbeClock::start(&cluster).await;
    majority.iter().for_each(|node| node.kill());
    for node in cluster.running() {
        rejected_without_quorum(&node.client, &clock).await;
        let stale = node.client.ok(&Command::get_key("test", "k").stale()).await;
        assert_eq!(stale.triple(), Triple::new("test", "k", "before"));
    }
    majority[0].start_ready(READY_MAX).await;
    cluster.wait_settled().await;
    voters[0].client.ok(&Command::put_key("test", "k", "after")).await;
}

/// Sends a command, and checks that the node responds after at most one request timeout.
async fn timely_response(client: &Client, command: &Command, clock: &ProbeClock) -> Response {
    let sent = Instant::now();
    let response = client.send_within(command, READY_MAX).await.unwrap();
    let took = clock.since(sent);
    assert!(took < RESPONSE_MAX, "{command:?} took {took:?}");
    response
}

async fn rejected_without_quorum(client: &Client, clock: &ProbeClock) {
    // At first, a leader that has not noticed the loss of its quorum may still propose a write.
    let put = Command::put_key("test", "k", "without quorum");
    let mut rejected = false;
    let start = Instant::now();
    while !rejected && clock.since(start) < 3 * RESPONSE_MAX {
        let response = timely_response(client, &put, clock).await;
        match response.effect() {
            Effect::None => {
                assert_eq!(response.status, 503, "{}", response.text());
                // The second reason is rare, and misleading: the old leader blames itself if its
                // last follower reports no wait, although no other node can serve either.
                let reasons = ["no leader available", "no contact with a leader and a majority"];
                let text = response.text();
                assert!(reasons.iter().any(|reason| text.contains(reason)), "{text}");
                rejected = true;
            }
            Effect::Unknown => assert_eq!(response.status, 504, "{}", response.text()),
            Effect::Done => panic!("a minority acknowledged a write"),
        }
    }
    assert!(rejected, "a leader without quorum goes on proposing");
    let read = timely_response(client, &Command::get_key("test", "k"), clock).await;
    assert!(matches!(read.status, 503 | 504), "{}: {}", read.status, read.text());
}
