//! Selects the store of a request, and calls the service on its behalf.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use api::limits::ETCD_WRITE_RESULT_BYTES_MAX;
use api::service::{Call, Consistency, ErrorCode, Transacted, Transaction};
use api::txn::Txn;
use api::wire::etcd::{DEFAULT_STORE, ResponseHeader};
use api::wire::headers::COLLECTION;
use runtime::budget::Reservation;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::error::Error;
use super::method::Protocol;
use super::{Exchange, leader};
use crate::activity::{Keys, Trace};
use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::call::Access;
use crate::guard::Guard;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::{header, query};
use crate::metrics::requests::NO_OP;
use crate::metrics::store::StoreMeters;
use crate::state::ServerState;

/// The store that a request or a stream is for, and who sent it.
pub(super) struct Store {
    pub(super) state: Arc<ServerState>,
    /// The name of its collection.
    pub(super) name: String,
    pub(super) requires_leader: bool,
    pub(super) meters: Option<Arc<StoreMeters>>,
    credentials: Credentials,
    call: Call,
    has_own_id: bool,
}

/// One admitted request. A stream has a new one for each of its messages.
pub(super) struct Session {
    pub(super) store: Arc<Store>,
    pub(super) guard: Guard,
    consistency: OnceLock<Consistency>,
    _request: Reservation,
}

impl Store {
    /// Reads a request's headers.
    pub(super) fn for_exchange(exchange: &Exchange) -> Result<Arc<Self>, HttpError> {
        let Exchange { state, context, head, protocol, .. } = exchange;
        let caller = &context.caller;
        let headers = &head.headers;
        let name = Self::name(exchange)?.into_owned();
        bounds::collection(&name, "Rdb-Collection")?;

        let mut call = state.call(caller, headers)?;
        if *protocol == Protocol::Grpc {
            call.timeout = header::grpc_timeout(headers, call.timeout)?;
        }

        let state = Arc::clone(state);
        let credentials = Credentials::from_etcd_headers(caller, headers);
        let has_own_id = headers.contains_key(header::IDEMPOTENCY_KEY);
        let requires_leader = leader::is_required(headers);
        let meters = state.etcd_meters.lock().get(&name).cloned();
        Ok(Arc::new(Self { state, name, requires_leader, meters, credentials, call, has_own_id }))
    }

    /// The name of a request's store. `Rdb-Collection` takes precedence over the listener.
    pub(super) fn name(exchange: &Exchange) -> Result<Cow<'_, str>, HttpError> {
        Ok(match header::single(&exchange.head.headers, &COLLECTION)? {
            Some(name) => {
                query::segment(name.to_str().unwrap_or_default(), "Rdb-Collection")?.into()
            }
            None => exchange.listener.etcd_store.as_deref().unwrap_or(DEFAULT_STORE).into(),
        })
    }

    pub(super) fn credentials(&self) -> Credentials {
        self.credentials.clone()
    }

    /// Whether the client chose the request's id.
    pub(super) fn has_own_id(&self) -> bool {
        self.has_own_id
    }

    /// Admits one message of a stream.
    pub(super) fn admit(
        self: &Arc<Self>,
        need: Need,
        trace: &Arc<Trace>,
    ) -> Result<Arc<Session>, Error> {
        trace.describe(NO_OP, &self.name, Keys::Unknown);
        let guard = Guard::new(&self.state, self.credentials(), self.has_own_id, need, trace)?;
        Ok(Session::new(Arc::clone(self), guard, Reservation::default()))
    }

    /// The header of a response at this revision.
    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        let (cluster, member_id) = self.ids();
        Some(ResponseHeader {
            cluster_id: xxh3_64_with_seed(self.name.as_bytes(), cluster),
            member_id,
            revision: revision.cast_signed(),
            // Patroni abandons a node that shows a lower term than it has seen, and a real term
            // decreases when the store moves to another group or is restored.
            raft_term: 1,
        })
    }

    /// A hash of the cluster's id, and the node's id. They are 0 until the node has joined.
    fn ids(&self) -> (u64, u64) {
        self.state.etcd_ids.get().copied().unwrap_or_else(|| {
            let status = self.state.service.status();
            if status.cluster_id.is_empty() || status.node_id == 0 {
                return (0, 0);
            }
            let ids = (xxh3_64(status.cluster_id.as_bytes()), status.node_id);
            *self.state.etcd_ids.get_or_init(|| ids)
        })
    }
}

impl Session {
    pub(super) fn new(store: Arc<Store>, mut guard: Guard, request: Reservation) -> Arc<Self> {
        guard.result_bytes_max = ETCD_WRITE_RESULT_BYTES_MAX;
        Arc::new(Self { store, guard, consistency: OnceLock::new(), _request: request })
    }

    /// Marks the request as `serializable`. The node's settings decide what that means.
    pub(super) fn set_serializable(&self) {
        self.consistency.get_or_init(|| self.store.state.options.etcd_serializable);
    }

    /// Lets any replica serve the request's reads, without a read round.
    pub(super) fn set_stale(&self) {
        self.consistency.get_or_init(|| Consistency::Stale);
    }

    /// The consistency of the request's reads.
    pub(super) fn consistency(&self) -> Consistency {
        self.consistency.get().copied().unwrap_or(Consistency::Linearizable)
    }

    /// Runs one call to the service, with the request's id and timeout. `call` also gets the name
    /// of the collection.
    pub(super) async fn run<T, F>(
        self: &Arc<Self>,
        access: Access,
        call: impl FnOnce(Arc<Self>, Call, String) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, HttpError>> + Send + 'static,
    {
        let store = &self.store;
        let call = call(Arc::clone(self), store.call.clone(), store.name.clone());
        let result = store
            .state
            .execute(self.guard.pool, store.call.timeout, access, Reservation::default(), call)
            .await;
        // A later page of a range fails after its request was counted as a success.
        Ok(result.inspect_err(|error| self.guard.trace.set_result(NO_OP, error.code.as_str()))?)
    }

    /// Like [`Self::run`], for a call that fails if the store does not exist. The store is then
    /// created, and the call is made again.
    pub(super) async fn run_creating<T, F>(
        self: &Arc<Self>,
        access: Access,
        attempt: impl Fn(Arc<Self>, Call, String) -> F + Send + 'static,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, HttpError>> + Send + 'static,
    {
        self.run(access, move |session, call, name| async move {
            match attempt(Arc::clone(&session), call.clone(), name.clone()).await {
                Err(error) if error.code == ErrorCode::NoSuchCollection => {}
                result => return result,
            }
            session.guard.create_store(Call::within(call.timeout), name.clone()).await?;
            attempt(session, call, name).await
        })
        .await
    }

    /// Runs a transaction. A store that does not exist is created, because every response must have
    /// a revision that the client can go on to use.
    pub(super) async fn txn(self: &Arc<Self>, txn: Txn) -> Result<Transacted, Error> {
        self.continue_txn(txn, None).await
    }

    /// Like [`Self::txn`], for a transaction that may be [`Transaction::continuing`] a `revision`.
    pub(super) async fn continue_txn(
        self: &Arc<Self>,
        txn: Txn,
        revision: Option<u64>,
    ) -> Result<Transacted, Error> {
        let options = &self.store.state.options;
        let access = Access::write_if(!txn.is_read_only());
        let transaction = Transaction::with_ops_max(
            self.store.name.clone(),
            txn,
            options.etcd_bytes_max(),
            options.etcd_total_ops_max(),
        )?;
        let transaction = transaction.with_consistency(self.consistency()).continuing(revision);

        self.run(access, |session, call, name| async move {
            if access.is_write() {
                return session.guard.txn(call, transaction).await;
            }
            loop {
                let done = session.guard.txn(call.clone(), transaction.clone()).await?;
                if done.revision > 0 {
                    return Ok(done);
                }
                let create = session.guard.create_store(Call::within(call.timeout), name.clone());
                Box::pin(create).await?;
            }
        })
        .await
    }

    /// Reads the current revision, which requires some permission in the store.
    pub(super) async fn revision(self: &Arc<Self>) -> Result<u64, Error> {
        Ok(self.txn(Txn::default()).await?.revision)
    }
}
