//! Sends a [`Query`] to one replica of a group, and serves the queries of other nodes.
//!
//! The replica that responds also does the waiting: for a read round, or for the next log entry.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tonic::{Request, Response, Status};

use api::encode::Encode;
use api::limits::TXN_CHANGED_BYTES_MAX;
use api::query::{Query, QueryError, Read, ReadOutput, Reply};
use api::service::Tenant;
use api::txn::{RangeRead, Txn, TxnOp};
use api::wire::peer;
use api::wire::peer::lookup_client::LookupClient;
use api::wire::peer::lookup_response::Result as Wire;
use api::wire::peer::lookup_server::Lookup;
use api::{Author, GroupId, NodeId, Unavailable};
use runtime::account::{self, Account};
use state::Interrupt;

use crate::group::Group;
use crate::group::access::Access;
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::reply_limit::{self, ReplyLimit};
use crate::request::scheduler::{self, ReadClass, ReadJob};

/// The largest reply. It holds the events of the largest revision, with old and new values.
const REPLY_BYTES_MAX: usize = 256 << 20;

const _: () = assert!(REPLY_BYTES_MAX as u64 >= 3 * TXN_CHANGED_BYTES_MAX);

/// A reply exists twice while it is encoded.
const REPLY_COPIES: usize = 2;

/// How long a replica waits for the next log entry before it responds anyway.
const LONG_POLL: Duration = Duration::from_millis(500);

/// The most keys that a short read looks up. An update by Kubernetes has two.
const SHORT_KEYS_MAX: usize = 4;

/// How current a replica must be before it serves a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It has every write that was acknowledged before the query was sent.
    Linearizable,
    /// It has whatever it knows to be committed.
    Stale,
    /// It has applied an entry after this index, or has waited briefly for one.
    After(u64),
}

/// What a replica made of a query.
pub type QueryResult = Result<Reply, QueryError>;

/// Roughly the memory that the result of [`send`] takes.
pub fn memory_bytes(result: &Result<QueryResult, Unavailable>) -> usize {
    result.iter().flatten().map(|reply| reply.found.memory_bytes()).sum()
}

/// Sends one attempt of a query to a group.
pub async fn send(
    node: &impl LocalNode,
    gid: GroupId,
    query: Query,
    freshness: Freshness,
    deadline: Instant,
    tenant: Tenant,
) -> Result<QueryResult, Unavailable> {
    let cluster = &*node.cluster()?;
    let job = job_of(&query, gid, deadline, tenant);
    let is_short = is_short(&query);
    // A feed has only one read at a time, which mostly waits for the next entry.
    let _admitted = if is_short || tenant == Tenant::Feed {
        None
    } else {
        Some(Box::pin(node.reads().scheduler.admit(job)).await?)
    };

    match cluster.access(gid)? {
        Access::Local(group) => serve(node, group, query, freshness, job).await,
        Access::Remote(remote) => {
            let query = query.to_bytes();
            let call = |to, timeout| forward(cluster, to, query.clone(), freshness, job, timeout);
            // Trying one voter after another would give none of them time for large results.
            let tries_voters = freshness != Freshness::Linearizable
                && (is_short || job.class != ReadClass::Results);
            Box::pin(remote.call(cluster, tries_voters, deadline, call)).await
        }
    }
}

fn job_of(query: &Query, group: GroupId, deadline: Instant, tenant: Tenant) -> ReadJob {
    let class = match query.read {
        Read::Changes { .. } | Read::RetainedChanges { .. } => ReadClass::Changes,
        Read::Txn { outcome: Some(_), .. } => ReadClass::Results,
        _ => ReadClass::Rows,
    };
    ReadJob { class, tenant, collection: query.collection, group, deadline }
}

async fn serve(
    node: &impl LocalNode,
    group: Arc<Group>,
    query: Query,
    freshness: Freshness,
    job: ReadJob,
) -> Result<QueryResult, Unavailable> {
    let gid = group.gid;
    let waited = job.deadline.saturating_duration_since(Instant::now());
    let waiting = async {
        match freshness {
            Freshness::Linearizable => return group.catch_up(waited).await,
            Freshness::Stale => group.fresh().await,
            Freshness::After(index) => {
                group.store.want(index + 1);
                let mut applied = group.applied.clone();
                let next = applied.wait_for(|applied| applied.covers(index + 1));
                drop(tokio::time::timeout(LONG_POLL, next).await);
            }
        }
        Ok(())
    };

    // A replica that closes or stalls leaves the request to another one.
    let gone = Unavailable::NoLeader { group: gid };
    waiting.await.map_err(|error| if group.is_out_of_service() { gone.clone() } else { error })?;

    let is_short = is_short(&query);
    let may_be_short = may_be_short(&query.read);
    let run = move |interrupt: Option<&Interrupt>| {
        group.state()?.map(|view| view.with_interrupt(interrupt).query(&query)).transpose()
    };
    let read = if is_short {
        run(None)
    } else {
        let run = account::bind(move |interrupt: &Interrupt| run(Some(interrupt)));
        match may_be_short.then(|| scheduler::try_inline(&run)).flatten() {
            Some(read) => read,
            None => Box::pin(node.reads().scheduler.run(job, run)).await?,
        }
    };
    read.map_err(|fault| node.fault(&fault))?.ok_or(gone)
}

/// Whether a read only looks up a few keys. It then runs on the worker thread, as a get does,
/// because the trip to the blocking pool would cost more than the read.
fn is_short(query: &Query) -> bool {
    match &query.read {
        Read::Txn { txn, .. } => is_short_txn(txn),
        Read::Lease { keys, .. } => !keys,
        Read::Stats => query.shards.iter().nth(1).is_none(),
        _ => false,
    }
}

/// Whether a read has only a few ranges, which often have few rows: the newest changes, or the
/// queue of a lock.
fn may_be_short(read: &Read) -> bool {
    match read {
        Read::Changes { .. } | Read::RetainedChanges { .. } => true,
        Read::Txn { txn, .. } => {
            txn.all_compares().count() + txn.all_ops().count() <= 2 * SHORT_KEYS_MAX
        }
        _ => false,
    }
}

fn is_short_txn(Txn { compare, then, otherwise }: &Txn) -> bool {
    let is_one_key = |op: &TxnOp| match op {
        TxnOp::Read(RangeRead { range, .. })
        | TxnOp::Select(RangeRead { range, .. })
        | TxnOp::Delete { range, .. } => range.as_key().is_some(),
        TxnOp::Write { .. } | TxnOp::Push(_) => true,
        TxnOp::Txn(_) => false,
    };
    compare.len() + then.len().max(otherwise.len()) <= SHORT_KEYS_MAX
        && compare.iter().all(|comparison| comparison.range.as_key().is_some())
        && then.iter().chain(otherwise).all(is_one_key)
}

async fn forward(
    cluster: &Cluster,
    to: NodeId,
    query: bytes::Bytes,
    freshness: Freshness,
    job: ReadJob,
    timeout: Duration,
) -> Result<QueryResult, Unavailable> {
    let group = job.group;
    let no_leader = || Unavailable::NoLeader { group };
    let request = peer::LookupRequest {
        route: Some(cluster.route(group, to)),
        // The replica gives up first, so that its full queue is not taken for a lost leader.
        timeout_ms: u32::try_from((timeout - timeout / 20).as_millis()).unwrap_or(u32::MAX),
        tenant: job.tenant.into(),
        query,
        stale: freshness != Freshness::Linearizable,
        after_index: if let Freshness::After(index) = freshness { Some(index) } else { None },
    };

    let mut client = LookupClient::new(cluster.peer(to).ok_or_else(no_leader)?.read.clone())
        .max_decoding_message_size(REPLY_BYTES_MAX);
    let response = tokio::time::timeout(timeout, client.query(reply_limit::request(request))).await;
    let response = response.ok().and_then(reply_limit::reply).unwrap_or_default();

    match response.result {
        Some(Wire::Reply(reply)) => {
            let mut reply = Reply::from_bytes(reply).map_err(|_| no_leader())?;
            if let ReadOutput::Changes { events, .. } = &mut reply.found {
                for (event, time_ms) in events.iter_mut().zip(response.times_ms) {
                    event.time_ms = time_ms;
                }
                for (event, name) in events.iter_mut().zip(response.authors) {
                    event.author = (!name.is_empty()).then(|| Author::new(&name));
                }
            }
            Ok(Ok(reply))
        }
        Some(Wire::Error(error)) => QueryError::from_bytes(error).map(Err).map_err(|_| no_leader()),
        Some(Wire::Refused(refused)) => match refused.into() {
            error @ (Unavailable::Busy { .. } | Unavailable::Expired { .. }) => Err(error),
            // The other node's trouble is not this node's, and another replica may do better.
            _ => Err(no_leader()),
        },
        None => Err(no_leader()),
    }
}

/// Serves the queries of nodes that have no replica of a group.
pub(crate) struct LookupService<N>(pub(crate) Arc<N>);

#[tonic::async_trait]
impl<N: LocalNode> Lookup for LookupService<N> {
    async fn query(
        &self,
        request: Request<peer::LookupRequest>,
    ) -> Result<Response<peer::LookupResponse>, Status> {
        let group = self.0.groups().group(&request, |message| message.route.as_ref())?;
        if !group.serves_peers() {
            return Err(Status::failed_precondition("this replica has no rows to read"));
        }

        let limit = ReplyLimit::from_request(&request);
        let peer::LookupRequest { timeout_ms, query, stale, after_index, tenant, .. } =
            request.into_inner();
        let query = Query::from_bytes(query)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let freshness = match (stale, after_index) {
            (false, _) => Freshness::Linearizable,
            (true, None) => Freshness::Stale,
            (true, Some(index)) => Freshness::After(index.min(u64::MAX - 1)),
        };

        let deadline = Instant::now() + super::timeout(timeout_ms);
        let job = job_of(&query, group.gid, deadline, tenant.into());
        let account = Account::new(&self.0.reads().responses, REPLY_COPIES);
        let mut attempts = 0;
        let attempt = |_| {
            attempts += 1;
            serve(&*self.0, Arc::clone(&group), query.clone(), freshness, job)
        };
        let served = account.read(super::timeout(timeout_ms), attempt, memory_bytes).await.ok();

        // A read that has found rows lacked memory or time, and not a leader.
        let has_found_rows = attempts > 1 || account.prepaid_bytes() > 0;
        let served = served.filter(|served| served.is_ok() || !has_found_rows);

        let events = match &served {
            Some(Ok(Ok(Reply { found: ReadOutput::Changes { events, .. }, .. }))) => &events[..],
            _ => &[],
        };
        let times_ms = events.iter().map(|event| event.time_ms).collect();
        let authors = events.iter().map(|event| event.author.as_ref().map_or("", Author::as_str));
        let authors = authors.map(str::to_owned).collect();

        let result = match served.unwrap_or(Err(Unavailable::Busy { group: group.gid })) {
            Ok(Ok(reply)) => Wire::Reply(reply.to_bytes()),
            Ok(Err(error)) => Wire::Error(error.to_bytes()),
            Err(error) => Wire::Refused((&error).into()),
        };
        limit.respond(peer::LookupResponse { result: Some(result), times_ms, authors })
    }
}

#[cfg(test)]
mod tests {
    use api::row::KeyRange;
    use api::txn::{Compare, Operand, Relation};

    use super::*;

    #[test]
    fn only_a_few_single_keys_are_read_on_the_worker_thread() {
        let (key, prefix) = (KeyRange::key("k".into()), KeyRange::prefix("k".into()));
        let read = |range: &KeyRange| {
            TxnOp::Read(RangeRead { range: range.clone(), ..RangeRead::key("k".into()) })
        };
        let short = |compared: &KeyRange, otherwise| {
            let (range, relation) = (compared.clone(), Relation::Equal);
            let compare = vec![Compare { range, relation, operand: Operand::Version(1) }];
            is_short_txn(&Txn { compare, then: Vec::new(), otherwise })
        };
        assert!(short(&key, vec![read(&key); SHORT_KEYS_MAX - 1]));
        assert!(!short(&key, vec![read(&key); SHORT_KEYS_MAX]));
        assert!(!short(&key, vec![read(&prefix)]));
        assert!(!short(&prefix, Vec::new()));
        assert!(!short(&key, vec![TxnOp::Txn(Txn::default())]));
        let stats = Query {
            collection: api::CollectionId(1),
            shards: api::ShardSet::ALL,
            read: Read::Stats,
        };
        assert!(!is_short(&stats));
    }
}
