//! An etcd client for the load generator. Like etcd's own, it sends each call to the next server.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use api::wire::etcd::{self, compare, request_op::Request, response_op, watch_request};
use bytes::Bytes;
use load::{Action, Connection, Mix, Operation, Pace, Plan, Spread, Target, Workload};
use tokio::time::timeout;

use crate::call::Responses;
use crate::grpc::checked;
use crate::pool::Pool;
use crate::three_nodes::verify;

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";

/// etcd allows 128 operations and 1.5 MiB in a request.
const TXN_ROWS_MAX: u32 = 100;
const TXN_BYTES_MAX: u32 = 1 << 20;
const FILLERS: u32 = 4;

/// Enough clients to keep a fixed rate through a short stall.
const PACED_CLIENTS: u32 = 32;

/// An event counts as lost if it has not arrived after this long.
const EVENT_DELAY_MAX: Duration = Duration::from_secs(30);

/// What each call of a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Overwrites a random key.
    Put,
    /// Overwrites a random key with a value that does not compress.
    PutNoise,
    /// Reads a random key linearizably.
    Range,
    /// Updates the client's own key as Kubernetes does: if `mod == r` then put, else get.
    Update,
    /// Overwrites the client's own key, and waits for both the response and the watch event.
    Watch,
}

/// A cluster as a target of one kind of call.
pub(super) struct Clients {
    pool: Pool,
    kind: Kind,
    next: AtomicU32,
}

/// One client.
pub(super) struct Client {
    pool: Pool,
    kind: Kind,
    turn: u32,
    own_key: Bytes,
    /// The `mod_revision` of the client's own key, if it is known.
    revision: Option<i64>,
    watch: Option<Responses>,
}

impl Clients {
    /// The first client starts at the connection `first`, which also carries its watch.
    pub(super) fn new(pool: &Pool, kind: Kind, first: u32) -> Self {
        Self { pool: pool.clone(), kind, next: first.into() }
    }
}

impl Target for Clients {
    type Connection = Client;

    async fn connect(&self) -> Result<Client, String> {
        let (turn, kind) = (self.next.fetch_add(1, Ordering::Relaxed), self.kind);
        let (own_key, mut watch) = (Bytes::from(format!("{kind:?}-{turn:08}")), None);
        if kind == Kind::Watch {
            let create = etcd::WatchCreateRequest { key: own_key.clone(), ..Default::default() };
            let request_union = Some(watch_request::RequestUnion::CreateRequest(create));
            let (path, request) =
                ("/etcdserverpb.Watch/Watch", etcd::WatchRequest { request_union });
            let opened = watch.insert(self.pool.get(turn).open(path, &request, false).await?);
            let first: etcd::WatchResponse = opened.next().await?;
            verify("created and canceled", (first.created, first.canceled), (true, false))?;
        }
        Ok(Client { pool: self.pool.clone(), kind, turn, own_key, revision: None, watch })
    }
}

impl Connection for Client {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        self.turn = self.turn.wrapping_add(1);
        let key = Bytes::from(operation.key());
        match self.kind {
            Kind::Put => self.put(key, operation.value().into()).await.map(drop),
            Kind::PutNoise => self.put(key, noise(operation)).await.map(drop),
            Kind::Range => {
                let range = etcd::RangeRequest { key, ..Default::default() };
                let found: etcd::RangeResponse = self.pool.call(self.turn, RANGE, &range).await?;
                checked(operation, found.kvs.into_iter().next().map(|row| row.value))
            }
            Kind::Update => self.update(operation.value().into()).await,
            Kind::Watch => self.put_and_watch(operation.value().into()).await,
        }
    }
}

impl Client {
    /// Returns the revision of the write.
    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<i64, String> {
        let put = etcd::PutRequest { key, value, ..Default::default() };
        let response: etcd::PutResponse = self.pool.call(self.turn, PUT, &put).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Nobody else writes the key, so the compare may fail only until the revision is known.
    async fn update(&mut self, value: Bytes) -> Result<(), String> {
        let (key, known) = (self.own_key.clone(), self.revision.take());
        let compare = etcd::Compare {
            target: compare::CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(compare::TargetUnion::ModRevision(known.unwrap_or(0))),
            ..Default::default()
        };
        let get = etcd::RangeRequest { key: key.clone(), ..Default::default() };
        let txn = etcd::TxnRequest {
            compare: vec![compare],
            success: vec![put_op(key, value)],
            failure: vec![etcd::RequestOp { request: Some(Request::RequestRange(get)) }],
        };
        let mut done: etcd::TxnResponse = self.pool.call(self.turn, TXN, &txn).await?;
        self.revision = match done.responses.pop().and_then(|it| it.response) {
            _ if done.succeeded => done.header.map(|header| header.revision),
            Some(response_op::Response::ResponseRange(found)) if known.is_none() => {
                found.kvs.first().map(|row| row.mod_revision)
            }
            _ => return Err("an update failed without a conflict".to_owned()),
        };
        Ok(())
    }

    async fn put_and_watch(&mut self, value: Bytes) -> Result<(), String> {
        let revision = self.put(self.own_key.clone(), value).await?;
        let watch = self.watch.as_mut().ok_or("the client has no watch")?;
        let arrived = timeout(EVENT_DELAY_MAX, watch.next::<etcd::WatchResponse>()).await;
        let events = arrived.map_err(|_| "an event did not arrive")??.events;
        let revisions = events.iter().flat_map(|event| &event.kv).map(|row| row.mod_revision);
        verify("the revisions of events", Vec::from_iter(revisions), vec![revision])
    }
}

/// The put with which [`fill`] writes a row.
pub(super) fn first_put(row: u32, value_bytes: u32) -> Operation {
    let value_bytes = value_bytes as usize;
    Operation { action: Action::Put, collection: 0, row, value_bytes, draft: 0 }
}

/// Writes the load generator's rows, in transactions.
pub(super) async fn fill(pool: &Pool, keys: u32, value_bytes: u32) -> Result<(), String> {
    let rows = (TXN_BYTES_MAX / value_bytes.max(1)).clamp(1, TXN_ROWS_MAX);
    let write = move |pool: Pool, batch: u32| async move {
        let puts = (batch * rows..keys).take(rows as usize).map(|row| first_put(row, value_bytes));
        let success = puts.map(|put| put_op(put.key().into(), put.value().into())).collect();
        let txn = etcd::TxnRequest { success, ..Default::default() };
        pool.call::<etcd::TxnResponse>(batch, TXN, &txn).await.map(drop)
    };
    pool.for_each(keys.div_ceil(rows), FILLERS, write).await
}

/// A load of `rate` writes per second to random keys.
pub(super) fn paced(keys: u32, value_bytes: u32, rate: u32, time: Duration) -> Plan {
    let (mix, value_bytes) = (Mix::only(Action::Put), value_bytes as usize);
    let workload = Workload { mix, keys, spread: Spread::Uniform, collections: 1, value_bytes };
    let pace = Pace::Open { rate: rate.into() };
    Plan { workload, clients: PACED_CLIENTS, pace, warmup: Duration::ZERO, time }
}

fn put_op(key: Bytes, value: Bytes) -> etcd::RequestOp {
    let put = etcd::PutRequest { key, value, ..Default::default() };
    etcd::RequestOp { request: Some(Request::RequestPut(put)) }
}

/// A pseudorandom value of the operation's length.
fn noise(operation: &Operation) -> Bytes {
    let mut hasher = DefaultHasher::new();
    let words = std::iter::repeat_with(|| {
        hasher.write_u32(operation.draft);
        hasher.finish().to_be_bytes()
    });
    words.flatten().take(operation.value_bytes).collect()
}
