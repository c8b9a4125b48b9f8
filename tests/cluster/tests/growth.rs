//! Tests dedicated groups and `auto_groups` through `rdbctl`.

use api::ShardSet;
use api::cluster::{AdminResponse, Map};
use api::collection::Layout;
use tests::{Cluster, Options};

/// Exit codes of `rdbctl`.
const NOT_FOUND: i32 = 3;
const CONFLICT: i32 = 6;

/// A name with the same shard as `events`.
const TWIN: &str = "twin673";

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_keeps_its_own_group_while_the_cluster_adds_shared_ones() {
    let cluster = Cluster::start_with(Options::default().nodes(2).replicas(1).groups(1)).await;
    let ctl = |words: &str| cluster.shell(&format!("rdbctl {words}"));
    let shards_of = |gid| {
        let map: Map = ctl("map -o json").json();
        map.groups.iter().find(|group| group.gid == gid).map(|group| group.shards)
    };
    ctl("group add --for events").fails(NOT_FOUND, "no collection");
    ctl("collections create hashed").ok();
    ctl("group add --for hashed").fails(CONFLICT, "is a hashed collection");
    for name in ["events", TWIN, "older", "newer"] {
        ctl(&format!("collections create {name} --ordered")).ok();
    }
    ctl("put events key value").ok();
    // The other shards stay where they are, which keeps the test quick.
    let [events, older, newer] =
        ["events", "older", "newer"].map(|name| Layout::Ordered.shards(name));
    ctl(&format!("shard move {} --to 1", ShardSet::ALL - older - newer)).ok();

    for (flag, shards) in [("--dry-run", None), ("", Some(events)), ("", Some(events))] {
        let response: AdminResponse = ctl(&format!("group add --for events -o json {flag}")).json();
        assert_eq!(response.plan.group, Some(2));
        assert_eq!(response.shared_with, [TWIN]);
        assert_eq!(shards_of(2), shards);
    }
    ctl("group add --for events --replicas 3").fails(CONFLICT, "already has group 2");

    ctl("cluster set auto_groups=true replace_after=5s").ok();
    cluster
        .wait_overview("a shard in group 3", |overview| {
            overview.groups.iter().any(|group| group.gid == 3 && group.shards > 0)
        })
        .await;
    assert_eq!([shards_of(2), shards_of(3)], [Some(events), Some(newer)]);

    ctl("group remove 3").fails(CONFLICT, "auto_groups=false");
    ctl("group remove 2").ok();
    ctl("cluster set auto_groups=false").ok();
    ctl("group remove 3").ok();
    assert_eq!(shards_of(1), Some(ShardSet::ALL));
    assert_eq!(ctl("get events key").ok().trim(), "value");
}
