//! The lease and lock calls of a [`Guard`]. They also validate TTLs, lock names and lock values.
//!
//! Ending a lease deletes its rows, whoever wrote them. A lease can therefore be used only by the
//! role that granted it, or by one with `write` on the whole collection. Revoking it also requires
//! `write` on each of its rows. An imported lease has no owner, so its rows decide alone.

use std::collections::BTreeSet;

use api::action::Scope;
use api::auth::Permission::{Read, Write};
use api::query::{Lease, LockFilter, LockPage};
use api::row::{KeyRange, LeaseId};
use api::service::{
    Ack, Call, Consistency, Grant, Granted, Holder, LockLease, LockName, LockRequest, LockState,
    RequestError, Revised,
};
use bytes::Bytes;
use tokio::time::Instant;

use super::Guard;
use super::kv::{read_error, write_error};
use crate::activity::Keys;
use crate::auth::principal::Principal;
use crate::auth::range;
use crate::http::bounds;
use crate::http::error::HttpError;

/// The most rows that are read to authorize one use of a lease without an owner.
const UNOWNED_ROWS_MAX: u64 = 100;

impl Guard {
    /// Grants a lease to the principal's role, which needs `write` on some key of the collection.
    pub(crate) async fn grant_lease(
        &self,
        call: Call,
        collection: String,
        grant: Grant,
    ) -> Result<Granted, HttpError> {
        let _timer = self.trace.call("lease", &collection, Keys::Unknown);
        let grant = self.owned(grant)?;
        let call = self.checked(call, |principal| principal.may_write_some(&collection))?;
        self.state.service.grant_lease(call, collection, grant).await.map_err(write_error)
    }

    /// Renews a lease that the principal may use.
    pub(crate) async fn renew_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Granted, HttpError> {
        let _timer = self.trace.call("lease", &collection, Keys::Unknown);
        let check = |principal: &Principal| principal.may_write_some(&collection);
        let call = self.checked_with_leases(call, &collection, [id].into(), check).await?;
        self.state.service.renew_lease(call, collection, id).await.map_err(write_error)
    }

    /// Revokes a lease that the principal may use, unless it may not write one of the lease's rows.
    pub(crate) async fn revoke_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Revised, HttpError> {
        let _timer = self.trace.call("lease", &collection, Keys::Unknown);
        let check = |principal: &Principal| principal.may_write_some(&collection);
        let call = self.checked_with_leases(call, &collection, [id].into(), check).await?;

        let service = &self.state.service;
        let principal = match self.principal(Consistency::Linearizable)? {
            Some(principal) if !principal.role.allows(Write, &collection, b"") => principal,
            _ => return service.revoke_lease(call, collection, id).await.map_err(write_error),
        };

        let scope =
            Scope { prefixes: range::cut(principal.role.prefixes(Write, &collection), b"") };
        match service.revoke_lease_within(call, collection, id, scope).await {
            Err(RequestError::LeaseOutOfScope) => {
                Err(principal.lacks(Write, "a row that revoking this lease would delete"))
            }
            revoked => revoked.map_err(write_error),
        }
    }

    /// Reads a lease, if the principal may use it or read one of its rows. It gets only those keys
    /// that it may read (Z3).
    pub(crate) async fn lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        keys: bool,
    ) -> Result<Lease, HttpError> {
        let _timer = self.trace.call("lease", &collection, Keys::Unknown);
        let call = self.charged(call);
        let principal = self.principal(Consistency::Linearizable)?;
        if let Some(principal) = principal.as_ref().filter(|own| !own.role.sees(&collection)) {
            return Err(principal.lacks(Read, &format!("collection {collection:?}")));
        }

        let limited = principal.filter(|principal| !principal.role.allows(Read, &collection, b""));
        let read = |keys| {
            let collection = &collection;
            let attempt = move |call| self.state.service.lease(call, collection.clone(), id, keys);
            Box::pin(self.metered(call.clone(), attempt, Lease::memory_bytes))
        };
        let mut lease = read(keys).await?;

        if let Some(principal) = limited {
            // Only the keys can show that the principal may ask about another role's lease.
            if !keys && principal.may_use(&collection, &lease).is_err() {
                let _permit = self.allowance.take(|quota| &quota.scans, 1)?;
                lease = read(true).await?;
            }
            let usable = principal.may_use(&collection, &lease);
            lease.keys.retain(|key| principal.role.allows(Read, &collection, key));
            if lease.keys.is_empty() {
                usable?;
            }
        }
        if !keys {
            lease.keys.clear();
        }
        self.trace.add_rows(lease.keys.len() as u64);
        self.spend_on_response(lease.keys.iter().map(Bytes::len).sum());
        Ok(lease)
    }

    /// Lists the leases of the principal's role, or all if it may write the whole collection.
    pub(crate) async fn list_leases(
        &self,
        call: Call,
        collection: String,
    ) -> Result<Vec<Lease>, HttpError> {
        let _timer = self.trace.call("lease", &collection, Keys::Unknown);
        let call = self.charged(call);
        let principal = self.principal(Consistency::Linearizable)?;
        principal.iter().try_for_each(|principal| principal.may_write_some(&collection))?;
        let _permit = self.allowance.take(|quota| &quota.scans, 1)?;
        let read = |call| self.state.service.list_leases(call, collection.clone());
        let size = |leases: &Vec<Lease>| leases.iter().map(Lease::memory_bytes).sum();
        let mut leases = self.metered(call, read, size).await?;
        if let Some(principal) =
            principal.filter(|principal| !principal.role.allows(Write, &collection, b""))
        {
            leases.retain(|lease| lease.owner == principal.role_name());
        }
        self.trace.add_rows(leases.len() as u64);
        self.spend_on_response(leases.len() * size_of::<LeaseId>());
        Ok(leases)
    }

    /// Joins a lock's queue, which requires `read` and `write` on the lock's prefix.
    pub(crate) async fn lock(
        &self,
        call: Call,
        mut request: LockRequest,
    ) -> Result<LockState, HttpError> {
        self.trace.describe("lock", &request.lock.collection, Keys::one(&request.lock.name));
        // A long wait for the holder is not a slow request.
        let _timer = (!request.wait).then(|| self.trace.timer());

        bounds::lock_name(&request.lock.name)?;
        bounds::value(request.value.len(), self.state.options.value_bytes_max, "the value")?;
        let mut existing = BTreeSet::new();
        match &mut request.lease {
            LockLease::New(grant) => *grant = self.owned(grant.clone())?,
            LockLease::Existing(id) => existing.extend([*id]),
        }
        let call = self.contend(call, &request.lock, existing).await?;
        // It takes no share of the queued writes, because it may wait in the lock's queue for long.
        self.spend_on_request(request.lock.name.len() + request.value.len());
        self.state.service.lock(call, request).await.map_err(write_error)
    }

    /// Releases a lock, which requires the same permissions as taking it.
    pub(crate) async fn unlock(
        &self,
        call: Call,
        lock: LockName,
        lease: LeaseId,
    ) -> Result<Ack, HttpError> {
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        bounds::lock_name(&lock.name)?;
        let call = self.contend(call, &lock, [lease].into()).await?;
        self.state.service.unlock(call, lock, lease).await.map_err(write_error)
    }

    /// Reads a lock's holder, which requires `read` on the lock's prefix.
    pub(crate) async fn lock_holder(
        &self,
        call: Call,
        lock: LockName,
    ) -> Result<Option<Holder>, HttpError> {
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        bounds::lock_name(&lock.name)?;
        let queue = KeyRange::prefix(lock.prefix());
        let call =
            self.checked(call, |principal| principal.may_range(Read, &lock.collection, &queue))?;
        let read = |call| self.state.service.lock_holder(call, lock.clone());
        let size = |holder: &Option<Holder>| {
            holder.as_ref().map_or(0, |holder| holder.key.len() + holder.value.len())
        };
        let holder = self.metered(call, read, size).await?;
        self.spend_on_response(size(&holder));
        Ok(holder)
    }

    /// Lists the locks with these names whose holder the principal may read (Z3).
    pub(crate) async fn list_locks(
        &self,
        call: Call,
        collection: String,
        names: KeyRange,
        limit: usize,
    ) -> Result<LockPage, HttpError> {
        let _timer = self.trace.call("lock", &collection, Keys::range(&names));

        let call = self.charged(call);
        let mut readable = vec![Bytes::new()];
        if let Some(principal) = self.principal(Consistency::Linearizable)? {
            readable = range::cut(principal.role.prefixes(Read, &collection), b"");
            if readable.is_empty() {
                return Err(principal.lacks(Read, &format!("collection {collection:?}")));
            }
        }

        let _permit = self.allowance.take(|quota| &quota.scans, 1)?;
        let filter = LockFilter { names, readable, limit: limit.try_into().unwrap_or(u32::MAX) };
        let read = |call| self.state.service.list_locks(call, collection.clone(), filter.clone());
        let page = self.metered(call, read, LockPage::memory_bytes).await?;

        let keys = page.locks.iter().map(|lock| lock.holder.key.len() + range::bytes(&lock.queue));
        self.trace.add_rows(page.locks.len() as u64);
        self.spend_on_response(keys.sum());
        Ok(page)
    }

    /// Like [`Self::checked`], for a call that also uses these leases.
    ///
    /// A lease that does not exist passes. The service then reports that, replays an earlier
    /// result, or takes a branch that does not need the lease.
    pub(super) async fn checked_with_leases(
        &self,
        call: Call,
        collection: &str,
        leases: BTreeSet<LeaseId>,
        check: impl Fn(&Principal) -> Result<(), HttpError>,
    ) -> Result<Call, HttpError> {
        let Some(principal) = self.principal(Consistency::Linearizable)? else {
            return Ok(self.charged(call));
        };
        if leases.is_empty() || principal.role.allows(Write, collection, b"") {
            return check(&principal).map(|()| self.sign(call, &principal));
        }
        check(&principal)?;

        let deadline = Instant::now() + call.timeout;
        let mut found = Vec::new();
        let left = || deadline.saturating_duration_since(Instant::now());
        for id in leases {
            let read = |keys| {
                Box::pin(self.state.service.lease(
                    Call::within(left()),
                    collection.into(),
                    id,
                    keys,
                ))
            };
            let lease = match read(false).await {
                Ok(lease) if lease.owner.is_empty() && lease.rows <= UNOWNED_ROWS_MAX => {
                    read(true).await
                }
                lease => lease,
            };
            match lease {
                Ok(lease) => found.push(lease),
                Err(RequestError::NoSuchLease { .. } | RequestError::NoSuchCollection { .. }) => {}
                Err(failure) => return Err(read_error(failure)),
            }
        }

        // The auth store may have changed during the reads (Z2).
        self.checked(Call { timeout: left(), ..call }, |principal| {
            check(principal)?;
            found.iter().try_for_each(|lease| principal.may_use(collection, lease))
        })
    }

    /// Authorizes a change of a lock's queue.
    pub(super) async fn contend(
        &self,
        call: Call,
        lock: &LockName,
        leases: BTreeSet<LeaseId>,
    ) -> Result<Call, HttpError> {
        let queue = KeyRange::prefix(lock.prefix());
        let check = |principal: &Principal| {
            principal.may_range(Write, &lock.collection, &queue)?;
            principal.may_range(Read, &lock.collection, &queue)
        };
        self.checked_with_leases(call, &lock.collection, leases, check).await
    }

    /// Validates a grant, and makes the principal's role its owner.
    fn owned(&self, grant: Grant) -> Result<Grant, HttpError> {
        bounds::lease_ttl(grant.ttl_ms)?;
        let principal = self.principal(Consistency::Linearizable)?;
        Ok(Grant {
            owner: principal.map(|principal| principal.role_name().into()).unwrap_or_default(),
            ..grant
        })
    }
}
