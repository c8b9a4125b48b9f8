//! Serves etcd's v3 API, over gRPC and as JSON. A store is an ordered collection.
//!
//! This front end only translates. It owns etcd's rules for requests and responses, such as error
//! texts, sorting and watch ids, and the service decides everything about data.
//!
//! * [`method`] finds the method of a path.
//! * [`inbox`] and [`output`] read and write messages in either protocol, which [`json`] converts.
//! * [`session`] selects the store, and makes the calls to the service.
//! * [`range`], [`txn`], [`watch`], [`lease`] and [`cluster`] implement the methods. They share
//!   [`keys`] and [`selection`].
//! * [`error`] gives each error etcd's code and text.

mod cluster;
mod error;
mod inbox;
mod json;
mod keys;
mod lease;
mod method;
mod output;
mod probe;
mod range;
mod selection;
mod session;
mod txn;
mod watch;

use std::sync::Arc;

use api::wire::etcd as wire;
use axum::http::Method as HttpMethod;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use prost::Message;

use crate::auth::Need;
use crate::framing::txn::check_txn;
use crate::guard::Guard;
use crate::http::body::RequestBody;
use crate::http::context::Listener;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::relayed;
use crate::http::reply::Endless;
use crate::metrics::requests::{OK, RequestTimer};
use crate::state::ServerState;
use error::Error;
use inbox::EtcdInbox;
use method::{Method, Protocol};
use output::Output;
use session::{Session, Store};

/// The field of `RequestOp` that holds a nested transaction.
const NESTED_TXN: &[u32] = &[4];

/// Handles a request whose path is [one of etcd's](wire::is_route). `checked` is the result of the
/// checks that all routes share.
pub(crate) async fn handle(
    state: &Arc<ServerState>,
    listener: &Listener,
    checked: Result<(), HttpError>,
    (caller, head, body): (&Caller, &Parts, RequestBody),
) -> Response {
    let Some(protocol) = Protocol::of(head.uri.path()) else {
        let exchange = Exchange { state, listener, caller, head, protocol: Protocol::Json };
        let reply = async {
            checked?;
            probe::handle(&exchange).await
        };
        return match Box::pin(reply).await {
            Ok(reply) => reply.into_response(),
            Err(error) => output::error(Protocol::Json, &error.into()),
        };
    };
    let mut timer = state.etcd_requests.begin();
    let exchange = Exchange { state, listener, caller, head, protocol };
    let result = async {
        checked?;
        exchange.serve(body, &mut timer).await
    };
    let result = result.await;
    state.record(timer, result.as_ref().map(|_| OK).map_err(Error::cause));
    result.unwrap_or_else(|error| output::error(protocol, &error))
}

/// One request, and where it arrived.
struct Exchange<'a> {
    state: &'a Arc<ServerState>,
    listener: &'a Listener,
    caller: &'a Caller,
    head: &'a Parts,
    protocol: Protocol,
}

impl Exchange<'_> {
    async fn serve(&self, body: RequestBody, timer: &mut RequestTimer) -> Result<Response, Error> {
        if self.head.method != HttpMethod::POST {
            return Err(HttpError::wrong_method().into());
        }
        let method = Method::at(self.head.uri.path())?;
        timer.set_op(method.op());
        // If the proxy repeats a write, another node may have applied it already (H4).
        let is_repeat = method.writes() && self.caller.repeats(&self.head.headers);
        self.call(method, body).await.map_err(|error| error.unknown_if(is_repeat))
    }

    async fn call(&self, method: Method, body: RequestBody) -> Result<Response, Error> {
        let Self { state, protocol, .. } = *self;
        let is_endless = wire::is_endless(self.head.uri.path());
        if is_endless && matches!(body, RequestBody::Right(_)) {
            return Err(relayed::no_streams().into());
        }
        let store = Store::of(self)?;
        let need = if method.is_public() { Need::Nothing } else { Need::Any };
        let guard = Guard::admit(state, store.credentials(), store.has_own_id(), need).await?;
        let mut inbox =
            EtcdInbox::new(body, (method, protocol), guard.body_budget(), &state.options);
        let budget = guard.response_budget().clone();
        let output = match method {
            Method::Watch => Output::Stream(watch::serve(store, inbox, &self.head.headers)?),
            Method::LeaseKeepAlive => Output::Stream(lease::keep_alive(store, inbox)?),
            _ => {
                let (request, reservation) = inbox.only().await?;
                self.unary(method, &Session::new(store, guard, reservation), request).await?
            }
        };
        let response = output.respond(method, protocol, &budget).await?;
        Ok(if is_endless { Endless::mark(response) } else { response })
    }

    async fn unary(
        &self,
        method: Method,
        session: &Arc<Session>,
        request: Bytes,
    ) -> Result<Output, Error> {
        Ok(match method {
            Method::Range => range::range(session, decode(request)?).await?,
            Method::Put => txn::put(session, decode(request)?).await?.into(),
            Method::Txn => {
                check_txn(&request, NESTED_TXN)?;
                txn::txn(session, decode(request)?).await?.into()
            }
            _ => Box::pin(self.other(method, session, request)).await?,
        })
    }

    /// Serves the less busy methods, whose futures would enlarge those of the others.
    async fn other(
        &self,
        method: Method,
        session: &Arc<Session>,
        request: Bytes,
    ) -> Result<Output, Error> {
        Ok(match method {
            Method::DeleteRange => txn::delete(session, decode(request)?).await?.into(),
            Method::Compact => txn::compact(session, decode(request)?).await?.into(),
            Method::LeaseGrant => lease::grant(session, decode(request)?).await?.into(),
            Method::LeaseRevoke => lease::revoke(session, decode(request)?).await?.into(),
            Method::LeaseTimeToLive => lease::time_to_live(session, decode(request)?).await?.into(),
            Method::LeaseLeases => lease::list(session).await?.into(),
            Method::MemberList => cluster::members(self, &session.store)?.into(),
            Method::Status => cluster::status(session).await?.into(),
            Method::Alarm => cluster::alarms(session, decode(request)?).await?.into(),
            Method::Defragment => {
                let header = session.store.header(session.revision().await?);
                wire::DefragmentResponse { header }.into()
            }
            Method::Authenticate => {
                cluster::authenticate(&session.store, decode(request)?).await?.into()
            }
            Method::Range | Method::Put | Method::Txn | Method::Watch | Method::LeaseKeepAlive => {
                unreachable!("the callers serve these")
            }
        })
    }
}

fn decode<M: Message + Default>(message: Bytes) -> Result<M, Error> {
    M::decode(message).map_err(|error| Error::invalid(error.to_string()))
}
