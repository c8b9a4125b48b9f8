//! Runs a transaction on a map, as the API's documentation specifies it.

use std::cmp::Ordering;

use super::log::CollectionState;
use super::protocol::{
    Compare, Keys, Lifetime, OpResult, Operand, Put, Relation, StoredRow, Txn, TxnOp,
};

/// The state of an ordered collection at each revision.
pub(super) struct States {
    pub(super) first: u64,
    pub(super) states: Vec<CollectionState>,
}

/// What a transaction does.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) succeeded: bool,
    pub(super) results: Vec<OpResult>,
    /// The state afterwards.
    pub(super) state: CollectionState,
}

impl States {
    pub(super) fn at(&self, revision: u64) -> Option<&CollectionState> {
        self.states.get(usize::try_from(revision.checked_sub(self.first)?).ok()?)
    }

    /// Runs `txn` on the state at `revision`. Returns `None` if it cannot run there.
    pub(super) fn run(&self, txn: &Txn, revision: u64) -> Option<Effect> {
        let mut state = self.at(revision)?.clone();
        let (succeeded, results) = self.run_branch(txn, revision, &mut state)?;
        Some(Effect { succeeded, results, state })
    }

    /// Compares see the state at `revision`, and operations see `state`.
    fn run_branch(
        &self,
        txn: &Txn,
        revision: u64,
        state: &mut CollectionState,
    ) -> Option<(bool, Vec<OpResult>)> {
        let before = self.at(revision)?;
        let succeeded = txn.compare.iter().all(|compare| holds(compare, before));
        let mut results = Vec::new();
        for op in txn.branch(succeeded) {
            results.push(match op {
                TxnOp::Range { keys, revision: None } => OpResult::Rows(rows(state, keys)),
                TxnOp::Range { keys, revision: Some(past) } => {
                    OpResult::Rows(rows(self.at(*past).filter(|_| *past <= revision)?, keys))
                }
                TxnOp::Put { put, previous } => {
                    let replaced = write(state, put, revision + 1);
                    OpResult::Rows(replaced.filter(|_| *previous).into_iter().collect())
                }
                TxnOp::Increment(key) => {
                    OpResult::Value(increment(state, key, 1, revision + 1)?.to_string())
                }
                TxnOp::Push { key, values } => {
                    OpResult::Value(push(state, key, values, revision + 1)?.to_string())
                }
                TxnOp::Update { key, value, lease } => {
                    let old = state.get(key)?.clone();
                    let value = value.clone().unwrap_or(old.value);
                    let lifetime =
                        lease.clone().or(old.lease).map_or(Lifetime::Forever, Lifetime::Lease);
                    write(state, &Put { key: key.clone(), value, lifetime }, revision + 1);
                    OpResult::Rows(Vec::new())
                }
                TxnOp::Delete(keys) => {
                    let deleted = rows(state, keys);
                    state.retain(|key, _| !keys.contains(key));
                    OpResult::Rows(deleted)
                }
                TxnOp::Txn(nested) => {
                    let (succeeded, results) = self.run_branch(nested, revision, state)?;
                    OpResult::Txn { succeeded, results }
                }
            });
        }
        Some((succeeded, results))
    }
}

fn rows(state: &CollectionState, keys: &Keys) -> Vec<StoredRow> {
    state.values().filter(|row| keys.contains(&row.key)).cloned().collect()
}

/// Writes a row, and returns the one that it replaces.
fn write(
    state: &mut CollectionState,
    Put { key, value, lifetime }: &Put,
    version: u64,
) -> Option<StoredRow> {
    let (created, writes) = state.get(key).map_or((version, 1), |it| (it.created, it.writes + 1));
    let lease = if let Lifetime::Lease(lease) = lifetime { Some(lease.clone()) } else { None };
    let (value, has_ttl) = (value.clone(), matches!(lifetime, Lifetime::TtlMs(_)));
    let row = StoredRow { key: key.clone(), value, version, created, writes, lease, has_ttl };
    state.insert(key.clone(), row)
}

/// Creates the entries, and returns the last one's number.
fn push(state: &mut CollectionState, key: &str, values: &[String], version: u64) -> Option<i64> {
    let count = i64::try_from(values.len()).ok()?;
    let last = increment(state, key, count, version)?;
    for (number, value) in (last - count + 1..).zip(values) {
        let key = format!("{key}/{number:020}");
        let entry = Put { key, value: value.clone(), lifetime: Lifetime::Forever };
        if write(state, &entry, version).is_some() {
            return None;
        }
    }
    Some(last)
}

fn increment(state: &mut CollectionState, key: &str, by: i64, version: u64) -> Option<i64> {
    let new = || StoredRow {
        key: key.to_owned(),
        value: "0".to_owned(),
        created: version,
        ..StoredRow::default()
    };
    let row = state.entry(key.to_owned()).or_insert_with(new);
    let sum = row.value.parse::<i64>().ok()? + by;
    row.value = sum.to_string();
    (row.version, row.writes) = (version, row.writes + 1);
    Some(sum)
}

/// A compare must hold for every row in its range. Without a row, numbers are 0 and values fail.
fn holds(Compare { keys, relation, operand }: &Compare, state: &CollectionState) -> bool {
    let holds_for = |row: &StoredRow| {
        let ordering = match operand {
            Operand::Value(value) => row.value.cmp(value),
            Operand::Version(version) => row.version.cmp(version),
            Operand::Created(created) => row.created.cmp(created),
            Operand::Writes(writes) => row.writes.cmp(writes),
            Operand::Number(number) if row.version == 0 => 0.cmp(number),
            Operand::Number(number) => match row.value.parse::<i64>() {
                Ok(own) => own.cmp(number),
                Err(_) => return false,
            },
        };
        match relation {
            Relation::Equal => ordering == Ordering::Equal,
            Relation::NotEqual => ordering != Ordering::Equal,
            Relation::Less => ordering == Ordering::Less,
            Relation::Greater => ordering == Ordering::Greater,
        }
    };
    match rows(state, keys).as_slice() {
        [] => !matches!(operand, Operand::Value(_)) && holds_for(&StoredRow::default()),
        rows => rows.iter().all(holds_for),
    }
}
