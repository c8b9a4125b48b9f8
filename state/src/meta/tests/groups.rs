//! Tests which changes of groups, pins and moves the meta group accepts and rejects.

use api::Verdict::{Already, Conflict, Done, Mismatch, NotFound, TooLarge};
use api::limits::GROUPS_MAX;
use api::reshard::{Reshard, Watermark};
use api::topology::{self, GroupState};
use api::{GroupId, ShardSet, Verdict};

use super::SHARDING;
use super::harness::{Harness, add, bootstrap};
use crate::format::seal;

fn end(meta: &mut Harness, group: u32, reached: Option<(u64, u64)>) -> Verdict {
    let watermark = reached.map(|(sequence, time_ms)| Watermark { sequence, time_ms });
    meta.reshard(Reshard::EndGroup { group: GroupId(group), watermark })
}

fn group_states(meta: &Harness) -> Vec<GroupState> {
    meta.state().topology.data_groups().map(|(_, group)| group.state).collect()
}

#[test]
fn nothing_is_resharded_below_cluster_version_two() {
    let mut meta = Harness::new();
    meta.run(bootstrap(2));
    assert_eq!(
        [meta.reshard(add(None)), meta.pin("1", Some(2)), meta.remove(1, true)],
        [Mismatch; 3]
    );
    assert!(meta.dump().iter().all(|(table, key, _)| *table != "meta" || key[0] <= 7));
}

#[test]
fn a_group_id_is_given_once_and_only_living_groups_count() {
    let mut meta = Harness::bootstrapped(GROUPS_MAX - 1);
    assert_eq!([meta.reshard(add(None)), meta.reshard(add(None))], [Done, TooLarge]);
    assert_eq!(meta.begin("0", 64), Err(Mismatch), "it has not formed");
    assert_eq!(
        [1, 64, 64].map(|old| meta.reshard(add(Some(GroupId(old))))),
        [Mismatch, Done, NotFound]
    );
    assert_eq!(meta.reshard(Reshard::OpenGroup(GroupId(64))), NotFound);
    assert_eq!(
        [65, 65, 66, 0].map(|gid| meta.remove(gid, false)),
        [Done, Already, NotFound, NotFound]
    );
    meta.reopen();
    assert_eq!(meta.add(), 66);
}

#[test]
fn a_shard_is_in_one_undecided_move_at_most() {
    let mut meta = Harness::bootstrapped(3);
    let id = meta.begin("1-2", 2).unwrap();
    for (shards, to) in [("2-3", 3), ("1-2", 2), ("3", 1), ("3,1023", 2)] {
        assert_eq!(meta.begin(shards, to), Err(Mismatch), "{shards} to {to}");
    }
    assert_eq!(meta.reshard(Reshard::Finish { id, group: GroupId(1) }), Mismatch);
    meta.commit(id);
    meta.begin("2", 3).unwrap();
    let finish = |gid| meta.reshard(Reshard::Finish { id, group: GroupId(gid) });
    assert_eq!([1, 1, 3, 2, 2].map(finish), [Done, Already, Already, Done, NotFound]);
}

#[test]
fn a_pin_holds_until_it_is_lifted_or_its_group_leaves() {
    let mut meta = Harness::bootstrapped(3);
    let (astray, right) = (meta.begin("1", 3).unwrap(), meta.begin("2", 2).unwrap());
    assert_eq!([2, 2, 9].map(|to| meta.pin("1-4", Some(to))), [Done, Already, NotFound]);
    assert_eq!([meta.commit(astray), meta.commit(right)], [NotFound, Done]);
    assert_eq!(meta.begin("2", 3), Err(Mismatch));
    assert_eq!([meta.pin("2", None), meta.pin("4", Some(3))], [Done; 2]);
    meta.begin("2", 3).unwrap();
    meta.reopen();
    assert_eq!(meta.state().sharding.pinned_to(GroupId(2)).to_string(), "1,3");
    let late = meta.begin("1", 2).unwrap();
    meta.remove(2, false);
    assert_eq!([meta.commit(late), meta.pin("1", Some(2))], [NotFound, Mismatch]);
    assert_eq!(meta.begin("1", 2), Err(Mismatch));
    assert_eq!(meta.reshard(Reshard::KeepGroup(GroupId(2))), Done);
    assert_eq!(meta.state().sharding.pinned().to_string(), "4");
}

#[test]
fn the_last_group_is_the_last_that_is_not_leaving_when_the_entry_is_applied() {
    let mut meta = Harness::bootstrapped(3);
    assert_eq!(
        [meta.remove(1, true), meta.remove(2, false), meta.remove(3, false)],
        [Done, Done, Conflict]
    );
    assert_eq!(group_states(&meta), [GroupState::Leaving, GroupState::Leaving, GroupState::Active]);
    assert_eq!([end(&mut meta, 1, None), end(&mut meta, 1, Some((1, 1)))], [Mismatch; 2]);
    meta.reshard(add(None));
    assert_eq!(
        [meta.remove(3, false), meta.remove(4, false), meta.remove(4, true)],
        [Done, Conflict, Done]
    );
    assert_eq!(group_states(&meta), [GroupState::Closing; 3]);
    assert_eq!(
        [meta.reshard(Reshard::KeepGroup(GroupId(1))), end(&mut meta, 1, None)],
        [Mismatch; 2]
    );
}

#[test]
fn a_group_added_while_others_close_gets_the_shards_when_all_have_reported() {
    let mut meta = Harness::bootstrapped(2);
    meta.remove(1, false);
    meta.remove(2, true);
    let new = GroupId(meta.add());
    assert_eq!(meta.begin("0", new.0), Err(Mismatch));
    end(&mut meta, 1, Some((9, 2)));
    meta.reopen();
    assert!(meta.state().owned_by(new).is_empty());
    end(&mut meta, 2, Some((3, 7)));
    meta.reopen();
    assert_eq!(meta.state().owned_by(new), ShardSet::ALL);
    assert_eq!(meta.state().sharding.watermark, Watermark { sequence: 9, time_ms: 7 });
}

#[test]
fn the_rows_of_cluster_version_two_never_change() {
    let mut meta = Harness::bootstrapped(2);
    meta.pin("1-2", Some(2));
    let id = meta.begin("1", 2).unwrap();
    meta.commit(id);
    meta.reshard(Reshard::Finish { id, group: GroupId(2) });
    let id = meta.begin("2", 2).unwrap();
    meta.abort(id);
    let body = |meta: &Harness, key: &[u8]| {
        let view = meta.view();
        let body = seal::read(view.tables.meta, &view.txn, key, view.path());
        String::from_utf8_lossy(body.unwrap().unwrap()).into_owned()
    };
    assert!(body(&meta, &[9]).ends_with(SHARDING), "{}", body(&meta, &[9]));
    let moved = r#"{"nodes":[],"shards":"1","pinned":""}"#;
    assert_eq!(body(&meta, b"\x0a\0\0\0\0\0\0\0\x04"), format!(r#"{{"1":{moved},"2":{moved}}}"#));
    meta.remove(1, false);
    meta.remove(2, true);
    end(&mut meta, 1, Some((0, 0)));
    assert_eq!(hex::encode(body(&meta, &[5, 0, 0])), "00000000000000000000000a00");
    meta.reshard(add(None));
    assert!(body(&meta, &[8]).ends_with(r#""size":1,"life":"forming"}},"last_ended":1}"#));
    assert_eq!(
        topology::encode(&[GroupState::Leaving, GroupState::Closing]),
        r#"["leaving","closing"]"#
    );
    meta.view().expect_sound().unwrap();
}
