//! Tests the equivalents of rgkv's Get, Put, Append, Query, Join, Leave and Move.

use std::collections::BTreeSet;
use std::fs;

use api::cluster::{AdminOp, Map};
use futures::future::join_all;
use tests::compose::root;
use tests::{Cluster, Command, Options};

async fn alone() -> Cluster {
    Cluster::start_with(Options::default().nodes(1)).await
}

fn query(cluster: &Cluster, number: &str) -> Map {
    cluster.shell(&format!("rdbctl map -o json --number={number}")).json()
}

fn gids(map: &Map) -> Vec<u32> {
    map.groups.iter().map(|it| it.gid).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn gets_return_the_values_of_concurrent_puts() {
    let cluster = alone().await;
    let client = &cluster.node(0).client;
    let put_and_get = async |n: usize| {
        let (key, value) = (format!("k{n}"), format!("v{n}"));
        client.ok(&Command::put_key("c", &key, &value)).await;
        assert_eq!(client.ok(&Command::get_key("c", &key)).await.triple().value, value);
    };
    join_all((0..200).map(put_and_get)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_get_of_a_missing_key_is_empty_or_not_found() {
    let cluster = alone().await;
    let client = &cluster.node(0).client;
    assert_eq!(client.ok(&Command::get_key("c", "k")).await.triple().value, "");
    assert_eq!(client.page("/v1/kv/c/k").await.unwrap().status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_to_a_missing_key_creates_it() {
    let cluster = alone().await;
    cluster.node(0).client.ok(&Command::append("c", "k", "v")).await;
    assert_eq!(cluster.node(0).client.page("/v1/kv/c/k").await.unwrap().text(), "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_add_up_and_a_retry_counts_once_with_many_in_flight() {
    let cluster = alone().await;
    let client = &cluster.node(0).client;
    let append = async |id: usize| {
        client.ok(&Command::append("c", "k", &format!("{id};")).id(id.to_string())).await
    };
    append(0).await;
    assert_eq!(append(1).await.triple().value, "0;1;");
    join_all((0..100).chain(0..100).map(append)).await;
    let value = client.page("/v1/kv/c/k").await.unwrap().text();
    let mut ids =
        Vec::from_iter(value.split_terminator(';').map(|it| it.parse::<usize>().unwrap()));
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_gives_the_same_maps_after_each_restart() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let first = query(&cluster, "-1");
    cluster.shell("rdbctl group add").ok();
    let latest = query(&cluster, "-1");
    assert_eq!((gids(&first), gids(&latest)), (vec![1, 2], vec![1, 2, 3]));
    for node in &cluster.nodes {
        node.kill();
        node.start_ready(tests::legacy::WAIT_MAX).await;
        cluster.wait_led().await;
        for (number, map) in [(first.number.to_string(), &first), ("999999".into(), &latest)] {
            let response = node.client.page(&format!("/v1/map?number={number}")).await.unwrap();
            assert_eq!(&serde_json::from_slice::<Map>(&response.body).unwrap(), map);
        }
        assert_eq!(node.client.page("/v1/map?number=-2").await.unwrap().status, 400);
    }
}

/// Each admin operation creates one map, and so does each move that it causes.
#[tokio::test(flavor = "multi_thread")]
async fn each_join_leave_and_move_makes_the_next_map() {
    let cluster = alone().await;
    for (op, expected) in [
        ("group add", &[1, 2, 3][..]),
        ("group add", &[1, 2, 3, 4]),
        ("shard move 7 --to 4", &[1, 2, 3, 4]),
        ("group remove 1", &[2, 3, 4]),
        ("group remove 3", &[2, 4]),
    ] {
        let before = query(&cluster, "-1");
        let plan: api::cluster::Plan = cluster.shell(&format!("rdbctl {op} -o json")).json();
        assert_eq!(plan.config, before.number + 1, "{op}");
        assert_eq!(gids(&query(&cluster, "-1")), expected);
    }
    assert_eq!(query(&cluster, "-1").shards[7], Some(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_an_unknown_group_is_rejected_and_not_logged() {
    let cluster = alone().await;
    let node = cluster.node(0);
    let logged = async || node.client.status().await.unwrap().group(0).unwrap().committed;
    let before = logged().await;
    for body in [r#"{"shards":1,"to":99}"#, r#"{"shards":1024,"to":1}"#] {
        assert_eq!(node.client.request("POST", "/v1/shards/move", body).await.unwrap().status, 400);
    }
    assert_eq!(logged().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_groups_leave_and_one_joins_again() {
    let cluster = alone().await;
    for gid in [1, 2] {
        cluster
            .run_admin_op(AdminOp::RemoveGroup { gid, last: Some(cluster.cluster_id.clone()) })
            .await;
    }
    assert!(query(&cluster, "-1").shards.iter().all(Option::is_none));
    cluster.shell("rdbctl group add").ok();
    assert!(query(&cluster, "-1").shards.iter().all(|owner| *owner == Some(3)));
    cluster.node(0).client.ok(&Command::put_key("c", "k", "v")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_old_map_finds_the_new_group() {
    let cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let late = cluster.node(2);
    let from = late.client.ok(&Command::put_key("c", "k", "v")).await.group().unwrap();
    late.pause();
    let others = cluster.node(0).client.base();
    cluster.shell(&format!("rdbctl group remove {from} -e {others}")).ok();
    late.resume();
    let response = late.client.ok(&Command::append("c", "k", "w")).await;
    assert_eq!((response.group(), &*response.triple().value), (Some(3 - from), "vw"));
}

#[test]
fn every_course_test_maps_to_an_existing_test() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let files = fs::read_dir(root().join("tests/sim/src/scenarios")).unwrap();
    let files = files.map(|it| it.unwrap().path()).filter(|path| path.is_file());
    let scenarios = String::from_iter(files.map(|path| fs::read_to_string(path).unwrap()));
    let tests = read("control/src/sharding/tests.rs") + &read("tests/cluster/tests/versions.rs");
    let (table, mut names) = (read("tests/course.txt"), BTreeSet::new());
    for row in table.lines().filter(|row| !row.starts_with('#')) {
        let words = Vec::from_iter(row.split(' '));
        let exists = match words[0] {
            "scenario" => scenarios.contains(&format!("\"{}\"", words[1])),
            _ => tests.contains(&format!("fn {}", words[1])),
        };
        assert!(exists, "{row}");
        names.extend(words.into_iter().skip(2));
    }
    assert_eq!(names.len(), 106, "a name of the course was lost or added");
}
