//! Tests that a moving shard has at most one owner, and that every request runs at most once.

use api::Verdict::{Already, Done, Mismatch, NotFound};
use api::service::{Bounds, Range};
use api::{ApplyError, CollectionId, CommandResult, Condition, Content, Operation, ShardId};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::cluster::{Cluster, Proposal, append, assert_stale, delete, first, in_every_stage};
use super::harness::{Harness, commands};
use crate::data::moves::Stage;

const HOUR_MS: u64 = 3_600_000;

/// The groups that serve shard 0. Reads, scans, counts and writes agree on that (O2, O5).
fn servers(cluster: &mut Cluster) -> Vec<u32> {
    let mut serves = |gid: &u32| {
        let (write, group) = (cluster.request(0, 1, delete("none")), cluster.group(*gid));
        let reads = group.get(0, 1, b"a").is_ok();
        let page = group.scan(1, &Range::Keys(Bounds::default()), None, 100).unwrap();
        assert_eq!(page.served.iter().any(|(shard, _)| shard.0 == 0), reads);
        assert_eq!(page.rows.len(), 2 * page.served.len());
        assert_eq!(group.view().counts(CollectionId(1)).unwrap().rows, page.rows.len() as u64);
        let result = cluster.send_to(*gid, &write);
        assert_eq!(matches!(result, CommandResult::Rejected(ApplyError::NotOwner { .. })), !reads);
        reads
    };
    [1, 2].into_iter().filter(&mut serves).collect()
}

#[test]
fn one_group_at_most_serves_a_shard() {
    let (mut cluster, mut seen) = (Cluster::filled(), Vec::new());
    let id = cluster.meta.begin("0-1", 2).unwrap();
    while cluster.step() {
        let now = servers(&mut cluster);
        assert!(now.is_empty() || cluster.stage(1, id) != Some(Stage::Frozen), "O2");
        seen.push(now);
    }
    seen.dedup();
    assert_eq!(seen, [vec![1], vec![], vec![2]], "O1");
}

#[test]
fn an_abort_in_any_stage_leaves_the_shards_whole_in_one_group() {
    in_every_stage(
        |it| it.meta.begin("0-1", 2).unwrap(),
        |cluster, id| {
            let (owner, rows) =
                if cluster.meta.abort(id) == Done { (1, [6, 2]) } else { (2, [2, 6]) };
            cluster.settle();
            assert_eq!((servers(cluster), cluster.stored()), (vec![owner], rows.to_vec()));
            cluster.shift("0-1", 3 - owner);
            assert_eq!(servers(cluster), [3 - owner]);
        },
    );
}

#[test]
fn when_commit_races_with_abort_one_wins_in_both_groups() {
    let (mut cluster, mut random) = (Cluster::filled(), StdRng::seed_from_u64(10));
    cluster.step_rows = 1_000;
    for _ in 0..1_000 {
        let (from, to) = (cluster.owner(0), 3 - cluster.owner(0));
        let id = cluster.meta.begin("0", to).unwrap();
        cluster.reach(to, id, Stage::Complete);
        let (meta, commits) = (&mut cluster.meta, random.random_bool(0.5));
        match commits {
            true => assert_eq!(
                [meta.commit(id), meta.abort(id), meta.commit(id)],
                [Done, Mismatch, Already]
            ),
            false => assert_eq!([meta.abort(id), meta.commit(id)], [Done, NotFound]),
        }
        cluster.settle();
        let found =
            [from, to].map(|gid| cluster.group(gid).get(0, 1, b"a").ok().map(|it| it.is_some()));
        assert_eq!(found, if commits { [None, Some(true)] } else { [Some(true), None] });
    }
    cluster.check();
}

#[test]
fn steps_that_come_twice_late_or_out_of_order_change_nothing() {
    let (mut cluster, mut random) = (Cluster::filled(), StdRng::seed_from_u64(11));
    let id = cluster.meta.begin("0-1", 2).unwrap();
    cluster.reach(2, id, Stage::Complete);
    cluster.meta.abort(id);
    cluster.shift("0-1", 2);
    cluster.shift("0-1", 1);
    cluster.wait(30_000);
    cluster.write(0, 1, delete("a"));
    cluster.write(1023, 1, append("g"));
    let mut old = cluster.history.clone();
    old.retain(|it| matches!(it, Proposal::Data(..)));
    cluster.meta.begin("0-1", 2).unwrap();
    let dumps = |it: &Cluster| Vec::from_iter(it.groups.values().map(Harness::dump));
    loop {
        let before = dumps(&cluster);
        old.shuffle(&mut random);
        old.iter().for_each(|step| cluster.propose(step.clone()));
        assert_eq!(dumps(&cluster), before);
        if !cluster.step() {
            break;
        }
    }
    assert_eq!((cluster.get(0, 1, "a"), cluster.stored()), (None, vec![2, 5]));
}

#[test]
fn versions_rise_and_requests_are_remembered_over_quick_moves() {
    let (mut cluster, mut written) = (Cluster::new(), Vec::new());
    cluster.step_rows = 100;
    for to in [2, 1, cluster.add()] {
        // The previous move is committed, but neither group has applied that decision.
        let (from, id) = (cluster.owner(0), cluster.meta.begin("0", to).unwrap());
        cluster.reach(from, id, Stage::Sending);
        for _ in 0..3 {
            written.push(cluster.write(0, 1, append("k")));
            cluster.step();
        }
        // Delete the row, so that only the sequence records the last version.
        cluster.write(0, 1, delete("k"));
        cluster.reach(to, id, Stage::Complete);
        cluster.meta.commit(id);
    }
    cluster.settle();
    assert_eq!(cluster.write(0, 1, append("k")).1.number, 13);
    assert!(written.is_sorted_by(|one, next| one.1.number < next.1.number));
    for write in &written {
        cluster.assert_replayed(write);
        let condition = Condition::Version(write.1.number);
        let swap = Operation::Put { key: "k".into(), value: "old".into(), condition };
        assert_eq!(cluster.write(0, 1, swap).1.verdict, Mismatch);
    }
}

#[test]
fn a_retry_finds_its_first_attempt_in_the_new_group() {
    let mut cluster = Cluster::new();
    let before = [(); 2].map(|()| cluster.write(0, 1, append("k")));
    let id = cluster.meta.begin("0", 2).unwrap();
    cluster.reach(1, id, Stage::Sending);
    cluster.step();
    let meanwhile = [append("k"), delete("none")].map(|it| cluster.write(0, 1, it));
    cluster.settle();
    cluster.group(2).reopen();
    before.iter().chain(&meanwhile).for_each(|write| cluster.assert_replayed(write));
    assert_eq!(cluster.get(0, 1, "k").unwrap().value, "xxx");
    let epoch = cluster.meta.state().shard(ShardId(0)).unwrap().epoch;
    assert_eq!(
        cluster.send_to(1, &before[0].0),
        CommandResult::Rejected(ApplyError::NotOwner { epoch })
    );
}

#[test]
fn one_id_twice_in_an_entry_and_at_both_groups_has_one_effect() {
    in_every_stage(
        |it| it.meta.begin("0", 2).unwrap(),
        |cluster, _| {
            let request = cluster.request(0, 1, append("k"));
            let entry = commands(&[request.clone(), request]);
            let mut results = [1, 2].map(|gid| cluster.group(gid).apply(&entry)).concat();
            cluster.settle();
            results.extend(cluster.group(2).apply(&entry));
            results.retain(|it| matches!(it, CommandResult::Executed { replay: false, .. }));
            assert_eq!((results.len(), cluster.get(0, 1, "k").unwrap().value), (1, "x".into()));
        },
    );
}

#[test]
fn a_retry_that_expired_at_the_source_is_rejected_by_a_target_with_a_slow_clock() {
    let mut cluster = Cluster::new();
    let old = [(); 2].map(|()| cluster.write(0, 1, append("k")).0);
    cluster.wait(HOUR_MS);
    cluster.group(2).time_ms -= HOUR_MS;
    cluster.shift("0", 2);
    assert_eq!(cluster.group(2).remembered(), 0);
    old.iter().for_each(|retry| assert_stale(&cluster.send(retry)));
    let mut ahead = cluster.request(0, 1, append("k"));
    ahead.header.issued_at_ms += HOUR_MS;
    assert!(matches!(cluster.send(&ahead), CommandResult::Rejected(ApplyError::FromFuture { .. })));
    assert_eq!(cluster.write(0, 1, append("k")).1.number, 3);
}

#[test]
fn a_retry_is_rejected_after_either_group_evicted_its_request() {
    let mut cluster = Cluster::remembering(1_000);
    cluster.step_rows = 100;
    let flood = |cluster: &mut Cluster, shard| {
        for _ in 0..2 {
            cluster.wait(1);
            cluster.write_all(shard, (0..1_000).map(|_| delete("none")));
        }
    };
    let evicted = cluster.write_all(0, (0..2).map(|_| append("k")));
    flood(&mut cluster, 1);
    let carried = [(); 2].map(|()| cluster.write(0, 1, append("k")));
    cluster.shift("0", 2);
    cluster.group(2).reopen();
    evicted.iter().for_each(|retry| assert_stale(&cluster.send(retry)));
    carried.iter().for_each(|write| cluster.assert_replayed(write));
    (0..2).for_each(|_| flood(&mut cluster, 1023));
    carried.iter().for_each(|(retry, _)| assert_stale(&cluster.send(retry)));
    assert_eq!(cluster.get(0, 1, "k").unwrap().value, "xxxx");
    cluster.groups.values().for_each(|group| assert_eq!(group.merged().dump(), group.dump()));
}

#[test]
fn old_requests_that_arrive_do_not_evict_fresh_ones() {
    let mut cluster = Cluster::remembering(100);
    cluster.write_all(0, (0..100).map(|_| delete("none")));
    cluster.write_all(0, (0..100).map(|_| delete("none")));
    cluster.wait(1);
    let fresh = [(); 2].map(|()| cluster.write(1023, 1, append("k")));
    cluster.shift("0", 2);
    cluster.group(2).reopen();
    fresh.iter().cycle().take(4).for_each(|write| cluster.assert_replayed(write));
}

#[test]
fn a_drop_in_any_stage_of_a_move_leaves_no_row() {
    // The drop overtakes the move, or has reached one group when the move goes on.
    for fenced in [None, Some(1), Some(2)] {
        let begin = |it: &mut Cluster| {
            let films = it.create("films");
            it.write(0, films, append("a"));
            it.meta.begin("0", 2).unwrap()
        };
        in_every_stage(begin, |cluster, _| {
            cluster.begin_drop("books");
            if let Some(gid) = fenced {
                let (collection, config) = (CollectionId(1), cluster.meta.state().config);
                cluster.group(gid).apply(&Content::Fence { collection, config });
                while let Some(last) = cluster.due().pop() {
                    cluster.propose(last);
                }
            }
            cluster.settle();
            let late = cluster.request(0, 1, append("a"));
            assert_eq!(cluster.send(&late), CommandResult::Rejected(ApplyError::Dropping));
            let again = cluster.create("books");
            assert_eq!((cluster.get(0, again, "a"), cluster.stored()), (None, vec![0, 1]));
        });
    }
}

#[test]
fn a_move_resumes_from_a_snapshot_of_any_stage() {
    let mut cluster = Cluster::filled();
    let id = cluster.meta.begin("0-1", 2).unwrap();
    cluster.reach(1, id, Stage::Sending);
    cluster.step();
    assert_eq!(cluster.stored(), [6, 4], "shard 0 is copied, so changes need change records");
    let written = [delete("a"), append("b")].map(|it| cluster.write(0, 1, it));
    while cluster.step() {
        for group in cluster.groups.values_mut() {
            let before = (group.dump(), group.remembered());
            group.install_copy();
            assert_eq!((group.dump(), group.remembered()), before);
        }
        cluster.meta.reopen();
        cluster.check();
    }
    written.iter().for_each(|write| cluster.assert_replayed(write));
    assert_eq!(cluster.get(0, 1, "b").unwrap().value, "xx");
    assert_eq!(cluster.stored(), [2, 5]);
}

#[test]
fn no_assignment_takes_a_shard_that_is_frozen_arriving_or_gone() {
    let mut cluster = Cluster::filled();
    let id = cluster.meta.begin("0", 2).unwrap();
    cluster.reach(1, id, Stage::Sending);
    while cluster.step() {
        for group in cluster.groups.values_mut() {
            let before = group.dump();
            [1, 99].into_iter().for_each(|epoch| group.assign(epoch, &[0]));
            assert_eq!(group.dump(), before);
        }
    }
}

#[test]
fn one_id_in_two_shards_keeps_both_outcomes_when_they_meet() {
    let mut cluster = Cluster::filled();
    let one = cluster.write(0, 1, append("a"));
    let [other, third] = ["k", "l"].map(|key| {
        let mut it = cluster.request(1023, 1, append(key));
        (it.header.id, it.header.class) = (one.0.header.id, one.0.header.class);
        it
    });
    let other = (other.clone(), first(cluster.send(&other)));
    cluster.shift("0", 2);
    for _ in 0..2 {
        cluster.assert_replayed(&one);
        cluster.assert_replayed(&other);
        assert_eq!(cluster.send(&third), CommandResult::Rejected(ApplyError::IdReused));
        cluster.group(2).reopen();
    }
    cluster.wait(HOUR_MS);
    assert_stale(&cluster.send(&one.0));
    assert_eq!(cluster.group(2).remembered(), 0);
}

#[test]
fn requests_do_not_multiply_when_a_shard_returns() {
    let (mut cluster, mut written) = (Cluster::new(), Vec::new());
    cluster.step_rows = 100;
    for to in [2, 1, 2, 1] {
        written.extend([(); 3].map(|()| cluster.write(0, 1, append("k"))));
        cluster.shift("0", to);
        assert_eq!([1, 2].map(|gid| cluster.group(gid).remembered()), [written.len(); 2]);
        written.iter().for_each(|write| cluster.assert_replayed(write));
    }
}

#[test]
fn rows_are_found_by_value_however_far_either_index_was_when_they_moved() {
    for (source, target) in [(0, 9), (9, 0), (1, 1), (3, 3), (9, 9)] {
        let mut cluster = Cluster::filled();
        // Rows arrive on both sides of where the target's index ends.
        cluster.shift("1", 2);
        for (gid, rows_max) in [(1, source), (2, target)] {
            cluster.group(gid).apply(&Content::Index { collection: CollectionId(1), rows_max });
        }
        cluster.shift("0,64", 2);
        cluster.begin_index(1);
        cluster.settle();
        cluster.check();
        let found =
            |gid| cluster.group(gid).scan_all(1, &Range::Values(Bounds::default()), 99).len();
        assert_eq!([1, 2].map(found), [0, 8]);
    }
}
