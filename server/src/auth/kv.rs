//! The key-value calls of a [`Guard`].
//!
//! Each method authorizes the call under the current auth store (Z2), charges it to the principal's
//! quota, and passes it to the service. Front ends have no other way to reach rows or collections.

use api::auth::Permission;
use api::outcome::Value;
use api::service::{
    Ack, Call, Consistency, Found, Get, Page, Range, RequestError, Scan, Service, Write, Written,
};

use super::{Guard, range};
use crate::http::error::HttpError;

/// Whether the response to a write may include the row's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    Yes,
    /// The principal may not read the row, so the result has [`Value::Omitted`] instead.
    Withheld,
}

impl<S: Service> Guard<S> {
    /// Authorizes and makes a write. The result omits a value that the principal may not read (Z3).
    pub(crate) async fn write(
        &self,
        mut call: Call,
        write: Write,
    ) -> Result<(Written, Shown), HttpError> {
        let mut shown = Shown::Yes;
        if let Some(principal) = self.principal(Consistency::Linearizable)? {
            shown = if principal.may_write(&write)? { Shown::Yes } else { Shown::Withheld };
            call = self.sign(call, &principal);
        }
        let bytes = write.operation().size();
        let _permit = self.allowance.take(|quota| &quota.writes, bytes)?;
        self.allowance.spend(bytes);
        let mut written = self.state.service.write(call, write).await.map_err(of_write)?;
        match (written.result.value(), shown) {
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
        if let Some(principal) = self.principal(get.consistency)? {
            principal.may(Permission::Read, &get.collection, by_key.then_some(&get.key))?;
        }
        let found = self.state.service.get(call, get).await.map_err(of_read)?;
        if found.row.as_ref().is_some_and(|row| is_sent(row.version)) {
            self.spend_on_response(range::bytes(found.row.as_slice()));
        }
        Ok(found)
    }

    /// Scans the rows that the principal may read (Z3).
    pub(crate) async fn scan(&self, call: Call, scan: Scan) -> Result<Page, HttpError> {
        let (service, collection) = (&*self.state.service, &scan.collection);
        let principal = self.principal(scan.consistency)?;
        let partial = principal.filter(|it| !it.role.allows(Permission::Read, collection, b""));
        let _permit = self.allowance.take(|quota| &quota.scans, 1)?;
        let page = match (partial, &scan.range) {
            (None, _) => service.scan(call, scan).await,
            (Some(it), Range::Keys(bounds))
                if it.role.prefixes(Permission::Read, collection).count() > 0 =>
            {
                let prefixes =
                    range::cut(it.role.prefixes(Permission::Read, collection), &bounds.prefix);
                Box::pin(range::page(service, call, (&scan, bounds), &prefixes)).await
            }
            (Some(it), _) => {
                return Err(
                    it.lacks(Permission::Read, &format!("all of collection {collection:?}"))
                );
            }
        };
        page.map_err(of_read).inspect(|page| self.spend_on_response(range::bytes(&page.rows)))
    }

    /// Creates a collection, which requires `admin` on it.
    pub(crate) async fn create_collection(
        &self,
        call: Call,
        name: String,
    ) -> Result<Ack, HttpError> {
        let call = self.administer(call, &name)?;
        self.state.service.create_collection(call, name).await.map_err(of_write)
    }

    /// Drops a collection, which requires `admin` on it.
    pub(crate) async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, HttpError> {
        let call = self.administer(call, &name)?;
        self.state.service.drop_collection(call, name).await.map_err(of_write)
    }

    fn administer(&self, call: Call, collection: &str) -> Result<Call, HttpError> {
        let Some(principal) = self.principal(Consistency::Linearizable)? else { return Ok(call) };
        principal.may(Permission::Admin, collection, None)?;
        Ok(self.sign(call, &principal))
    }

    /// Lists the collections in which the principal may read or write some row.
    pub(crate) async fn list_collections(&self, call: Call) -> Result<Vec<String>, HttpError> {
        let principal = self.principal(Consistency::Linearizable)?;
        let mut names = self.state.service.list_collections(call).await.map_err(of_read)?;
        names.retain(|name| principal.as_ref().is_none_or(|it| it.role.sees(name)));
        self.allowance.spend(names.iter().map(String::len).sum());
        Ok(names)
    }

    fn spend_on_response(&self, bytes: usize) {
        if self.sends_values {
            self.allowance.spend(bytes);
        }
    }
}

fn of_read(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, false)
}

fn of_write(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, true)
}
