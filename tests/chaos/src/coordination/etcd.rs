//! Sends the oracle's requests through etcd's gRPC API, and counts what succeeds.
//!
//! In all methods of a [`Call`], an error is the response that the oracle records.

mod lock;
mod messages;
mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::{self as wire, request_op, response_op};
use futures::{StreamExt, stream};
use oracle::Tally;
use oracle::coordination::locks::contender_key;
use oracle::coordination::protocol::{Keys, Lifetime, Request, Response, Txn};
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use self::messages::{failure, lease_number, lease_text, revision_of};
use super::GRACE;
use super::wire::PAGE_ROWS;
use crate::context::Context;
use crate::grpc;
use crate::plan::HOSTS;

/// The interval and the timeout of the pings that detect a connection to a vanished node.
const PING: Duration = Duration::from_secs(5);

/// The clients of all endpoints.
#[derive(Debug)]
pub(super) struct Etcd {
    context: Arc<Context>,
    channels: Vec<Channel>,
    token: Option<String>,
    // The values that native clients have put with a TTL, which etcd's API does not show. All
    // clients of the workload share this and the tally.
    with_ttl: Mutex<BTreeSet<String>>,
    succeeded: Mutex<Tally>,
}

/// One of the oracle's requests, which may take several calls to one endpoint.
struct Call<'e> {
    etcd: &'e Etcd,
    channel: &'e Channel,
    collection: &'e str,
    id: Option<&'e str>,
}

impl Etcd {
    pub(super) fn new(context: Arc<Context>, token: Option<String>) -> Self {
        let connect = |(_, base): &(String, String)| {
            let endpoint = grpc::endpoint(base, &context.ca);
            endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING).connect_lazy()
        };
        let channels = context.endpoints.iter().map(connect).collect();
        Self { context, channels, token, with_ttl: Mutex::default(), succeeded: Mutex::default() }
    }

    /// Remembers the values that a native request may put with a TTL. Every value is unique.
    pub(super) fn note_ttls(&self, request: &Request) {
        let puts = request.puts().into_iter();
        let with_ttl = puts.filter(|put| matches!(put.lifetime, Lifetime::TtlMs(_)));
        self.with_ttl.lock().extend(with_ttl.map(|put| put.value.clone()));
    }

    /// Sends a request once, to the endpoint with this index.
    pub(super) async fn send(
        &self,
        endpoint: usize,
        collection: &str,
        request: &Request,
        id: Option<&str>,
    ) -> Response {
        let channel = self.channels.get(endpoint).expect("every endpoint has a channel");
        let call = Call { etcd: self, channel, collection, id };
        let response = call.perform(request).await.unwrap_or_else(|failure| failure);
        if response.is_ok() {
            self.count(if endpoint == HOSTS { "proxied" } else { "direct" }, 1);
            self.count(kind(request, &response), 1);
        }
        response
    }

    /// Returns the counts, and reports a violation for each that must not be zero.
    pub(super) fn finish(self) -> Tally {
        let succeeded = self.succeeded.into_inner();
        let proxied = (self.channels.len() > HOSTS).then_some("proxied");
        for what in ["txns", "locks", "events", "direct"].into_iter().chain(proxied) {
            if succeeded.get(what) == 0 {
                self.context.violated(format!("etcd's API was not covered: {what}=0"));
            }
        }
        succeeded
    }

    fn count(&self, what: &str, count: u64) {
        self.succeeded.lock().add(what, count);
    }
}

fn kind(request: &Request, response: &Response) -> &'static str {
    match (request, response) {
        (Request::List { revision: None }, _) => "lists",
        (Request::List { .. }, _) => "past-lists",
        (Request::Grant { .. } | Request::Renew { .. } | Request::Revoke { .. }, _) => "leases",
        (Request::Lock { .. }, Response::Token(None)) => "lock-waits",
        (Request::Lock { .. }, _) => "locks",
        (Request::Watch { .. }, _) => "watches",
        _ => "txns",
    }
}

impl Call<'_> {
    async fn perform(&self, request: &Request) -> Result<Response, Response> {
        match request {
            Request::Put(put) => {
                let put = self.request(messages::put(put, false)?);
                Ok(Response::Version(revision_of(self.unary(self.kv().put(put)).await?.header)))
            }
            Request::Txn(txn) => self.txn(txn).await,
            Request::List { revision } => self.list(*revision).await,
            Request::Grant { ttl_ms } => self.grant(*ttl_ms).await,
            Request::Renew { lease } => self.renew(lease).await,
            Request::Revoke { lease } => {
                let revoke = self.request(wire::LeaseRevokeRequest { id: lease_number(lease)? });
                self.unary(self.leases().lease_revoke(revoke)).await.map(|_| Response::Done)
            }
            Request::Lock { name, lease, wait } => self.lock(name, lease, *wait).await,
            Request::Unlock { name, lease } => self.unlock(name, lease).await,
            Request::Watch { prefix, cursor, for_ms } => {
                self.watch(prefix, cursor.as_deref(), Duration::from_millis(*for_ms)).await
            }
            Request::Create { .. }
            | Request::Get { .. }
            | Request::Delete { .. }
            | Request::Leases => Err(messages::inexpressible(request)),
        }
    }

    /// Sends a single operation with its own method, and anything else with `Txn`.
    async fn txn(&self, txn: &Txn) -> Result<Response, Response> {
        use request_op::Request::{RequestDeleteRange, RequestPut, RequestRange};
        use response_op::Response::{ResponseDeleteRange, ResponsePut, ResponseRange};
        let (request, mut kv) = (messages::txn(txn)?, self.kv());
        let single = match request.success.as_slice() {
            [op] if request.compare.is_empty() => op.request.clone(),
            _ => None,
        };
        let alone = |header, response| {
            let responses = vec![wire::ResponseOp { response: Some(response) }];
            wire::TxnResponse { header, succeeded: true, responses }
        };
        let done = match single {
            Some(RequestRange(range)) => {
                let done = self.range(range).await?;
                alone(done.header, ResponseRange(done))
            }
            Some(RequestPut(put)) => {
                let done = self.unary(kv.put(self.request(put))).await?;
                alone(done.header, ResponsePut(done))
            }
            Some(RequestDeleteRange(delete)) => {
                let done = self.unary(kv.delete_range(self.request(delete))).await?;
                alone(done.header, ResponseDeleteRange(done))
            }
            _ => self.unary(kv.txn(self.request(request))).await?,
        };
        let results = Some(messages::results(&done, &self.etcd.with_ttl.lock())?);
        Ok(Response::Txn { succeeded: done.succeeded, revision: revision_of(done.header), results })
    }

    /// Reads all rows as Kubernetes does, and checks the `count` of each page.
    async fn list(&self, mut revision: Option<u64>) -> Result<Response, Response> {
        let mut request = messages::range(&Keys::Prefix(String::new()), revision);
        request.limit = PAGE_ROWS.into();
        let (mut rows, mut totals) = (Vec::new(), BTreeSet::new());
        loop {
            let page = self.range(request.clone()).await?;
            request.revision = revision.get_or_insert(revision_of(page.header)).cast_signed();
            totals.insert(rows.len() as u64 + page.count.cast_unsigned());
            rows.extend(messages::rows(&page.kvs, &self.etcd.with_ttl.lock()));
            match page.kvs.last().filter(|_| page.more) {
                Some(last) => request.key = [&*last.key, &[0]].concat().into(),
                None if totals == [rows.len() as u64].into() => {
                    return Ok(Response::Rows { rows, revision });
                }
                None => return Err(Response::Rejected(format!("counted {totals:?} of {rows:?}"))),
            }
        }
    }

    async fn range(&self, request: wire::RangeRequest) -> Result<wire::RangeResponse, Response> {
        self.unary(self.kv().range(self.request(request))).await
    }

    async fn grant(&self, ttl_ms: u64) -> Result<Response, Response> {
        let ttl = ttl_ms.div_ceil(1_000).cast_signed();
        let grant = self.request(wire::LeaseGrantRequest { ttl, id: 0 });
        let granted = self.unary(self.leases().lease_grant(grant)).await?;
        let lease = lease_text(granted.id).filter(|_| granted.ttl == ttl);
        lease.map(Response::Lease).ok_or_else(|| Response::Rejected(format!("{granted:?}")))
    }

    /// Renews a lease on a new stream, whose sending side stays open.
    async fn renew(&self, lease: &str) -> Result<Response, Response> {
        let renewal = wire::LeaseKeepAliveRequest { id: lease_number(lease)? };
        let renewals = self.request(stream::iter([renewal]).chain(stream::pending()));
        let mut stream = self.unary(self.leases().lease_keep_alive(renewals)).await?;
        match self.in_time(stream.message()).await? {
            Some(renewed) if renewed.ttl > 0 => Ok(Response::Done),
            Some(_) => Err(Response::NoSuchLease),
            None => Err(Response::Unknown("the stream ended".to_owned())),
        }
    }

    async fn unlock(&self, name: &str, lease: &str) -> Result<Response, Response> {
        let delete = self.request(messages::delete(&Keys::Key(contender_key(name, lease))));
        self.unary(self.kv().delete_range(delete)).await.map(|_| Response::Done)
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    fn request<M>(&self, message: M) -> tonic::Request<M> {
        let mut request = grpc::named(message, self.id);
        let timeout_ms = self.etcd.context.load.timeout.as_millis().to_string();
        let token = self.etcd.token.as_deref().map(|token| ("token", token));
        let always = [("rdb-collection", self.collection), ("rdb-timeout-ms", &timeout_ms)];
        for (name, value) in always.into_iter().chain(token) {
            request.metadata_mut().insert(name, value.parse().expect("the values are ASCII"));
        }
        request
    }

    async fn unary<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Response> {
        self.in_time(Box::pin(call)).await.map(tonic::Response::into_inner)
    }

    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Response> {
        match timeout(self.etcd.context.load.timeout + GRACE, call).await {
            Ok(result) => result.map_err(|status| failure(&status)),
            Err(_) => Err(Response::Unknown("no response".to_owned())),
        }
    }
}
