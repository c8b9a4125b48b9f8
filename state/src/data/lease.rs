//! Grants, renews and ends leases, and tracks the rows that are bound to them.
//!
//! * Lease rows: `id:8` -> [`LeaseRecord`].
//! * Bindings: `id:8 | user key` -> nothing.
//!
//! No clock is read here. Replicas time each renewal with their own monotonic clocks, and the
//! leader proposes how much time has passed since it.
//!
//! # Invariants
//!
//! * LEASE-2: time is subtracted from a lease only for the renewal that it was measured from, and
//!   only once. So a lease never ends before its TTL has passed since its last renewal.

use std::collections::BTreeMap;

use api::action::{LeaseOp, Scope};
use api::encode::Encode;
use api::limits::{LEASES_MAX, TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX};
use api::outcome::Value;
use api::query::Lease;
use api::row::LeaseId;
use api::watch::Cause;
use api::{Outcome, RequestId, RowKind, Verdict};
use bytes::Bytes;
use disk::Fault;
use failpoints::InjectedBug;
use xxhash_rust::xxh3::xxh3_64;

use super::SLICE_ROWS;
use super::mutation::{Mutation, NewRow};
use super::work::work;
use crate::format::system_rows::LeaseRecord;
use crate::rows::partition::{PartitionReader, numbered};

/// The leases in one page of a list.
const PAGE_LEASES: usize = 10_000;

/// A row's lease, and the bytes that the row adds to it.
type LeaseBinding = Option<(LeaseId, u64)>;

/// The sizes that leases will have after the writes that were planned so far.
#[derive(Default)]
pub(super) struct Bindings(BTreeMap<LeaseId, (u64, u64)>);

impl Bindings {
    /// Starts with leases that will be created before the rows are stored.
    pub(super) fn with_new(leases: impl IntoIterator<Item = LeaseId>) -> Self {
        Self(leases.into_iter().map(|id| (id, (0, 0))).collect())
    }

    /// Checks that a row can be bound to its new lease. A lease must stay small enough to be
    /// revoked in one revision.
    pub(super) fn add(
        &mut self,
        reader: PartitionReader<'_>,
        key: &[u8],
        before: LeaseBinding,
        new: &NewRow,
    ) -> Result<Result<(), Verdict>, Fault> {
        let Some(id) = new.lease else { return Ok(Ok(())) };
        let stored = || Ok(reader.lease(id)?.map(|lease| (lease.rows, lease.bytes)));
        let known: Result<_, Fault> = self.0.get(&id).map_or_else(stored, |size| Ok(Some(*size)));
        let Some((mut rows, mut bytes)) = known? else { return Ok(Err(Verdict::NoSuchLease)) };
        match before {
            Some((same, old_bytes)) if same == id => bytes = bytes.saturating_sub(old_bytes),
            _ => rows += 1,
        }
        bytes += (key.len() + new.value.len()) as u64;
        self.0.insert(id, (rows, bytes));
        let fits = rows <= TXN_ROWS_MAX && bytes <= TXN_CHANGED_BYTES_MAX;
        Ok(fits.then_some(()).ok_or(Verdict::LeaseFull))
    }
}

impl Mutation<'_, '_> {
    /// Runs a client's operation. The outcome has the lease's id, and its TTL and the revision as
    /// the value.
    pub(super) fn lease_op(&mut self, op: &LeaseOp, request: RequestId) -> Result<Outcome, Fault> {
        let (id, lease) = match op {
            LeaseOp::Grant { id, ttl_ms, owner } => {
                let id = id.map_or_else(|| self.unused_lease_id(request), Ok)?;
                if self.reader().lease(id)?.is_some() {
                    return Ok(Outcome::bare(Verdict::Conflict, id.get()));
                }
                if *ttl_ms == 0 {
                    return Ok(Outcome::bare(Verdict::NoSuchLease, id.get()));
                }
                if self.count(RowKind::Lease)? >= LEASES_MAX {
                    return Ok(Outcome::bare(Verdict::TooLarge, 0));
                }
                (id, Some(LeaseRecord::new(*ttl_ms, owner.clone())))
            }
            LeaseOp::Renew(id) | LeaseOp::Revoke(id) | LeaseOp::RevokeWithin { id, .. } => {
                (*id, self.reader().lease(*id)?)
            }
        };
        let Some(lease) = lease else { return Ok(Outcome::bare(Verdict::NoSuchLease, id.get())) };

        let ttl_ms = lease.ttl_ms;
        let remaining_ms = match op {
            LeaseOp::Grant { .. } | LeaseOp::Renew(_) => ttl_ms,
            LeaseOp::RevokeWithin { scope, .. } if !self.reader().is_within(id, scope)? => {
                self.add_work(work(lease.rows, lease.bytes));
                return Ok(Outcome::bare(Verdict::Conflict, id.get()));
            }
            LeaseOp::Revoke(_) | LeaseOp::RevokeWithin { .. } => 0,
        };

        self.set_remaining(id, lease, remaining_ms)?;
        Ok(Outcome {
            verdict: Verdict::Done,
            number: id.get(),
            value: Value::Bytes((ttl_ms, self.revision()).to_bytes()),
        })
    }

    /// Stores a lease with its full TTL left.
    pub(super) fn restart_lease(&mut self, id: LeaseId, lease: LeaseRecord) -> Result<(), Fault> {
        let ttl_ms = lease.ttl_ms;
        self.set_remaining(id, lease, ttl_ms)
    }

    /// Subtracts `ms` from a lease, unless it was renewed since the timer started (LEASE-2).
    pub(super) fn elapse(&mut self, id: LeaseId, renewal: u64, ms: u64) -> Result<(), Fault> {
        let is_current = |lease: &LeaseRecord| {
            lease.renewal == renewal || InjectedBug::RenewalIgnored.is_active()
        };
        let Some(lease) = self.reader().lease(id)?.filter(is_current) else { return Ok(()) };
        let remaining_ms = lease.remaining_ms.saturating_sub(ms);
        self.set_remaining(id, lease, remaining_ms)
    }

    /// Moves a row from one lease to another. Either may be absent, and both may be the same.
    pub(super) fn rebind(
        &mut self,
        key: &[u8],
        before: LeaseBinding,
        after: LeaseBinding,
    ) -> Result<(), Fault> {
        let stays = before.map(|(id, _)| id) == after.map(|(id, _)| id);
        for (binding, is_added) in [(before, false), (after, true)] {
            let Some((id, bytes)) = binding else { continue };
            if !stays {
                let value = is_added.then_some(&[][..]);
                self.set_system(RowKind::LeaseKey, &numbered(id.get(), key), value)?;
            }

            // A lease that is being revoked is deleted before its rows.
            let Some(mut lease) = self.reader().lease(id)? else { continue };
            if is_added {
                lease.rows += 1;
                lease.bytes += bytes;
            } else {
                lease.rows = lease.rows.saturating_sub(1);
                lease.bytes = lease.bytes.saturating_sub(bytes);
            }
            self.set_system(RowKind::Lease, &numbered(id.get(), b""), Some(&lease.to_bytes()))?;
        }
        Ok(())
    }

    /// Sets the time left under a new renewal id. At zero, the lease and its rows are deleted.
    pub(super) fn set_remaining(
        &mut self,
        id: LeaseId,
        lease: LeaseRecord,
        remaining_ms: u64,
    ) -> Result<(), Fault> {
        let renewal = self.sequence()?;
        let value =
            LeaseRecord { remaining_ms, renewal, renewed_ms: self.now_ms, ..lease }.to_bytes();
        let value = (remaining_ms > 0).then_some(&value[..]);
        self.set_system(RowKind::Lease, &numbered(id.get(), b""), value)?;
        if value.is_none() {
            self.delete_all(Cause::Lease, 0, |reader| {
                reader.bound_keys(id)?.take(SLICE_ROWS).map(|key| Ok(key?.to_vec())).collect()
            })?;
        }
        self.finish().map(drop)
    }

    /// Derives an id from the request id. It is positive as a signed number, for etcd's API.
    fn unused_lease_id(&self, request: RequestId) -> Result<LeaseId, Fault> {
        let mut number = xxh3_64(&request.0);
        loop {
            match LeaseId::new(number >> 1) {
                Some(id) if self.reader().lease(id)?.is_none() => return Ok(id),
                _ => number = number.wrapping_add(2),
            }
        }
    }
}

impl<'t> PartitionReader<'t> {
    pub(super) fn lease(self, id: LeaseId) -> Result<Option<LeaseRecord>, Fault> {
        let row = self.get(RowKind::Lease, &numbered(id.get(), b""))?;
        row.map(|row| self.decode(&row)).transpose()
    }

    /// The keys that are bound to a lease, in order.
    pub(super) fn lease_keys(self, id: LeaseId) -> Result<Vec<Bytes>, Fault> {
        self.bound_keys(id)?.map(|key| key.map(Bytes::copy_from_slice)).collect()
    }

    /// Whether the scope covers every key that is bound to a lease.
    fn is_within(self, id: LeaseId, scope: &Scope) -> Result<bool, Fault> {
        for key in self.bound_keys(id)? {
            if !scope.covers(&[Bytes::copy_from_slice(key?)]) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn bound_keys(
        self,
        id: LeaseId,
    ) -> Result<impl Iterator<Item = Result<&'t [u8], Fault>>, Fault> {
        let past = id.get().checked_add(1).map(|next| numbered(next, b""));
        let bound = self.range(RowKind::LeaseKey, &numbered(id.get(), b""), past.as_deref())?;
        Ok(bound.map(move |found| Ok(self.split_number(found?.0)?.1)))
    }

    /// The most memory that [`Self::lease_keys`] takes.
    pub(crate) fn lease_keys_bytes(self, id: LeaseId) -> Result<usize, Fault> {
        let Some(LeaseRecord { rows, bytes, .. }) = self.lease(id)? else { return Ok(0) };
        let keys = bytes.min(rows * api::limits::KEY_BYTES_MAX as u64);
        Ok(usize::try_from(keys + rows * size_of::<Bytes>() as u64).unwrap_or(usize::MAX))
    }

    /// Describes one lease at shard time `now_ms`.
    pub(crate) fn describe_lease(
        self,
        id: LeaseId,
        with_keys: bool,
        now_ms: u64,
    ) -> Result<Option<Lease>, Fault> {
        let Some(lease) = self.lease(id)? else { return Ok(None) };
        let keys = if with_keys { self.lease_keys(id)? } else { Vec::new() };
        Ok(Some(Lease { keys, ..describe(lease, id, now_ms) }))
    }

    /// Describes a page of the leases after `after`, and returns whether more follow.
    pub(crate) fn list_leases(
        self,
        after: Option<LeaseId>,
        now_ms: u64,
    ) -> Result<(Vec<Lease>, bool), Fault> {
        let mut all = self.leases(after)?;
        let described = |(id, lease)| describe(lease, id, now_ms);
        let page = all.by_ref().take(PAGE_LEASES).map(|found| found.map(described));
        Ok((page.collect::<Result<_, _>>()?, all.next().is_some()))
    }

    /// The leases after `after`, in the order of their ids.
    pub(super) fn leases(
        self,
        after: Option<LeaseId>,
    ) -> Result<impl Iterator<Item = Result<(LeaseId, LeaseRecord), Fault>>, Fault> {
        let start = numbered(after.map_or(0, LeaseId::get), &[0]);
        Ok(self.range(RowKind::Lease, &start, None)?.map(move |found| {
            let (key, row) = found?;
            let id = LeaseId::new(self.split_number(key)?.0);
            Ok((id.ok_or_else(|| self.corrupt("lease 0"))?, self.decode(&row)?))
        }))
    }
}

fn describe(record: LeaseRecord, id: LeaseId, now_ms: u64) -> Lease {
    let LeaseRecord { ttl_ms, owner, rows, renewal, .. } = record;
    // A lease from an etcd snapshot has no time until its first checkpoint.
    let elapsed_ms =
        if record.renewed_ms == 0 { 0 } else { now_ms.saturating_sub(record.renewed_ms) };
    let remaining_ms = record.remaining_ms.saturating_sub(elapsed_ms);
    Lease { id, ttl_ms, remaining_ms, owner, rows, keys: Vec::new(), renewal }
}
