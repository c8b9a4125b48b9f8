//! Applies a write of one row, with its TTL or lease.

use api::outcome::Value;
use api::row::{Attributes, LeaseId, Lifetime};
use api::watch::Cause;
use api::{Operation, Outcome, Verdict};
use bytes::Bytes;
use disk::Fault;

use super::decision::{Change, Decision, Reply, decide};
use super::lease::Bindings;
use super::mutation::{Edit, Mutation, NewRow};
use crate::format::row::Row;

/// The bytes of values that the results of one log entry may still carry. Many small commands that
/// fail on large rows must not fill the memory of every replica.
pub(super) struct ValueBudget(pub(super) usize);

impl ValueBudget {
    fn take(&mut self, bytes: usize, value: impl FnOnce() -> Bytes) -> Value {
        let Some(left) = self.0.checked_sub(bytes) else { return Value::Omitted };
        self.0 = left;
        Value::Bytes(value())
    }
}

impl Mutation<'_, '_> {
    pub(super) fn write(
        &mut self,
        operation: &Operation,
        lifetime: Lifetime,
        budget: &mut ValueBudget,
    ) -> Result<Outcome, Fault> {
        let now_ms = self.now_ms;
        let (slot, decided) = self.find(operation.key(), |present| {
            if present.is_some_and(|row| row.is_due(now_ms)) {
                return None;
            }
            let (edit, verdict, reply) = plan(operation, lifetime, present, now_ms);
            let value = match (reply, present, &edit) {
                (Reply::Present, Some(row), _) => {
                    budget.take(row.value.len(), || Bytes::copy_from_slice(row.value))
                }
                (Reply::Written, _, Some(Edit::Put(new))) => {
                    budget.take(new.value.len(), || new.value.clone())
                }
                _ => Value::None,
            };
            Some((edit, verdict, value))
        })?;
        if self.reader().rows.is_metered {
            self.add_work(slot.bytes());
        }

        // The write must not see a row whose TTL has passed (TTL-2). A step changes a row at most
        // once, so the expiry is a step of its own.
        let Some((edit, verdict, value)) = decided else {
            self.edit(&slot, &Edit::Delete(Cause::Ttl), 0)?;
            self.finish()?;
            return self.write(operation, lifetime, budget);
        };

        let number = match &edit {
            None => slot.version(),
            Some(edit @ Edit::Delete(_)) => self.edit(&slot, edit, 0).map(|_| slot.version())?,
            Some(edit @ Edit::Put(new)) => {
                let before = slot.attributes().lease().map(|lease| (lease, slot.bytes()));
                if let Err(verdict) =
                    Bindings::default().add(self.reader(), slot.key(), before, new)?
                {
                    return Ok(Outcome::bare(verdict, new.lease.map_or(0, LeaseId::get)));
                }
                self.edit(&slot, edit, 0)?
            }
        };
        self.finish()?;
        Ok(Outcome { verdict, number, value })
    }
}

/// Decides what a write does to the `present` row, including how long the row then lives.
pub(super) fn plan(
    operation: &Operation,
    lifetime: Lifetime,
    present: Option<&Row<'_>>,
    now_ms: u64,
) -> (Option<Edit>, Verdict, Reply) {
    let Decision { change, verdict, reply } = decide(operation, present);
    let before = present.map(|row| row.attributes);
    let put = |value| {
        let keeps = matches!(operation, Operation::Append { .. } | Operation::Increment { .. });
        let (expiry_ms, lease) = match (before.filter(|_| keeps), lifetime) {
            (Some(kept), _) => (kept.expiry_ms, kept.lease()),
            (None, Lifetime::Forever) => (None, None),
            (None, Lifetime::Ttl(ms)) => (Some(now_ms.saturating_add(ms)), None),
            (None, Lifetime::Lease(lease)) => (None, Some(lease)),
        };
        Some(Edit::Put(NewRow { value, expiry_ms, lease }))
    };

    let is_temporary =
        |attributes: Attributes| attributes.expiry_ms.is_some() || attributes.lease().is_some();
    match (change, operation) {
        (Change::Write(value), _) => (put(value), verdict, reply),
        (Change::Remove, _) => (Some(Edit::Delete(Cause::Client)), verdict, reply),
        // A put by value finds its value there, but must still replace the row's lifetime.
        (Change::Keep, Operation::PutValue { value, .. })
            if verdict == Verdict::Already
                && (lifetime != Lifetime::Forever || before.is_some_and(is_temporary)) =>
        {
            (put(value.clone()), Verdict::Done, reply)
        }
        (Change::Keep, _) => (None, verdict, reply),
    }
}
