//! Takes a lock with the recipe of etcd's Go client, in the same queue as native contenders.

use std::time::Duration;

use api::wire::etcd::event::EventType;
use api::wire::etcd::range_request::{SortOrder, SortTarget};
use api::wire::etcd::{self as wire, request_op, response_op};
use oracle::coordination::locks::{contender_key, guard};
use oracle::coordination::protocol::{Keys, Lifetime, Put, Response, Txn, TxnOp};
use tokio::time::timeout;

use super::Call;
use super::messages::{self, failure, revision_of};
use super::watch::live;

/// How long a contender waits before it must renew its lease: a third of the shortest TTL.
const WAIT_MAX: Duration = Duration::from_millis(666);

impl Call<'_> {
    /// Renews the lease first, as the native request does.
    pub(super) async fn lock(
        &self,
        name: &str,
        lease: &str,
        wait: bool,
    ) -> Result<Response, Response> {
        self.renew(lease).await?;
        let (token, is_first) = self.join(name, lease).await?;
        let outcome = if is_first {
            Ok(Response::Token(Some(token)))
        } else if wait {
            let turn = timeout(WAIT_MAX, self.wait_for_turn(name, lease, token)).await;
            turn.unwrap_or(Ok(None)).map(Response::Token)
        } else {
            self.unlock(name, lease).await.map(|_| Response::Locked)
        };
        // The contender has joined the queue, so no failure is without effect.
        outcome.map_err(|failure| match failure {
            Response::NotApplied(why) => Response::Unknown(why),
            other => other,
        })
    }

    /// Writes the contender's key unless it exists. Returns its token, and whether it is first.
    async fn join(&self, name: &str, lease: &str) -> Result<(u64, bool), Response> {
        let (key, lifetime) = (contender_key(name, lease), Lifetime::Lease(lease.to_owned()));
        let put = Put { key: key.clone(), value: String::new(), lifetime };
        let mut txn = messages::txn(&Txn {
            compare: vec![guard(name, lease, 0)],
            then: vec![TxnOp::Put { put, previous: false }],
            otherwise: vec![TxnOp::Range { keys: Keys::Key(key), revision: None }],
        })?;
        let first = request_op::Request::RequestRange(end_of_queue(name, SortOrder::Ascend));
        for branch in [&mut txn.success, &mut txn.failure] {
            branch.push(wire::RequestOp { request: Some(first.clone()) });
        }
        let done = self.unary(self.kv().txn(self.request(txn))).await?;
        let created = |index: usize| match done.responses.get(index)?.response.as_ref()? {
            response_op::Response::ResponseRange(range) => created(range),
            _ => None,
        };
        let own = if done.succeeded { Some(revision_of(done.header)) } else { created(0) };
        let tokens = own.zip(created(1)).map(|(own, first)| (own, own == first));
        tokens.ok_or_else(|| Response::Rejected(format!("{done:?} misses a contender")))
    }

    /// Waits until all earlier contenders are gone. Returns the token unless its key is gone too.
    async fn wait_for_turn(
        &self,
        name: &str,
        lease: &str,
        token: u64,
    ) -> Result<Option<u64>, Response> {
        let mut earlier = end_of_queue(name, SortOrder::Descend);
        earlier.max_create_revision = token.cast_signed() - 1;
        loop {
            let found = self.range(earlier.clone()).await?;
            let Some(predecessor) = found.kvs.first() else { break };
            let key = Keys::Key(String::from_utf8_lossy(&predecessor.key).into_owned());
            let (_, mut stream) = self.open(&key, Some(revision_of(found.header))).await?;
            loop {
                let response = live(stream.message().await.map_err(|status| failure(&status))?)?;
                if response.events.iter().any(|event| event.r#type() == EventType::Delete) {
                    break;
                }
            }
        }
        let own = self.range(messages::range(&Keys::Key(contender_key(name, lease)), None)).await?;
        Ok(created(&own).filter(|created| *created == token))
    }
}

/// The request for the first or the last contender.
fn end_of_queue(name: &str, order: SortOrder) -> wire::RangeRequest {
    let queue = messages::range(&Keys::Prefix(contender_key(name, "")), None);
    let (sort_order, sort_target) = (order.into(), SortTarget::Create.into());
    wire::RangeRequest { limit: 1, sort_order, sort_target, ..queue }
}

fn created(range: &wire::RangeResponse) -> Option<u64> {
    range.kvs.first().map(|kv| kv.create_revision.cast_unsigned())
}
