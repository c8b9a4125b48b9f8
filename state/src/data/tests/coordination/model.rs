//! A reference model of one collection in one shard. It copies all rows for every revision.

use std::collections::BTreeMap;

use api::action::{Action, LeaseOp, Maintenance};
use api::encode::Encode;
use api::outcome::Value;
use api::row::{KeyRange, LeaseId, Lifetime, Lineage, Row};
use api::txn::{
    Compare, Keep, OpResult, Operand, Push, RangeRead, Txn, TxnOp, TxnOutcome, TxnResults,
};
use api::watch::{Cause, Event, EventKind};
use api::{Operation, Outcome, ShardId, Verdict};
use bytes::Bytes;

/// Rows by key. Within the model, `ttl_ms` is the time of expiry, not the time left.
type Rows = BTreeMap<Bytes, Row>;

#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) shard: u16,
    pub(super) ordered: bool,
    pub(super) rows: Rows,
    /// The rows at each revision.
    pub(super) past: BTreeMap<u64, Rows>,
    /// The changes that were recorded and not trimmed, each with its time.
    pub(super) log: Vec<(u64, Event)>,
    pub(super) recording: bool,
    pub(super) revision: u64,
    pub(super) compacted: u64,
    pub(super) trimmed: u64,
    pub(super) leases: BTreeMap<LeaseId, Lease>,
    /// The version of the next change in a hashed collection.
    pub(super) next_version: u64,
    pub(super) now_ms: u64,
    was_compacted: bool,
    changed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) ttl_ms: u64,
    pub(super) remaining_ms: u64,
    /// The renewal id, or `None` until the test has seen the new one.
    pub(super) renewal: Option<u64>,
}

/// Converts a row's time of expiry to the time left.
pub(super) fn aged(row: &Row, now_ms: u64) -> Row {
    Row { ttl_ms: row.ttl_ms.map(|expiry_ms| expiry_ms.saturating_sub(now_ms)), ..row.clone() }
}

impl Model {
    pub(super) fn new(shard: u16, ordered: bool) -> Self {
        Self { shard, ordered, ..Self::default() }
    }

    /// Starts an ordered collection in a shard with this sequence.
    pub(super) fn start(&mut self, sequence: u64) {
        self.revision = if sequence == 0 { 1 } else { sequence + 2 };
        (self.recording, self.compacted, self.trimmed) = (true, self.revision, self.revision - 1);
        self.past.insert(self.revision, Rows::new());
    }

    pub(super) fn oldest(&self) -> u64 {
        self.compacted.max(self.trimmed)
    }

    /// Returns the action's outcome, and the results if it is a transaction that ran.
    pub(super) fn run(&mut self, action: &Action) -> (Outcome, Option<TxnResults>) {
        let mut results = None;
        let outcome = match action {
            Action::Write { operation, lifetime, .. } => self.write(operation, *lifetime),
            Action::Txn(txn) => self.transact(txn, &mut results),
            Action::Lease(operation) => self.lease(operation),
            Action::Compact(revision) if *revision > self.revision => {
                Outcome::bare(Verdict::FutureRevision, self.revision)
            }
            Action::Compact(revision) if *revision <= self.compacted && self.was_compacted => {
                Outcome::bare(Verdict::Compacted, self.compacted)
            }
            Action::Compact(revision) => {
                self.was_compacted |= *revision >= self.compacted;
                self.compacted = self.compacted.max(*revision);
                Outcome::bare(Verdict::Done, self.revision)
            }
            Action::Load(_) => unimplemented!("loads have tests of their own"),
            Action::Maintain(step) => {
                self.maintain(step);
                Outcome::bare(Verdict::Done, 0)
            }
        };
        self.commit();
        (outcome, results)
    }

    pub(super) fn page(&self, read: &RangeRead, now_ms: u64) -> (Vec<Row>, bool) {
        let rows = read.revision.map_or(&self.rows, |revision| &self.past[&revision]);
        let mut rows = rows.values().filter(|row| read.range.contains(&row.key));
        let page = rows.by_ref().take(read.limit as usize).map(|row| {
            let value = if read.keys_only { Bytes::new() } else { row.value.clone() };
            Row { value, ..aged(row, now_ms) }
        });
        (page.collect(), rows.next().is_some())
    }

    pub(super) fn keys(&self, wanted: impl Fn(&Row) -> bool) -> Vec<Bytes> {
        self.rows.values().filter(|row| wanted(row)).map(|row| row.key.clone()).collect()
    }

    fn version(&self) -> u64 {
        if self.ordered { self.revision + 1 } else { self.next_version }
    }

    fn commit(&mut self) {
        if std::mem::take(&mut self.changed) {
            self.next_version += 1;
            self.revision += u64::from(self.ordered);
            self.past.insert(self.revision, self.rows.clone());
        }
    }

    fn record(&mut self, kind: EventKind, row: Row, previous: Option<Row>) {
        self.changed = true;
        let event = Event {
            shard: ShardId(self.shard),
            kind,
            row,
            previous,
            time_ms: self.now_ms,
            author: None,
        };
        self.log.extend(self.recording.then_some((self.now_ms, event)));
    }

    fn remove(&mut self, cause: Cause, wanted: impl Fn(&Row) -> bool) -> Vec<Row> {
        let mut removed = Vec::new();
        for key in self.keys(wanted) {
            let previous = self.rows.remove(&key);
            removed.extend(previous.as_ref().map(|row| aged(row, self.now_ms)));
            let row = Row { key, version: self.version(), ..Row::default() };
            self.record(EventKind::Delete(cause), row, previous);
        }
        removed
    }

    fn expire(&mut self, is_named: impl Fn(&Bytes) -> bool) {
        let now_ms = self.now_ms;
        self.remove(Cause::Ttl, |row| {
            is_named(&row.key) && row.ttl_ms.is_some_and(|at| at <= now_ms)
        });
        self.commit();
    }

    /// Runs a put, an append or an increment. Returns the new value, unless the operation is a put.
    fn store(
        &mut self,
        operation: &Operation,
        lifetime: Lifetime,
        keep: Keep,
    ) -> Result<Option<Bytes>, Outcome> {
        let (key, version) = (operation.key().clone(), self.version());
        let old = self.rows.get(&key).cloned();
        let text = old.as_ref().map(|row| str::from_utf8(&row.value).unwrap());
        let value: Bytes = match operation {
            Operation::Append { value, .. } => {
                [text.unwrap_or("").as_bytes(), value].concat().into()
            }
            Operation::Increment { by, .. } => match text.unwrap_or("0").parse::<i64>() {
                Ok(number) => (number + by).to_string().into(),
                Err(_) => return Err(Outcome::bare(Verdict::NotANumber, 0)),
            },
            put => put.value().unwrap().clone(),
        };
        if old.is_none() && keep != Keep::NOTHING {
            return Err(Outcome::bare(Verdict::NoSuchKey, 0));
        }
        let value = old.as_ref().filter(|_| keep.value).map_or(value, |old| old.value.clone());
        let is_put = matches!(operation, Operation::Put { .. });
        let (ttl_ms, lease) = match (&old, lifetime) {
            (Some(old), _) if !is_put || keep.lifetime => (old.ttl_ms, old.lease()),
            (_, Lifetime::Forever) => (None, None),
            (_, Lifetime::Ttl(ms)) => (Some(self.now_ms + ms), None),
            (_, Lifetime::Lease(id)) if self.leases.contains_key(&id) => (None, Some(id)),
            (_, Lifetime::Lease(id)) => return Err(Outcome::bare(Verdict::NoSuchLease, id.get())),
        };
        let before = old.as_ref().and_then(|row| row.lineage);
        let (created, writes) = before.map_or((version, 1), |it| (it.created, it.writes + 1));
        let lineage = self.ordered.then_some(Lineage { created, writes, lease });
        let row = Row { key: key.clone(), value: value.clone(), version, ttl_ms, lineage };
        self.rows.insert(key, row.clone());
        self.record(EventKind::Put, row, old);
        Ok((!is_put).then_some(value))
    }

    fn write(&mut self, operation: &Operation, lifetime: Lifetime) -> Outcome {
        self.expire(|key| key == operation.key());
        let done = |number, value: Option<Bytes>| Outcome {
            verdict: Verdict::Done,
            number,
            value: value.map_or(Value::None, Value::Bytes),
        };
        if let Operation::Delete { key, .. } = operation {
            let row = self.remove(Cause::Client, |row| row.key == *key).pop();
            let missing = Outcome::bare(Verdict::NotFound, 0);
            return row.map_or(missing, |row| done(row.version, Some(row.value)));
        }
        match self.store(operation, lifetime, Keep::NOTHING) {
            Ok(value) => done(self.version(), value),
            Err(Outcome { verdict: Verdict::NotANumber, .. }) => {
                Outcome::bare(Verdict::Conflict, self.rows[operation.key()].version)
            }
            Err(outcome) => outcome,
        }
    }

    fn transact(&mut self, txn: &Txn, results: &mut Option<TxnResults>) -> Outcome {
        self.expire(|key| txn.single_keys().any(|named| named == key));
        let pushed = Vec::from_iter(txn.all_pushes().flat_map(|push| self.entries(push)));
        self.expire(|key| pushed.iter().any(|(_, named)| named == key));
        let (before, mut branches) = (self.clone(), Vec::new());
        let ran = self.branch(txn, &before, &mut branches);
        match ran.and_then(|found| before.check_pushes(txn, &branches).map(|()| found)) {
            Ok(found) => {
                *results = Some(found);
                let revision = self.revision + u64::from(self.changed);
                TxnOutcome { revision, changed: self.changed, branches }.into()
            }
            Err(outcome) => {
                *self = before;
                outcome
            }
        }
    }

    /// The numbers and keys that a push would create, if its counter is valid.
    fn entries(&self, push: &Push) -> Vec<(u64, Bytes)> {
        let counter = self.rows.get(&push.key).map_or(Some(0), number_of);
        let Some(last) = counter.and_then(|last| u64::try_from(last).ok()) else { return vec![] };
        let name = str::from_utf8(&push.key).unwrap();
        let numbers = (last + 1..).take(push.values.len());
        numbers.map(|number| (number, format!("{name}/{number:020}").into())).collect()
    }

    fn push(&mut self, push: &Push, before: &Self) -> Result<OpResult, Outcome> {
        let value = self.store(&push.increment(), Lifetime::Forever, Keep::NOTHING)?;
        for ((number, key), value) in before.entries(push).into_iter().zip(&push.values) {
            if before.rows.contains_key(&key) {
                return Err(Outcome::bare(Verdict::KeyTaken, number));
            }
            self.store(&super::put(key, value.clone()), push.lifetime, Keep::NOTHING)?;
        }
        Ok(OpResult::Written { value, previous: None })
    }

    /// Fails if a delete that ran covers a pushed key. Random writes never name such keys.
    fn check_pushes(&self, txn: &Txn, branches: &[bool]) -> Result<(), Outcome> {
        let mut pushed = Vec::new();
        let mut deleted = Vec::new();
        TxnResults::collect(txn, branches, |_, op| {
            match op {
                TxnOp::Push(push) => pushed.extend(self.entries(push)),
                TxnOp::Delete { range, .. } => deleted.push(range),
                _ => {}
            }
            Ok::<_, Outcome>(OpResult::Txn(TxnResults::default()))
        })?;

        pushed.sort_by(|one, other| one.1.cmp(&other.1));
        let first_in = |range: &KeyRange| pushed.iter().find(|(_, key)| range.contains(key));
        let taken = deleted.into_iter().filter_map(first_in).min();
        taken.map_or(Ok(()), |(number, _)| Err(Outcome::bare(Verdict::KeyTaken, *number)))
    }

    fn branch(
        &mut self,
        txn: &Txn,
        before: &Self,
        branches: &mut Vec<bool>,
    ) -> Result<TxnResults, Outcome> {
        let succeeded = txn.compare.iter().all(|compare| before.holds(compare));
        branches.push(succeeded);
        let mut results = Vec::new();
        for op in txn.branch(succeeded) {
            results.push(match op {
                TxnOp::Txn(nested) => OpResult::Txn(self.branch(nested, before, branches)?),
                TxnOp::Read(RangeRead { revision: Some(at), .. })
                | TxnOp::Select(RangeRead { revision: Some(at), .. })
                    if *at > self.revision =>
                {
                    return Err(Outcome::bare(Verdict::FutureRevision, self.revision));
                }
                TxnOp::Read(RangeRead { revision: Some(at), .. })
                | TxnOp::Select(RangeRead { revision: Some(at), .. })
                    if *at < self.oldest() =>
                {
                    return Err(Outcome::bare(Verdict::Compacted, self.oldest()));
                }
                TxnOp::Read(read) => {
                    let (rows, more) = self.page(read, self.now_ms);
                    OpResult::Read { rows, more }
                }
                TxnOp::Select(read) => {
                    let all = self.page(&RangeRead { limit: u32::MAX, ..read.clone() }, 0).0;
                    let (rows, count) = (self.page(read, self.now_ms).0, all.len() as u64);
                    OpResult::Selected { rows, count }
                }
                TxnOp::Write { operation, lifetime, keep, previous } => {
                    let row = self.rows.get(operation.key()).filter(|_| *previous);
                    let previous = row.map(|row| aged(row, self.now_ms));
                    OpResult::Written { value: self.store(operation, *lifetime, *keep)?, previous }
                }
                TxnOp::Push(push) => self.push(push, before)?,
                TxnOp::Delete { range, previous } => {
                    let rows = self.remove(Cause::Client, |row| range.contains(&row.key));
                    let count = rows.len() as u64;
                    OpResult::Deleted { count, previous: if *previous { rows } else { vec![] } }
                }
            });
        }
        Ok(TxnResults { succeeded, results })
    }

    fn holds(&self, Compare { range, relation, operand }: &Compare) -> bool {
        let holds = |row: &Row| {
            let lineage = row.lineage.unwrap_or_default();
            match operand {
                Operand::Value(value) => row.version > 0 && relation.holds(&row.value, value),
                Operand::Number(number) if row.version == 0 => relation.holds(&0, number),
                Operand::Number(number) => {
                    number_of(row).is_some_and(|own| relation.holds(&own, number))
                }
                Operand::Version(version) => relation.holds(&row.version, version),
                Operand::Created(created) => relation.holds(&lineage.created, created),
                Operand::Writes(writes) => relation.holds(&lineage.writes, writes),
                Operand::Lease(lease) => relation.holds(&lineage.lease, lease),
            }
        };
        let rows = self.within(range);
        if rows.is_empty() { holds(&Row::default()) } else { rows.into_iter().all(holds) }
    }

    fn within(&self, range: &KeyRange) -> Vec<&Row> {
        self.rows.values().filter(|row| range.contains(&row.key)).collect()
    }

    fn lease(&mut self, operation: &LeaseOp) -> Outcome {
        let (id, ttl_ms) = match *operation {
            LeaseOp::Grant { id: Some(id), .. } if self.leases.contains_key(&id) => {
                return Outcome::bare(Verdict::Conflict, id.get());
            }
            LeaseOp::Grant { id, ttl_ms, .. } => (id.unwrap(), ttl_ms),
            LeaseOp::Renew(id) | LeaseOp::Revoke(id) | LeaseOp::RevokeWithin { id, .. } => {
                match self.leases.get(&id) {
                    Some(lease) => (id, lease.ttl_ms),
                    None => return Outcome::bare(Verdict::NoSuchLease, id.get()),
                }
            }
        };
        let bound = self.rows.values().filter(|row| row.lease() == Some(id));
        let keys = Vec::from_iter(bound.map(|row| row.key.clone()));
        let remaining_ms = match operation {
            LeaseOp::Grant { .. } | LeaseOp::Renew(_) => ttl_ms,
            LeaseOp::RevokeWithin { scope, .. } if !scope.covers(&keys) => {
                return Outcome::bare(Verdict::Conflict, id.get());
            }
            _ => 0,
        };
        self.set_remaining(id, ttl_ms, remaining_ms);
        let value = Value::Bytes((ttl_ms, self.revision + u64::from(self.changed)).to_bytes());
        Outcome { verdict: Verdict::Done, number: id.get(), value }
    }

    fn set_remaining(&mut self, id: LeaseId, ttl_ms: u64, remaining_ms: u64) {
        self.leases.insert(id, Lease { ttl_ms, remaining_ms, renewal: None });
        if remaining_ms == 0 {
            self.leases.remove(&id);
            self.remove(Cause::Lease, |row| row.lease() == Some(id));
        }
    }

    fn maintain(&mut self, step: &Maintenance) {
        match *step {
            Maintenance::Expire => self.expire(|_| true),
            Maintenance::ExpireKey(ref named) => self.expire(|key| key == named),
            Maintenance::Elapse { lease, renewal, ms } => {
                if let Some(&it) = self.leases.get(&lease).filter(|it| it.renewal == Some(renewal))
                {
                    self.set_remaining(lease, it.ttl_ms, it.remaining_ms.saturating_sub(ms));
                }
            }
            Maintenance::StartHistory { .. } if self.recording => {}
            Maintenance::StartHistory { .. } => {
                (self.recording, self.trimmed) = (true, self.next_version);
            }
            Maintenance::StopHistory if self.ordered => {}
            Maintenance::StopHistory => (self.recording, self.log) = (false, Vec::new()),
            Maintenance::DiscardHistory(_) if !self.ordered || !self.recording => {}
            Maintenance::DiscardHistory(through) => {
                self.trimmed = self.trimmed.max(through.min(self.revision));
                self.log.retain(|(_, event)| event.row.version > self.trimmed);
            }
            Maintenance::Trim { before_ms, through } => {
                let through = if self.ordered { through.min(self.revision - 1) } else { through };
                let is_old =
                    |it: &mut (u64, Event)| it.0 < before_ms && it.1.row.version <= through;
                if let Some((_, last)) = self.log.extract_if(.., is_old).last() {
                    self.trimmed = last.row.version;
                }
            }
        }
    }
}

fn number_of(row: &Row) -> Option<i64> {
    str::from_utf8(&row.value).unwrap().parse().ok()
}
