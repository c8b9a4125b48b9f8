//! Admits a request, and holds its identity and quota while it runs.
//!
//! No front end calls the service directly for rows or collections. Each request gets a [`Guard`],
//! which authorizes the call and then makes it. Its calls are in [`kv`], [`txn`], [`collections`],
//! [`leases`], [`elections`] and [`watch`]. Each of them adds its time and its rows to the
//! request's [`Trace`].
//!
//! # Invariants
//!
//! * Z2: a call reaches the service only if the node's auth store allows it at that moment, however
//!   long ago its connection, stream or headers were accepted.
//! * Z3: no response contains a value or a key that its principal may not read.

mod collections;
mod describe;
mod elections;
mod kv;
mod leases;
mod memory;
mod supervision;
mod txn;
mod warnings;
mod watch;

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::auth::Enforcement;
use api::auth::audit::Actor;
use api::limits::TXN_RESULT_BYTES_MAX;
use api::service::{Call, Consistency, ErrorCode, RequestError, Tenant};
use axum::http::StatusCode;
use runtime::account::Account;
use runtime::budget::MemoryBudget;

use crate::activity::Trace;
use crate::auth::before_auth;
use crate::auth::credentials::Credentials;
use crate::auth::identity::Identity;
use crate::auth::pool::Pool;
use crate::auth::principal::{Need, Principal};
use crate::auth::quota::{Allowance, SharePermit};
use crate::auth::reserve::ReserveUse;
use crate::auth::revocation::Revocation;
use crate::http::context::RequestContext;
use crate::http::error::HttpError;
use crate::state::ServerState;

pub(crate) use supervision::Supervision;
pub(crate) use watch::{Guarded, StreamPermit};

/// How long a request with a token waits to learn whether auth is enabled.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// One request's access to the service. It counts against its principal's share of the requests.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) state: Arc<ServerState>,
    pub(crate) identity: Identity,
    pub(crate) pool: Pool,
    pub(crate) trace: Arc<Trace>,
    /// Whether the client chose the request id, which then must be scoped to the principal. The
    /// proxy's ids are already unique, and stay the same for every principal.
    has_own_id: bool,
    /// Whether the response carries the values that the service returns. Only then do they count
    /// towards the byte rate.
    pub(crate) sends_values: bool,
    /// Whether a read must have no side effects, because it is a HEAD or from a foreign page.
    pub(crate) is_read_only: bool,
    /// Larger results of a transaction are omitted.
    pub(crate) result_bytes_max: usize,
    allowance: Allowance,
    reserves: ReserveUse,
    account: OnceLock<Account>,
}

impl Guard {
    /// Admits a request, or rejects it. The error for an unknown token is throttled.
    pub(crate) async fn admit(
        state: &Arc<ServerState>,
        context: &RequestContext,
        credentials: Credentials,
        has_own_id: bool,
        need: Need,
        trace: &Arc<Trace>,
    ) -> Result<Self, HttpError> {
        let address = credentials.address;
        let admitted = async {
            // The token may be newer than this node's copy of the auth store.
            let is_token_used = need != Need::Nothing && credentials.expects_auth();
            if is_token_used && matches!(state.service.enforcement(), Enforcement::Off) {
                Box::pin(state.confirm_auth()).await?;
            }
            Self::new(state, credentials, has_own_id, need, trace)
        };
        let guard = match admitted.await {
            Ok(guard) => guard,
            Err(error) => return Err(Box::pin(state.throttled(address, error)).await),
        };
        if let Some(rationed) = &context.rationed {
            rationed.hold(guard.allowance.take(|quota| &quota.connections, 1)?);
        }
        Ok(guard)
    }

    /// Like [`Self::admit`], for one message of a stream. It does not throttle.
    pub(crate) fn new(
        state: &Arc<ServerState>,
        credentials: Credentials,
        has_own_id: bool,
        need: Need,
        trace: &Arc<Trace>,
    ) -> Result<Self, HttpError> {
        let pool = Pool::for_request(need, &credentials);
        let address = credentials.address;
        let has_certificate = credentials.certificate.is_some();
        let mut identity = Identity::new(credentials);
        let admitted =
            if need == Need::Nothing { Ok(None) } else { identity.admit(&*state.service) };

        // A client that is rejected causes load too.
        let known = admitted.as_ref().ok().copied().flatten();
        trace.set_client(address, known.map(|principal| principal.names.principal.as_str()));

        let mut allowance = Allowance::default();
        if let Some(principal) = admitted? {
            principal.use_to_record.into_iter().for_each(|token| state.service.record_use(token));
            principal.meets(need).inspect_err(|_| {
                if !principal.is_known() && !has_certificate {
                    state.log_missing_certificate(address);
                }
            })?;
            allowance = Allowance::begin(state.quotas.for_principal(principal, pool))?;
        } else {
            state.admit_before_auth(&identity.credentials, need)?;
        }
        Ok(Self {
            state: Arc::clone(state),
            identity,
            pool,
            trace: Arc::clone(trace),
            has_own_id,
            sends_values: true,
            is_read_only: false,
            result_bytes_max: TXN_RESULT_BYTES_MAX,
            allowance,
            reserves: state.reserves.select(pool, &state.options.memory),
            account: OnceLock::new(),
        })
    }

    /// Admits one of several operations of this request, as if it were a request of its own.
    pub(crate) fn for_part(&self) -> Result<Self, HttpError> {
        let credentials = self.identity.credentials.clone();
        Self::new(&self.state, credentials, self.has_own_id, Need::Any, &self.trace)
    }

    /// Returns the principal under the current auth store (Z2), or `None` if auth is disabled.
    pub(crate) fn principal(
        &self,
        read: Consistency,
    ) -> Result<Option<Cow<'_, Principal>>, HttpError> {
        self.identity.principal(&*self.state.service, read)
    }

    /// Scopes the call's request id to the principal, and names the principal for the audit log.
    fn sign(&self, call: Call, principal: &Principal) -> Call {
        let own = |id| if self.has_own_id { principal.own(id) } else { id };
        let request_id = call.request_id.map(own);
        Call {
            request_id,
            actor: Some(self.actor(&principal.names.principal)),
            ..self.charged(call)
        }
    }

    /// Charges the call's reads to the principal's role.
    fn charged(&self, call: Call) -> Call {
        let tenant = match self.pool {
            Pool::Operator => Tenant::Operator,
            _ => self.allowance.quota().map_or(Tenant::Unnamed, |quota| quota.tenant),
        };
        Call { tenant, ..call }
    }

    /// Returns the end of the request's credentials, for a stream that outlives this guard.
    pub(crate) fn revocation(&self) -> Revocation {
        self.state.revocations.subscribe(&self.identity.credentials)
    }

    pub(crate) fn actor(&self, principal: &str) -> Arc<Actor> {
        let address = self.identity.credentials.address.to_string();
        let node = self.state.options.node.clone();
        Arc::new(Actor { principal: principal.to_owned(), address, node })
    }

    /// Authorizes an admin call once its body has arrived, and attributes it to the principal.
    pub(crate) fn authorize(&self, call: Call, need: Need) -> Result<Call, HttpError> {
        self.check_before_auth(need)?;
        self.checked(call, |principal| principal.meets(need))
    }

    /// Checks a call that needs more than its route. Passes if auth is enabled.
    fn check_before_auth(&self, need: Need) -> Result<(), HttpError> {
        match self.principal(Consistency::Linearizable)? {
            Some(_) => Ok(()),
            None => self.state.admit_before_auth(&self.identity.credentials, need),
        }
    }

    /// Runs `check` on the current principal, and signs the call. Passes if auth is disabled.
    fn checked(
        &self,
        call: Call,
        check: impl FnOnce(&Principal) -> Result<(), HttpError>,
    ) -> Result<Call, HttpError> {
        let Some(principal) = self.principal(Consistency::Linearizable)? else {
            return Ok(self.charged(call));
        };
        check(&principal)?;
        Ok(self.sign(call, &principal))
    }

    /// Returns the memory budget for the request body.
    pub(crate) fn body_budget(&self) -> &MemoryBudget {
        if let Some(reserve) = &self.reserves.body {
            return reserve;
        }
        self.allowance.quota().map_or(&self.state.options.memory.requests, |quota| &quota.bodies)
    }

    /// Returns the memory budget for the response body.
    pub(crate) fn response_budget(&self) -> &MemoryBudget {
        if let Some(reserve) = &self.reserves.response {
            return reserve;
        }
        self.allowance
            .quota()
            .map_or(&self.state.options.memory.responses, |quota| &quota.responses)
    }

    /// Takes a permit from the principal's share of the gRPC streams.
    pub(crate) fn stream(&self) -> Result<Option<SharePermit>, HttpError> {
        self.allowance.take(|quota| &quota.streams, 1)
    }
}

impl ServerState {
    fn admit_before_auth(&self, credentials: &Credentials, need: Need) -> Result<(), HttpError> {
        before_auth::admit(self.options.before_auth, credentials, need).map_err(|rejection| {
            // A node without a cluster has a better reason to give.
            let anonymous = Identity::new(Credentials::anonymous(credentials.address));
            anonymous.current_store(&*self.service).err().unwrap_or(rejection)
        })
    }

    /// Waits until the meta group has confirmed that auth is enabled, and this node has caught up.
    /// Fails with 401 if auth is disabled, and with 503 if the meta group does not respond.
    pub(crate) async fn confirm_auth(&self) -> Result<(), HttpError> {
        match self.service.auth_store(Call::within(CONFIRM_TIMEOUT)).await {
            Ok(_) => Ok(()),
            Err(RequestError::AuthDisabled) => {
                let text = "this token is unknown, because auth is not enabled in this cluster; \
                            check that it is the right one and has its data, or send no token";
                Err(HttpError::new(StatusCode::UNAUTHORIZED, ErrorCode::UnknownToken, text))
            }
            Err(failure) => Err(HttpError::from_service(&failure, false)),
        }
    }

    /// Delays an error of [`Guard::new`], if it is for an unknown token from `address`.
    async fn throttled(&self, address: IpAddr, error: HttpError) -> HttpError {
        match error.code {
            ErrorCode::UnknownToken => self.auth_throttle.slow_down(address, error).await,
            _ => error,
        }
    }
}
