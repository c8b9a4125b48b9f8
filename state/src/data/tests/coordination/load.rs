//! Tests of the bulk load.

use std::collections::{BTreeMap, BTreeSet};

use api::load::Load;
use api::query::{QueryError, Read};
use api::row::{LeaseId, Lifetime, Lineage, Row};
use api::{ShardSet, Verdict};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{Action, Harness, PARTITION, elapse, grant, lease, put, set, txn, write_op};
use crate::data::backup::Selection;
use crate::read::ReadError;

fn row(key: &'static str, version: u64, lease: u64) -> Row {
    let lineage = Some(Lineage { created: 2, writes: 3, lease: LeaseId::new(lease) });
    Row { key: key.into(), value: "value".into(), version, ttl_ms: None, lineage }
}

fn rows() -> Vec<Row> {
    vec![row("a", 50, 7), row("b", 9, 0)]
}

impl Harness {
    fn load(&mut self, step: Load) -> Verdict {
        self.act(Action::Load(step)).verdict
    }

    /// Loads a source at revision 50, except for the last step.
    fn start_loading(&mut self) {
        let leases = Load::Leases(vec![(lease(7), 2_000)]);
        for step in [Load::Begin { revision: 50 }, leases, Load::Rows(rows())] {
            assert_eq!(self.load(step), Verdict::Done);
        }
    }
}

fn update(revision: u64, rows: Vec<Row>, deleted: &[&'static str]) -> Load {
    let deleted = deleted.iter().map(|key| (*key).into()).collect();
    Load::Update { collection: None, revision, rows, deleted }
}

const FINISH: Load = Load::Finish { rows: 2, leases: 1 };

#[test]
fn a_load_keeps_revisions_and_leases_and_continues_above_its_source() {
    let mut group = Harness::serving(&[0]);
    group.start_loading();
    let renewal = group.renewal(7).unwrap();
    assert_eq!(group.load(FINISH), Verdict::Done);
    assert_eq!((group.revision(), group.rows_at(None)), (51, Ok(rows())));
    assert_eq!(group.rows_at(Some(50)), Err(QueryError::Compacted { oldest: 51 }));
    assert_eq!(group.events(49), Err(QueryError::Compacted { oldest: 51 }));
    group.assert_reproducible();

    // The lease starts again at the end of the load.
    group.act(elapse(7, renewal, 2_000));
    assert_eq!(group.keys(), ["a", "b"]);
    group.act(elapse(7, group.renewal(7).unwrap(), 2_000));
    let events = group.events(50).unwrap();
    let seen = Vec::from_iter(events.into_iter().map(|it| (it.row.version, it.previous)));
    assert_eq!(seen, [(52, Some(row("a", 50, 7)))]);
    assert_eq!(group.rows_at(Some(51)), Ok(rows()));
}

#[test]
fn a_collection_that_is_loading_serves_nothing_and_is_not_backed_up() {
    let mut group = Harness::serving(&[0]);
    group.start_loading();
    let write = txn([write_op(put("c", "v"), Lifetime::Forever)]);
    let expiry = elapse(7, group.renewal(7).unwrap(), 2_000);
    for action in [set("c", "v"), write, grant(8, 2_000), Action::Compact(51), expiry] {
        assert_eq!(group.act(action).verdict, Verdict::Loading);
    }
    assert_eq!(group.load(Load::Begin { revision: 1 }), Verdict::Loading);
    assert_eq!(group.query(Read::Stats), Err(QueryError::Loading));
    assert_eq!(
        group.view().get(PARTITION.shard, PARTITION.collection, b"a").unwrap(),
        Err(ReadError::Loading)
    );
    group.assert_reproducible();

    let backed_up = |group: &Harness| {
        let (shards, mut rows) = (ShardSet::from_iter([PARTITION.shard]), 0);
        let selection =
            Selection { shards, next_collection: api::CollectionId(2), ..<_>::default() };
        let count = |part: &api::moves::Part| {
            rows += part.rows.len();
            Ok::<_, disk::Fault>(())
        };
        group.view().back_up(&selection, count).unwrap();
        rows
    };
    assert_eq!(backed_up(&group), 0);
    assert_eq!(group.load(FINISH), Verdict::Done);
    // Two user rows, the lease, and its binding.
    assert_eq!(backed_up(&group), 4);
}

#[test]
fn a_step_that_does_not_fit_changes_nothing() {
    let mut group = Harness::serving(&[0]);
    assert_eq!(group.load(Load::Rows(rows())), Verdict::Mismatch);
    group.start_loading();
    let after_a_valid_row = |row_after| Load::Rows(vec![row("c", 9, 0), row_after]);
    for (step, verdict) in [
        (after_a_valid_row(row("a", 9, 0)), Verdict::Mismatch),
        (after_a_valid_row(row("c", 9, 0)), Verdict::Mismatch),
        (after_a_valid_row(row("d", 51, 0)), Verdict::Mismatch),
        (after_a_valid_row(row("d", 9, 8)), Verdict::NoSuchLease),
        (Load::Leases(vec![(lease(8), 2_000), (lease(7), 2_000)]), Verdict::Mismatch),
        (Load::SetLeases(vec![(lease(8), 2_000), (lease(8), 2_000)]), Verdict::Mismatch),
        (update(60, vec![row("c", 9, 8), row("d", 61, 0)], &["a"]), Verdict::Mismatch),
        (update(60, vec![row("c", 9, 8)], &["a", "c"]), Verdict::Mismatch),
        (Load::Finish { rows: 3, leases: 1 }, Verdict::Mismatch),
    ] {
        assert_eq!(group.load(step), verdict);
    }
    assert_eq!(group.load(FINISH), Verdict::Done);
    assert_eq!(group.rows_at(None), Ok(rows()));
}

#[test]
fn a_load_needs_a_collection_that_was_never_written() {
    let delete = txn([super::delete_all()]);
    for actions in
        [vec![set("a", "v")], vec![set("a", "v"), delete, super::TRIM_ALL], vec![grant(1, 2_000)]]
    {
        let mut group = Harness::serving(&[0]);
        group.act_all(actions);
        assert_eq!(group.load(Load::Begin { revision: 50 }), Verdict::Conflict);
    }
}

#[test]
fn a_watcher_of_the_empty_collection_cannot_miss_the_loaded_rows() {
    let mut group = Harness::serving(&[0]);
    group.act(txn([]));
    let before = group.revision();
    assert_eq!(group.load(Load::Begin { revision: 1 }), Verdict::Done);
    assert_eq!(group.load(Load::Finish { rows: 0, leases: 0 }), Verdict::Done);
    assert!(matches!(group.events(before), Err(QueryError::Compacted { .. })));
}

#[test]
fn updates_replace_rows_and_leases_and_never_lower_the_revision() {
    let mut group = Harness::serving(&[0]);
    group.start_loading();
    for step in [
        update(70, vec![row("a", 60, 8), row("c", 70, 9)], &["b", "never-there"]),
        update(55, Vec::new(), &["c"]),
        Load::SetLeases(vec![(lease(8), 5_000), (lease(10), 2_000)]),
        Load::Finish { rows: 1, leases: 2 },
    ] {
        assert_eq!(group.load(step), Verdict::Done);
    }
    assert_eq!((group.revision(), group.rows_at(None)), (71, Ok(vec![row("a", 60, 8)])));
    assert_eq!(group.events(70), Ok(Vec::new()));
    group.assert_reproducible();

    for (ms, keys) in [(4_999, 1), (1, 0)] {
        group.act(elapse(8, group.renewal(8).unwrap(), ms));
        assert_eq!(group.keys().len(), keys);
    }
    assert_eq!(group.load(update(80, Vec::new(), &[])), Verdict::Mismatch);
}

#[test]
fn random_updates_leave_the_rows_of_a_model_and_only_their_leases() {
    const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

    for seed in 0..8 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut group = Harness::serving(&[0]);
        let mut model = BTreeMap::new();
        group.load(Load::Begin { revision: 5 });

        for revision in 6..40 {
            let mut rows = Vec::new();
            let mut deleted = Vec::new();
            for _ in 0..rng.random_range(0..4) {
                let key = KEYS[rng.random_range(0..KEYS.len())];
                let value = vec![7; [0, 9, 20_000][rng.random_range(0..3)]].into();
                match rng.random_range(0..5) {
                    4 => deleted.push(key),
                    id => {
                        rows.push(Row { value, ..row(key, rng.random_range(2..=revision + 1), id) })
                    }
                }
            }

            if group.load(update(revision, rows.clone(), &deleted)) == Verdict::Done {
                model.retain(|key: &bytes::Bytes, _| !deleted.iter().any(|gone| gone == key));
                model.extend(rows.into_iter().map(|row| (row.key.clone(), row)));
            }
        }
        group.assert_reproducible();

        let leases = BTreeSet::from_iter(model.values().filter_map(Row::lease)).len() as u64;
        assert_eq!(group.load(Load::Finish { rows: model.len() as u64, leases }), Verdict::Done);
        assert_eq!(group.rows_at(None), Ok(model.into_values().collect()));
        group.assert_reproducible();
    }
}
