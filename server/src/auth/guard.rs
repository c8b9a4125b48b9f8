//! Admits a request, and authorizes each call that it makes to the service.

use std::sync::Arc;

use api::Unavailable;
use api::auth::audit::Actor;
use api::auth::{AuthStore, Enforcement, Permission};
use api::budget::MemoryBudget;
use api::outcome::Value;
use api::service::{
    Ack, Call, Consistency, Found, Get, Page, Range, RequestError, Scan, Service, Write, Written,
};
use axum::http::StatusCode;
use tokio::sync::OwnedSemaphorePermit;

use super::credentials::Credentials;
use super::principal::{Need, Principal, UNKNOWN_TOKEN};
use super::quota::{Quota, Share};
use super::range;
use crate::clock::now_ms;
use crate::http::error::HttpError;
use crate::state::ServerState;

/// One request's access to the service. It counts against its principal's share of the requests.
#[derive(Debug)]
pub(crate) struct Guard<S> {
    pub(crate) state: Arc<ServerState<S>>,
    pub(crate) credentials: Credentials,
    /// Whether the client chose the request id, which then must be scoped to the principal. The
    /// proxy's ids are already unique, and stay the same for every principal.
    has_own_id: bool,
    /// Whether the response carries the values that the service returns. Only then do they count
    /// towards the byte rate.
    pub(crate) sends_values: bool,
    /// `None` while auth is disabled.
    quota: Option<(Arc<Quota>, OwnedSemaphorePermit)>,
}

/// Whether the response to a write may include the row's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    Yes,
    /// The principal may not read the row, so the result has [`Value::Omitted`] instead.
    Withheld,
}

impl<S: Service> Guard<S> {
    /// Admits a request, or rejects it. The error for an unknown token is throttled.
    pub(crate) async fn admit(
        state: &Arc<ServerState<S>>,
        credentials: Credentials,
        has_own_id: bool,
        need: Need,
    ) -> Result<Self, HttpError> {
        let address = credentials.address;
        match Self::new(state, credentials, has_own_id, need) {
            Err(error) if error.code == UNKNOWN_TOKEN => {
                Err(Box::pin(state.auth_throttle.slow_down(address, error)).await)
            }
            admitted => admitted,
        }
    }

    /// Like [`Self::admit`], but without throttling.
    pub(crate) fn new(
        state: &Arc<ServerState<S>>,
        credentials: Credentials,
        has_own_id: bool,
        need: Need,
    ) -> Result<Self, HttpError> {
        let mut guard = Self {
            state: Arc::clone(state),
            credentials,
            has_own_id,
            sends_values: true,
            quota: None,
        };
        let principal = match state.service.enforcement() {
            Enforcement::Unknown => None,
            _ if need == Need::Nothing => None,
            enforcement => guard.identify(enforcement, Consistency::Linearizable)?,
        };
        let Some(principal) = principal else { return Ok(guard) };
        principal.use_to_record.into_iter().for_each(|token| state.service.note_use(token));
        principal.meets(need)?;
        let quota = state.quotas.of(state, principal);
        let permit = quota.requests.take(1)?;
        quota.begin()?;
        guard.quota = Some((quota, permit));
        Ok(guard)
    }

    /// Returns the principal under the current auth store (Z2), or `None` if auth is disabled.
    pub(super) fn principal(&self, read: Consistency) -> Result<Option<Principal>, HttpError> {
        self.identify(self.state.service.enforcement(), read)
    }

    fn identify(&self, by: Enforcement, read: Consistency) -> Result<Option<Principal>, HttpError> {
        let shown = &self.credentials;
        let not_ready = |reason| Err(of_read(Unavailable::NotReady { reason }.into()));
        match by {
            Enforcement::Off => Ok(None),
            // Other calls need a quorum of their group, so a partitioned node cannot serve them.
            Enforcement::On { may_be_old: true, .. } if read == Consistency::Stale => {
                let text = "this node's roles and tokens may be outdated, so it serves no stale \
                            reads; use another node, or a linearizable read";
                let error = HttpError::new(StatusCode::SERVICE_UNAVAILABLE, "rights_old", text);
                Err(HttpError { retryable: true, ..error })
            }
            Enforcement::On { auth, .. } => Principal::of(shown, &auth, now_ms()).map(Some),
            Enforcement::Pending if shown.operator().is_some() => {
                Principal::of(shown, &AuthStore::default(), now_ms()).map(Some)
            }
            Enforcement::Pending => not_ready("it is catching up on roles and tokens".to_owned()),
            Enforcement::Unknown => {
                not_ready(self.state.service.status().reason.unwrap_or_default())
            }
        }
    }

    /// Scopes the call's request id to the principal, and names the principal for the audit log.
    fn sign(&self, call: Call, principal: &Principal) -> Call {
        let own = |id| if self.has_own_id { principal.own(id) } else { id };
        let request_id = call.request_id.map(own);
        Call { request_id, actor: Some(self.actor(&principal.name)), ..call }
    }

    pub(super) fn actor(&self, principal: &str) -> Arc<Actor> {
        let (address, node) =
            (self.credentials.address.to_string(), self.state.options.node.clone());
        Arc::new(Actor { principal: principal.to_owned(), address, node })
    }

    /// Authorizes an admin call once its body has arrived, and attributes it to the principal.
    pub(crate) fn authorize(&self, call: Call, need: Need) -> Result<Call, HttpError> {
        let Some(principal) = self.principal(Consistency::Linearizable)? else { return Ok(call) };
        principal.meets(need)?;
        Ok(self.sign(call, &principal))
    }

    /// Returns the memory budget for the request body.
    pub(crate) fn body_budget(&self) -> &MemoryBudget {
        self.quota.as_ref().map_or(&self.state.body_bytes, |(quota, _)| &quota.bodies)
    }

    /// Returns the memory budget for the response body.
    pub(crate) fn response_budget(&self) -> &MemoryBudget {
        self.quota.as_ref().map_or(&self.state.response_bytes, |(quota, _)| &quota.responses)
    }

    /// Takes a permit from the principal's share of the gRPC streams.
    pub(crate) fn stream(&self) -> Result<Option<OwnedSemaphorePermit>, HttpError> {
        self.take(|quota| &quota.streams, 1)
    }

    fn take(
        &self,
        share: fn(&Quota) -> &Share,
        units: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, HttpError> {
        self.quota.as_ref().map(|(quota, _)| share(quota).take(units)).transpose()
    }

    fn spend(&self, bytes: usize) {
        self.quota.iter().for_each(|(quota, _)| quota.spend(bytes));
    }

    fn spend_on_response(&self, bytes: usize) {
        if self.sends_values {
            self.spend(bytes);
        }
    }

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
        let _permit = self.take(|quota| &quota.writes, bytes)?;
        self.spend(bytes);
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
        let _permit = self.take(|quota| &quota.scans, 1)?;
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
        self.spend(names.iter().map(String::len).sum());
        Ok(names)
    }
}

fn of_read(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, false)
}

fn of_write(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, true)
}
