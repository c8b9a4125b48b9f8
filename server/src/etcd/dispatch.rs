//! Decodes the request of a method that takes one message, and calls that method.

use std::sync::Arc;

use bytes::Bytes;

use super::error::Error;
use super::inbox::decode;
use super::method::Method;
use super::output::Output;
use super::session::Session;
use super::{Exchange, auth, cluster, election, hash, leader, lease, range, snapshot, txn};
use crate::framing::txn::check_txn;

/// The field of `RequestOp` that holds a nested transaction.
pub(super) const NESTED_TXN: &[u32] = &[4];

/// Runs an admitted call. Rare methods are boxed, so that they do not enlarge every call's future.
pub(super) async fn call(
    exchange: Exchange,
    method: Method,
    session: Arc<Session>,
    request: Bytes,
) -> Result<Output, Error> {
    Ok(match method {
        Method::Range => range::range(&session, decode(request)?).await?,
        Method::RangeStream => Box::pin(range::range_stream(&session, decode(request)?)).await?,
        Method::Put => txn::put(&session, decode(request)?).await?.into(),
        Method::DeleteRange => txn::delete(&session, decode(request)?).await?.into(),
        Method::Txn => {
            check_txn(&request, NESTED_TXN, exchange.state.options.etcd_total_ops_max())?;
            txn::txn(&session, decode(request)?).await?.into()
        }
        Method::Compact => Box::pin(txn::compact(&session, decode(request)?)).await?.into(),

        Method::LeaseGrant => Box::pin(lease::grant(&session, decode(request)?)).await?.into(),
        Method::LeaseRevoke => Box::pin(lease::revoke(&session, decode(request)?)).await?.into(),
        Method::LeaseTimeToLive => {
            Box::pin(lease::time_to_live(&session, decode(request)?)).await?.into()
        }
        Method::LeaseLeases => Box::pin(lease::list(&session)).await?.into(),

        Method::MemberList => cluster::members(&exchange, &session.store)?.into(),
        Method::Status => Box::pin(cluster::status(&session)).await?.into(),
        Method::Alarm => Box::pin(cluster::alarms(&session, decode(request)?)).await?.into(),
        Method::Defragment => Box::pin(cluster::defragment(&session)).await?.into(),
        Method::HashKv => Box::pin(hash::hash_kv(&session, decode(request)?)).await?.into(),
        Method::Snapshot => Box::pin(snapshot::snapshot(&session)).await?,

        Method::Authenticate => {
            Box::pin(auth::authenticate(session, decode(request)?)).await?.into()
        }
        Method::AuthStatus => auth::status(&session.store)?.into(),

        Method::Lock => {
            let deadline = exchange.into_deadline();
            Box::pin(election::lock(session, decode(request)?, deadline)).await?.into()
        }
        Method::Unlock => Box::pin(election::unlock(&session, decode(request)?)).await?.into(),
        Method::Campaign => {
            let deadline = exchange.into_deadline();
            Box::pin(election::campaign(session, decode(request)?, deadline)).await?.into()
        }
        Method::Proclaim => Box::pin(election::proclaim(&session, decode(request)?)).await?.into(),
        Method::Leader => Box::pin(election::leader(&session, decode(request)?)).await?.into(),
        Method::Resign => Box::pin(election::resign(&session, decode(request)?)).await?.into(),
        Method::Observe => {
            let responses = Box::pin(election::observe(&session, decode(request)?)).await?;
            Output::stream(leader::supervise(Arc::clone(&session.store), responses))
        }

        Method::Watch | Method::LeaseKeepAlive => unreachable!("these take a stream of messages"),
    })
}
