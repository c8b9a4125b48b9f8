//! Tests the data of a move: the size of its parts, its stored records, and that its space is
//! freed.

use api::limits::PART_ITEMS_MAX;
use api::moves::{Cursor, MoveOp, Part};
use api::{Condition, Content, Epoch, MoveId, Operation, Payload, ShardId};
use fuzz::{Taken, Target};

use super::cluster::{Cluster, Proposal, append, delete};
use super::harness::Harness;
use crate::data::moves::{Side, Stage};
use crate::format::seal::{self, Record};

fn put(number: u32, bytes: usize) -> Operation {
    let (key, value) = (number.to_be_bytes().to_vec().into(), vec![7; bytes].into());
    Operation::Put { key, value, condition: Condition::Always }
}

/// The move of shard 0 to group 2, when group 1 has begun to send it.
fn sending() -> (Cluster, MoveId) {
    let mut cluster = Cluster::filled();
    let id = cluster.meta.begin("0", 2).unwrap();
    cluster.reach(1, id, Stage::Sending);
    (cluster, id)
}

/// Keys and bodies of a table, in hex.
fn sealed(group: &Harness, table: &str) -> Vec<(String, String)> {
    let rows = group.dump().into_iter().filter(|(name, ..)| *name == table);
    rows.map(|(_, key, it)| (hex::encode(&key), hex::encode(seal::open(&key, &it).unwrap())))
        .collect()
}

#[test]
fn a_part_is_bounded_whatever_the_size_of_the_shard() {
    for (rows, bytes) in [(5_000, 1), (100, 20_000)] {
        let (mut cluster, id) = sending();
        for from in (0..rows).step_by(100) {
            cluster.write_all(0, (from..from + 100).map(|number| put(number, bytes)));
        }
        let (mut cursor, mut behind) = (Cursor::default(), None);
        while behind != Some(0) {
            let export = cluster.view(1).export(id, &cursor, usize::MAX).unwrap().unwrap();
            assert!(export.part.rows.len().max(export.part.requests.len()) <= PART_ITEMS_MAX);
            (cursor, behind) = (export.part.next, export.behind);
        }
        // Parts of 16,000 bytes, and the row or the entry's requests that reach them.
        cluster.step_rows = 400;
        cluster.settle();
        for proposal in &cluster.history {
            let Proposal::Data(_, entries) = proposal else { continue };
            assert!(Payload::encode(0, &entries[0]).0.len() < 2 * 16_000 + bytes);
        }
        assert_eq!(cluster.stored(), [4, u64::from(rows) + 4]);
    }
}

#[test]
fn an_unknown_step_stops_the_replica_and_changes_nothing() {
    let (mut cluster, id) = sending();
    let (group, freeze) =
        (cluster.group(1), Payload::encode(0, &Content::Move(id, MoveOp::Freeze)).0);
    let before = group.dump();
    // Another kind, another step, a longer step.
    for encoded in [[&[1, 9], &freeze[2..]], [&freeze[..18], &[9]], [&freeze[..], &[0]]] {
        let fault = group.try_apply(&Payload(encoded.concat().into())).unwrap_err();
        assert_eq!(fault.operation, "apply log entry");
        group.reopen();
        assert_eq!(group.dump(), before);
    }
}

#[test]
fn a_copy_that_differs_from_what_was_frozen_is_never_activated() {
    let flaws: [fn(&mut Part); 8] = [
        |part| part.rows.truncate(1),
        |part| part.rows[0].value = "y".into(),
        |part| part.rows[0].version += 1,
        |part| part.rows[0].key = b"\x03\xff\0\0\0\x01k"[..].into(),
        |part| part.rows[0].key = vec![0; 600].into(),
        |part| part.requests[0].0.shard = ShardId(1),
        |part| part.end.as_mut().unwrap().counts.clear(),
        |part| part.end.as_mut().unwrap().sequences.clear(),
    ];
    for flaw in flaws {
        let (mut cluster, id) = sending();
        cluster.group(1).apply(&Content::Move(id, MoveOp::Freeze));
        let mut part = cluster.view(1).export(id, &Cursor::default(), 9_999).unwrap().unwrap().part;
        flaw(&mut part);
        cluster.group(2).apply(&Content::Move(id, MoveOp::Import(Box::new(part))));
        cluster.group(2).apply(&Content::Move(id, MoveOp::Activate(Epoch(9))));
        assert_eq!(cluster.stage(2, id), Some(Stage::Failed));
        cluster.check();
        cluster.meta.abort(id);
        cluster.settle();
        assert_eq!(cluster.stored(), [6, 2]);
    }
}

#[test]
fn the_source_frees_rows_index_entries_counts_and_pages() {
    let mut cluster = Cluster::new();
    cluster.step_rows = 500;
    cluster.begin_index(1);
    cluster.settle();
    // Scattered keys in small entries are buffered. Shard 64 stays, and keeps getting writes.
    for from in (0..3_000).step_by(10) {
        cluster.write_all(0, (from..from + 10).map(|number| put(number * 701 % 3_000, 400)));
        cluster.write(64, 1, put(from % 1_000, 400));
    }
    let left = |cluster: &Cluster| {
        let view = cluster.view(1);
        let tables = [view.tables.rows, view.tables.values, view.tables.counts, view.tables.recent];
        tables.map(|table| table.prefix_iter(&view.txn, &[0, 0]).unwrap().count())
    };
    assert!(!left(&cluster).contains(&0));
    let before = cluster.group(1).used_bytes();
    cluster.shift("0", 2);
    let after = cluster.group(1).used_bytes();
    assert!(after < before / 4, "{after} of {before} bytes");
    assert_eq!(left(&cluster)[..3], [0; 3]);
    for number in 0..100 {
        cluster.write(64, 1, put(number, 400));
    }
    assert_eq!(left(&cluster), [0; 4]);
}

#[test]
fn a_move_whose_record_is_lost_or_unreadable_is_found_in_every_stage() {
    let (mut cluster, _) = sending();
    while cluster.step() {
        for group in cluster.groups.values_mut() {
            for (table, key, value) in group.dump().into_iter().filter(|it| it.0 == "meta") {
                let unknown = seal::seal(&key, [&[6], &value[1..value.len() - 8]].concat());
                for damaged in [Some(&unknown[..]), None] {
                    group.damage(table, &key, damaged);
                    assert!(!group.verify().is_sound());
                }
                group.damage(table, &key, Some(&value));
                group.assert_sound();
            }
        }
    }
}

#[test]
fn the_stored_encoding_of_a_move_never_changes() {
    let (mut cluster, _) = sending();
    cluster.step();
    cluster.write(0, 1, delete("b"));
    let (id, row) = ("0000000000000003", "00000000000162");
    let side = format!("02{:016}{:0240}{:016}00000007{row}{:024}", 1, 0, 1, 0);
    assert_eq!(sealed(cluster.group(2), "meta"), [(format!("01{id}"), side)]);
    let change = (format!("02{id}{:016}0001", 9), format!("{:016}{row}", 2));
    assert_eq!(sealed(cluster.group(1), "meta")[1], change);
    // The state of the shard and the stage of the move, in the source and in the target.
    let mut tags = Vec::new();
    while cluster.step() {
        let tag = |(gid, table)| {
            let rows = sealed(&cluster.groups[&gid], table);
            rows.first().map_or('-', |(_, body)| body.as_bytes()[1].into())
        };
        tags.push(String::from_iter(
            [(1, "shards"), (1, "meta"), (2, "shards"), (2, "meta")].map(tag),
        ));
    }
    tags.dedup();
    assert_eq!(tags, ["2042", "3142", "3143", "5543", "0-43", "0-1-"]);
    assert_eq!(sealed(cluster.group(1), "shards")[0].1, format!("00{:016}{id}{:016}", 4, 3));

    cluster.write(0, 1, append("b"));
    cluster.meta.remove(1, false);
    cluster.meta.remove(2, true);
    cluster.add();
    cluster.settle();
    for (gid, key, number) in [(1, "closed", 1), (3, "first sequence", 4)] {
        let row = (hex::encode(key), format!("{number:016}"));
        assert!(sealed(cluster.group(gid), "system").contains(&row), "{key}");
    }
}

#[test]
fn fuzz_stored_moves() {
    let requests = ["a".into(), "b".into()];
    let cursor = Cursor { parts: 1, row: "row".into(), requests, change: "c".into() };
    let side = Side { stage: Stage::Clearing, shards: "17,40-63".parse().unwrap(), cursor };
    Target::new("stored moves", [side.encode()]).run(|input| match input.decode(Side::decode) {
        Ok(side) => {
            assert_eq!(side.encode(), input.bytes);
            Taken::Read
        }
        Err(why) => Taken::refused(why),
    });
}

#[test]
fn a_copy_that_is_outrun_by_new_requests_says_that_it_is_behind() {
    let (mut cluster, id) = sending();
    let (mut cursor, mut behind) = (Cursor::default(), Vec::new());
    for _ in 0..8 {
        for _ in 0..4 {
            cluster.write(0, 1, append("a"));
        }
        let export = cluster.view(1).export(id, &cursor, 40).unwrap().unwrap();
        cursor = export.part.next;
        behind.push(export.behind);
    }
    assert!(behind[0].is_none() && behind[7] > Some(0), "{behind:?}");
}
