//! The key-value calls of a [`Guard`].
//!
//! Each method authorizes the call under the current auth store (Z2), charges it to the principal's
//! quota, and passes it to the service. Front ends have no other way to reach rows or collections.

use api::auth::Permission;
use api::outcome::Value;
use api::row::Lifetime;
use api::service::{
    Call, Consistency, Count, Counted, Found, Get, Page, Range, RequestError, Row, Scan, Write,
    WriteResult, Written,
};

use super::memory::RESULT_COPIES;
use super::{Guard, describe};
use crate::activity::Keys;
use crate::auth::principal::Principal;
use crate::auth::range;
use crate::http::error::HttpError;
use crate::http::reply::Shown;

impl Guard {
    /// Authorizes and makes a write. The result omits a value that the principal may not read (Z3).
    pub(crate) async fn write(
        &self,
        mut call: Call,
        write: Write,
    ) -> Result<(Written, Shown), HttpError> {
        let (op, keys) = describe::write(write.operation());
        let _timer = self.trace.call(op, write.collection(), keys);

        call = self.charged(call);
        let mut shown = Shown::Yes;
        if let Some(principal) = self.principal(Consistency::Linearizable)? {
            shown = if principal.may_write(&write)? { Shown::Yes } else { Shown::Withheld };
            call = if let Lifetime::Lease(id) = write.lifetime() {
                let check = |principal: &Principal| principal.may_write(&write).map(drop);
                Box::pin(self.checked_with_leases(call, write.collection(), [id].into(), check))
                    .await?
            } else {
                self.sign(call, &principal)
            };
        }

        let bytes = write.operation().size();
        let _permit = self.allowance.take(|quota| &quota.writes, bytes)?;
        self.spend_on_request(bytes);
        let mut written = self.state.service.write(call, write).await.map_err(write_error)?;
        if matches!(written.result, WriteResult::Stored { .. } | WriteResult::Deleted { .. }) {
            self.trace.add_rows(1);
        }

        match (written.result.value(), shown) {
            (Value::Bytes(value), Shown::Yes)
                if !self.account().cover(RESULT_COPIES * value.len()) =>
            {
                written.result.omit_value();
            }
            (Value::Bytes(value), Shown::Yes) => self.spend_on_response(value.len()),
            (_, Shown::Yes) => {}
            (_, Shown::Withheld) => written.result.omit_value(),
        }
        let has_row = written.result.version() > 0;
        Ok((written, if has_row { shown } else { Shown::Yes }))
    }

    /// Authorizes and makes a read of one row.
    pub(crate) async fn get(&self, call: Call, get: Get) -> Result<Found, HttpError> {
        self.get_if(call, get, |_| true).await
    }

    /// Like [`Self::get`], for a response that carries the row only if `is_sent` for its version.
    pub(crate) async fn get_if(
        &self,
        call: Call,
        get: Get,
        is_sent: impl FnOnce(u64) -> bool,
    ) -> Result<Found, HttpError> {
        self.read_row(call, get, true, is_sent).await
    }

    /// Like [`Self::get`], for a lookup by value. It requires `read` on the whole collection.
    pub(crate) async fn get_value(&self, call: Call, get: Get) -> Result<Found, HttpError> {
        self.read_row(call, get, false, |_| true).await
    }

    async fn read_row(
        &self,
        call: Call,
        get: Get,
        by_key: bool,
        is_sent: impl FnOnce(u64) -> bool,
    ) -> Result<Found, HttpError> {
        // Any other key is the hash of a value (DIAG-2).
        let keys = if by_key { Keys::one(&get.key) } else { Keys::Unknown };
        let _timer = self.trace.call("get", &get.collection, keys);

        let call = self.charged(call);
        if let Some(principal) = self.principal(get.consistency)? {
            principal.may(Permission::Read, &get.collection, by_key.then_some(&get.key))?;
        }

        let size = |found: &Found| found.row.as_ref().map_or(0, Row::memory_bytes);
        let found =
            self.metered(call, |call| self.state.service.get(call, get.clone()), size).await?;
        self.trace.add_rows(found.row.is_some().into());
        if found.row.as_ref().is_some_and(|row| is_sent(row.version)) {
            self.spend_on_response(range::bytes(found.row.as_slice()));
        }
        Ok(found)
    }

    /// Scans the rows that the principal may read (Z3).
    pub(crate) async fn scan(&self, call: Call, scan: Scan) -> Result<Page, HttpError> {
        let (op, keys) = describe::scan(&scan.range);
        let _timer = self.trace.call(op, &scan.collection, keys);

        let call = self.charged(call);
        let service = &*self.state.service;
        let collection = &scan.collection;
        let principal = self.principal(scan.consistency)?;
        let partial =
            principal.filter(|principal| !principal.role.allows(Permission::Read, collection, b""));
        let _permit = self.allowance.take(|quota| &quota.scans, 1)?;
        let size = |page: &Page| page.rows.iter().map(Row::memory_bytes).sum();
        let page = match (partial, &scan.range) {
            (None, _) => self.metered(call, |call| service.scan(call, scan.clone()), size).await,
            (Some(principal), Range::Keys(bounds))
                if principal.role.prefixes(Permission::Read, collection).count() > 0 =>
            {
                let prefixes = range::cut(
                    principal.role.prefixes(Permission::Read, collection),
                    &bounds.prefix,
                );
                let read = |call| range::page(service, call, (&scan, bounds), &prefixes);
                Box::pin(self.metered(call, read, size)).await
            }
            (Some(principal), _) => {
                return Err(
                    principal.lacks(Permission::Read, &format!("all of collection {collection:?}"))
                );
            }
        }?;

        self.trace.add_rows(page.rows.len() as u64);
        self.spend_on_response(range::bytes(&page.rows));
        Ok(page)
    }

    /// Counts the rows in a range, which requires `read` on all of it.
    pub(crate) async fn count(&self, call: Call, count: Count) -> Result<Counted, HttpError> {
        let _timer = self.trace.call("count", &count.collection, Keys::range(&count.range));
        let call = self.charged(call);
        if let Some(principal) = self.principal(count.consistency)? {
            principal.may_range(Permission::Read, &count.collection, &count.range)?;
        }
        // A count at a revision reads one shard, and waits in its node's queue as transactions do.
        let scans = usize::from(count.revision.is_none());
        let _permit = self.allowance.take(|quota| &quota.scans, scans)?;
        let counted = self.state.service.count(call, count).await.map_err(read_error)?;
        self.trace.add_rows(counted.rows);
        Ok(counted)
    }

    pub(super) fn spend_on_request(&self, bytes: usize) {
        self.allowance.spend(bytes);
        self.trace.add_bytes_in(bytes);
    }

    pub(super) fn spend_on_response(&self, bytes: usize) {
        if self.sends_values {
            self.allowance.spend(bytes);
            self.trace.add_bytes_out(bytes);
        }
    }
}

pub(super) fn read_error(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, false)
}

pub(super) fn write_error(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, true)
}
