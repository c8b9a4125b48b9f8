//! Tests that a numbered map never changes until it is trimmed from the history.

use api::cluster::Map;
use api::replay::Feature;
use api::reshard::{Reshard, Size, Watermark};
use api::service::RequestError;
use api::topology::{Move, Phase, TopologyChange};
use api::{GroupId, MetaOperation, MoveId, NodeId, ShardSet, Verdict};

use super::harness::{Harness, add, bootstrap, payload};

/// Bootstraps at cluster version 0, makes every kind of change, and finally replaces all groups.
fn operations() -> Vec<MetaOperation> {
    let ([old, group], shards) = ([1, 2].map(GroupId), "17,40-63".parse().unwrap());
    let (voters, node) = ([NodeId(2)].into(), NodeId(3));
    let place = Move { group, version: 2, voters, add: [node].into(), drop: [].into() };
    let advance = |to| TopologyChange::Advance { group, node, id: 4, to: Some(to) };
    let end = |group| Reshard::EndGroup { group, watermark: Some(Watermark::default()) };
    let (change, reshard) = (MetaOperation::Change, MetaOperation::Reshard);
    vec![
        bootstrap(1),
        MetaOperation::CreateCollection { name: "books".to_owned() },
        change(TopologyChange::RaiseTo(Feature::Resharding.since())),
        reshard(add(None)),
        reshard(Reshard::OpenGroup(group)),
        change(TopologyChange::Place(place)),
        change(advance(Phase::Copying)),
        change(advance(Phase::Ready)),
        reshard(Reshard::Pin { shards, to: Some(group) }),
        reshard(Reshard::Begin { from: old, to: group, shards }),
        reshard(Reshard::Commit { id: MoveId(7), size: Size::default() }),
        reshard(Reshard::RemoveGroup { group, last: false }),
        reshard(Reshard::RemoveGroup { group: old, last: true }),
        reshard(end(old)),
        reshard(end(group)),
        reshard(add(None)),
        reshard(Reshard::OpenGroup(GroupId(3))),
    ]
}

/// Runs all operations. Also returns each map as it was when it was the latest.
fn changed(changes_kept: u64) -> (Harness, Vec<Map>) {
    let (mut meta, mut maps) = (Harness::new(), Vec::new());
    for operation in operations() {
        meta.keep_changes(changes_kept);
        assert_eq!(meta.run(operation.clone()).verdict, Verdict::Done, "{operation:?}");
        meta.reopen();
        let map = meta.view().map(None).unwrap().unwrap();
        let owners = ShardSet::ALL.iter().map(|shard| Some(meta.state().owner(shard)?.0));
        assert_eq!(map.shards, Vec::from_iter(owners));
        maps.push(map);
    }
    maps.dedup();
    assert!(maps.iter().map(|map| map.number).eq(1..=14), "one map for each number");
    (meta, maps)
}

#[test]
fn every_number_since_the_bootstrap_keeps_its_map() {
    let (meta, maps) = changed(100);
    assert_eq!(maps[3].groups[1].nodes, ["node_2"]);
    assert_eq!(maps[4].groups[1].nodes, ["node_2", "node_3"]);
    assert_eq!(maps[5].groups[1].pinned.to_string(), "17,40-63");
    assert_eq!(maps[11].groups, []);
    for map in maps {
        assert_eq!(meta.view().map(Some(map.number)).unwrap(), Ok(map));
    }
}

#[test]
fn the_history_is_bounded_and_says_what_it_has_forgotten() {
    let (meta, maps) = changed(4);
    let rows = meta.dump().into_iter().filter(|(table, key, _)| *table == "meta" && key[0] == 10);
    assert_eq!(rows.count(), 4);
    for number in 0..=15 {
        let kept = maps[8..].iter().find(|map| map.number == number.min(14)).cloned();
        let expected = kept.ok_or(RequestError::NoSuchMap { number, oldest: 9, latest: 14 });
        assert_eq!(meta.view().map(Some(number)).unwrap(), expected);
    }
}

#[test]
fn replicas_have_the_same_history_however_they_commit_and_restart() {
    let mut other = Harness::new();
    other.keep_changes(4);
    let payloads = (0..).zip(operations()).map(|(id, it)| payload(id, 1_000_000, &[it]));
    other.apply_all(&Vec::from_iter(payloads));
    assert_eq!(other.dump(), changed(4).0.dump());
}
