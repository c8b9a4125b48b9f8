//! Tests the initial state of an added group, and what remains after the last groups are removed.

use api::collection::{CatalogChange, Layout, Settings};
use api::topology::TopologyChange;
use api::{ApplyError, CollectionId, CommandResult, MetaOperation, Verdict};

use super::cluster::{Cluster, SHARDS, append, assert_stale, first, in_every_stage};

const HIGHEST: u64 = 50;

/// Completes a move before any other pending work, and restarts the meta group.
fn shift_first(cluster: &mut Cluster, shards: &str, to: u32) {
    cluster.step_rows = 100;
    let id = cluster.meta.begin(shards, to).unwrap();
    while cluster.meta.state().sharding.moves.contains_key(&id) {
        cluster.propose(cluster.due().pop().unwrap());
    }
    cluster.meta.reopen();
}

#[test]
fn a_group_added_in_any_stage_of_a_drop_has_its_fence_before_a_shard() {
    in_every_stage(
        |it| it.begin_drop("books"),
        |cluster, ()| {
            let new = cluster.add();
            shift_first(cluster, "64", new);
            let late = cluster.request(64, 1, append("a"));
            assert_eq!(cluster.send(&late), CommandResult::Rejected(ApplyError::Dropping), "O6");
            cluster.settle();
            assert_eq!((cluster.create("books"), cluster.stored()), (2, vec![0; 3]));
        },
    );
}

#[test]
fn a_drop_ends_in_whichever_stage_a_group_or_all_are_removed() {
    for last in [false, true] {
        in_every_stage(
            |it| it.begin_drop("books"),
            |cluster, ()| {
                cluster.group(2).assign(1, &Vec::from_iter(512..1024));
                cluster.meta.remove(2, false);
                match last {
                    true => assert_eq!(cluster.meta.remove(1, true), Verdict::Done),
                    false => shift_first(cluster, "512-1023", 1),
                }
                while cluster.step() {
                    cluster.meta.reopen();
                }
                let meta = cluster.meta.state();
                assert!(meta.drops.is_empty() && meta.collections.is_empty());
                assert_eq!(meta.groups.len(), usize::from(!last));
                assert!(last || cluster.stored()[0] == 0);
            },
        );
    }
}

#[test]
fn a_group_is_prepared_only_while_it_has_no_shard() {
    let mut cluster = Cluster::filled();
    let (films, new) = (cluster.create("films"), cluster.add());
    cluster.write(0, films, append("a"));
    cluster.begin_index(1);
    shift_first(&mut cluster, "0", new);
    cluster.begin_index(films);
    shift_first(&mut cluster, "1", new);
    let indexed = [1, films].map(|id| cluster.view(new).is_indexed(CollectionId(id)).unwrap());
    assert_eq!(indexed, [true, false]);
    cluster.check();
}

#[test]
fn after_the_last_group_rows_are_gone_versions_go_on_and_older_requests_are_rejected() {
    let begin = |it: &mut Cluster| {
        let mut ahead = it.request(0, 1, append("a"));
        ahead.header.issued_at_ms += 4_000;
        assert_eq!(first(it.send(&ahead)).number, 3);
        it.meta.begin("0", 2).unwrap();
        [ahead, it.request(0, 1, append("never sent"))]
    };
    in_every_stage(begin, |cluster, old| {
        let pending = cluster.due();
        cluster.meta.remove(1, false);
        cluster.meta.remove(2, true);
        cluster.settle();
        pending.into_iter().for_each(|late| cluster.propose(late));
        for group in cluster.groups.values_mut() {
            group.assign(99, &[1, 5]);
            assert_eq!(group.view().owned_shards().unwrap(), []);
        }
        cluster.add();
        cluster.settle();
        old.iter().for_each(|retry| assert_stale(&cluster.send(retry)));
        assert_eq!(cluster.get(0, 1, "a"), None);
        cluster.wait(4_001);
        assert_eq!(cluster.write(0, 1, append("a")).1.number, 4);
    });
}

#[test]
fn without_groups_collections_stay_and_a_drop_ends_at_once() {
    let mut cluster = Cluster::filled();
    cluster.create("films");
    cluster.meta.remove(1, false);
    cluster.meta.remove(2, true);
    cluster.settle();
    cluster.begin_drop("films");
    cluster.meta.reopen();
    assert!(cluster.meta.state().collection("books").is_some());
    assert_eq!(cluster.meta.state().collection("films"), None);
    // A group that closes before it had a shard passes the watermark on.
    let brief = cluster.add();
    cluster.meta.remove(brief, true);
    cluster.add();
    cluster.settle();
    cluster.wait(1);
    assert_eq!(cluster.write(0, 1, append("a")).1.number, 3);
}

/// Enables version floors, and gives shard 1023 of group 2 the version `HIGHEST`. Returns a name
/// whose ordered collection is in `shard`.
fn prepare_floors(cluster: &mut Cluster, shard: u16) -> String {
    let raise = TopologyChange::RaiseTo(api::version::VERSION_FLOOR);
    cluster.meta.run(MetaOperation::Change(raise));
    cluster.group(2).assign(1, &Vec::from_iter(512..1024));
    while cluster.write(1023, 1, append("a")).1.number < HIGHEST {}

    let is_in_shard = |name: &String| Layout::Ordered.shard(name, b"").0 == shard;
    (0..).map(|number| format!("c{number}")).find(is_in_shard).unwrap()
}

/// M10.
#[test]
fn a_drop_raises_the_shards_of_the_other_layout_whichever_groups_come_and_go() {
    let changes: [fn(&mut Cluster); 3] = [
        |_| {},
        |cluster| {
            let new = cluster.add();
            shift_first(cluster, "64", new);
        },
        |cluster| {
            cluster.meta.remove(2, false);
            shift_first(cluster, "512-1023", 1);
        },
    ];

    for (settings, own_shard, raised) in [
        (Settings::ORDERED, 1023, &SHARDS[..]),
        (Settings::default(), 64, &[64, 1023]),
        (Settings::ORDERED, 64, &[1023]),
    ] {
        let begin = |cluster: &mut Cluster| {
            let name = prepare_floors(cluster, own_shard);
            cluster.meta.run(CatalogChange::Create { name: name.clone(), settings }.into());
            cluster.begin_drop(&name);
        };
        for change in changes {
            in_every_stage(begin, |cluster, ()| {
                change(cluster);
                cluster.settle();
                cluster.meta.reopen();
                for shard in SHARDS {
                    let version = cluster.write(shard, 1, append("a")).1.number;
                    assert_eq!(version > HIGHEST, raised.contains(&shard), "shard {shard}");
                }
            });
        }
    }
}
