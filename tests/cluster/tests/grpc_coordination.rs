//! Tests collections, TTLs, transactions, watches, leases and locks over gRPC, through the proxy.

use std::fmt::Debug;
use std::time::Duration;

use api::wire::kv::collections_client::CollectionsClient;
use api::wire::kv::kv_client::KvClient;
use api::wire::kv::lease_client::LeaseClient;
use api::wire::kv::lock_client::LockClient;
use api::wire::kv::txn_op::Op;
use api::wire::kv::watch_client::WatchClient;
use api::wire::kv::{self, compare, event, history, keys, txn_op, txn_result};
use bytes::Bytes;
use tests::Cluster;
use tests::deadline::until;
use tests::proxy::Proxy;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

/// A TTL that outlasts the test.
const LONG_MS: u64 = 600_000;

#[tokio::test(flavor = "multi_thread")]
async fn the_grpc_services_work_end_to_end() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let channel = proxy.channel().await;
    let all = async {
        create(&channel).await;
        let revision = transactions(&channel).await;
        guarded_push(&channel).await;
        future_cursor(&channel).await;
        ttls(&channel).await;
        leases(&channel).await;
        locks(&channel).await;
        compact_and_drop(&channel, revision).await;
    };
    tokio::time::timeout(Duration::from_secs(120), Box::pin(all)).await.expect("no call hangs");
}

fn c() -> String {
    "c".to_owned()
}

fn key(key: &'static str) -> kv::Keys {
    kv::Keys { kind: Some(keys::Kind::Key(key.into())) }
}

fn put(key: &'static str) -> kv::PutRequest {
    kv::PutRequest { collection: c(), key: key.into(), value: "1".into(), ..Default::default() }
}

fn get(key: &'static str, revision: Option<u64>) -> kv::GetRequest {
    kv::GetRequest { collection: c(), key: key.into(), revision, stale: false }
}

/// Asserts that a call failed with these codes, and returns its status.
#[track_caller]
fn failed(result: Result<impl Debug, Status>, code: Code, name: &str) -> Status {
    let status = result.unwrap_err();
    let found = status.metadata().get("rdb-code").map(|it| it.to_str().unwrap());
    assert_eq!((status.code(), found), (code, Some(name)), "{status:?}");
    status
}

/// Watches one key from now on.
async fn watch(channel: &Channel, name: &'static str) -> Streaming<kv::WatchResponse> {
    let request = kv::WatchRequest { collection: c(), keys: Some(key(name)), ..Default::default() };
    let mut watch = WatchClient::new(channel.clone()).watch(request).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().events, []);
    watch
}

async fn future_cursor(channel: &Channel) {
    let cursor = u64::MAX.to_string();
    let request = kv::WatchRequest { collection: c(), cursor, ..Default::default() };
    let mut client = WatchClient::new(channel.clone());
    let first = async { client.watch(request).await?.into_inner().message().await };
    failed(first.await, Code::InvalidArgument, "future_revision");
}

/// Reads up to the next delete, and returns its cause.
async fn deleted(watch: &mut Streaming<kv::WatchResponse>) -> event::Cause {
    loop {
        let events = watch.message().await.unwrap().unwrap().events;
        if let Some(event) = events.iter().find(|it| it.r#type() == event::Type::Delete) {
            assert_eq!(event.previous, None);
            return event.cause();
        }
    }
}

async fn create(channel: &Channel) {
    let mut collections = CollectionsClient::new(channel.clone());
    let request = |layout: kv::Layout| kv::CreateCollectionRequest {
        collection: c(),
        layout: layout.into(),
        history: None,
    };
    until("an ordered collection", Duration::from_secs(30), || {
        let mut collections = collections.clone();
        async move {
            collections.create(request(kv::Layout::Ordered)).await.map_err(|it| it.to_string())
        }
    })
    .await;
    let found = collections.create(request(kv::Layout::Unspecified)).await.unwrap().into_inner();
    assert_eq!((found.created, found.layout()), (false, kv::Layout::Ordered));
    let hashed = collections.create(request(kv::Layout::Hashed)).await;
    failed(hashed, Code::FailedPrecondition, "layout_mismatch");
    let listed = collections.list(kv::ListCollectionsRequest {}).await.unwrap().into_inner();
    assert!(listed.collections.iter().any(|it| it.name == "c" && it.layout == found.layout));

    let limit = kv::History { max_bytes: Some(1 << 29), ..Default::default() };
    let request = kv::SetHistoryRequest { collection: c(), history: Some(limit) };
    collections.set_history(request).await.unwrap();
    let described = collections.describe(kv::DescribeCollectionRequest { collection: c() }).await;
    let expected = kv::History { age: Some(history::Age::NoMaxAge(true)), ..limit };
    assert_eq!(described.unwrap().into_inner().history, Some(expected));
}

/// Returns the revision of a transaction that overwrote the row `a`.
async fn transactions(channel: &Channel) -> u64 {
    let mut client = KvClient::new(channel.clone());
    let first = client.put(put("a")).await.unwrap().into_inner().version;
    let increment = txn_op::Increment { key: "a".into(), previous: true, ..Default::default() };
    let increment = kv::TxnOp { op: Some(Op::Increment(increment)) };
    let operand = Some(compare::Operand::Version(first));
    let txn = kv::Transaction {
        compare: vec![kv::Compare { keys: Some(key("a")), operand, ..Default::default() }],
        then: vec![increment.clone()],
        otherwise: vec![kv::TxnOp { op: Some(Op::Range(txn_op::Range::default())) }],
    };
    let request = |txn| kv::TxnRequest { collection: c(), txn: Some(txn) };
    let won = client.txn(request(txn.clone())).await.unwrap().into_inner();
    let Some(txn_result::Result::Written(written)) = &won.results[0].result else {
        panic!("{won:?}")
    };
    assert_eq!((won.succeeded, written.version, written.value()), (true, won.revision, &b"2"[..]));
    assert_eq!(written.previous.as_ref().unwrap().version, first);
    let lost = client.txn(request(txn)).await.unwrap().into_inner();
    let Some(txn_result::Result::Read(read)) = &lost.results[0].result else { panic!("{lost:?}") };
    assert_eq!((lost.succeeded, read.rows[0].created, read.rows[0].writes), (false, first, 2));

    let twice = kv::Transaction { then: vec![increment; 2], ..Default::default() };
    failed(client.txn(request(twice)).await, Code::InvalidArgument, "duplicate_key");
    let many = kv::Transaction { then: vec![kv::TxnOp::default(); 2000], ..Default::default() };
    failed(client.txn(request(many)).await, Code::InvalidArgument, "bad_request");

    let past = client.get(get("a", Some(first))).await.unwrap().into_inner();
    assert_eq!((past.row.unwrap().value, past.revision), (Bytes::from("1"), Some(first)));
    let count = client.count(kv::CountRequest { collection: c(), ..Default::default() }).await;
    let expected = kv::CountResponse { count: 1, revision: Some(won.revision) };
    assert_eq!(count.unwrap().into_inner(), expected);
    won.revision
}

/// Pushes while a counter is below 10, and then gives the last entry a TTL.
async fn guarded_push(channel: &Channel) {
    const LAST: &str = "q/00000000000000000018";
    let mut client = KvClient::new(channel.clone());
    let operand = Some(compare::Operand::Number(10));
    let push = txn_op::Push { key: "q".into(), values: vec!["v".into(); 9], ..Default::default() };
    let update = txn_op::Update { key: LAST.into(), ttl_ms: Some(LONG_MS), ..Default::default() };
    let txn = kv::Transaction {
        compare: vec![kv::Compare { keys: Some(key("q")), op: compare::Op::Less.into(), operand }],
        then: vec![kv::TxnOp { op: Some(Op::Push(push)) }],
        otherwise: vec![kv::TxnOp { op: Some(Op::Update(update)) }],
    };

    for pushes in [true, true, false] {
        let request = kv::TxnRequest { collection: c(), txn: Some(txn.clone()) };
        assert_eq!(client.txn(request).await.unwrap().into_inner().succeeded, pushes);
    }

    let row = client.get(get(LAST, None)).await.unwrap().into_inner().row.unwrap();
    assert!(row.value == "v" && row.ttl_ms.is_some(), "{row:?}");
}

async fn ttls(channel: &Channel) {
    let (mut client, mut watch) = (KvClient::new(channel.clone()), watch(channel, "t").await);
    let written = client.put(kv::PutRequest { ttl_ms: Some(LONG_MS), ..put("t") }).await.unwrap();
    assert_eq!(written.get_ref().ttl_ms, Some(LONG_MS));
    let row = client.get(get("t", None)).await.unwrap().into_inner().row.unwrap();
    assert!(row.ttl_ms.is_some(), "{row:?}");
    let both = kv::PutRequest { ttl_ms: Some(1), lease: Some(1), ..put("t") };
    failed(client.put(both).await, Code::InvalidArgument, "bad_request");
    client.put(kv::PutRequest { ttl_ms: Some(1), ..put("t") }).await.unwrap();
    assert_eq!(deleted(&mut watch).await, event::Cause::Ttl);
}

async fn leases(channel: &Channel) {
    let (mut leases, mut watch) = (LeaseClient::new(channel.clone()), watch(channel, "l").await);
    let granted = leases.grant(kv::GrantLeaseRequest { collection: c(), ttl_ms: LONG_MS }).await;
    let lease = granted.unwrap().into_inner().lease;
    let bound = kv::PutRequest { lease: Some(lease), ..put("l") };
    let written = KvClient::new(channel.clone()).put(bound).await.unwrap();
    assert_eq!(written.get_ref().lease, Some(lease));
    let named = || kv::LeaseRequest { collection: c(), lease };
    assert_eq!(leases.renew(named()).await.unwrap().get_ref().ttl_ms, LONG_MS);
    assert_eq!(leases.get(named()).await.unwrap().get_ref().keys, ["l"]);
    let listed = leases.list(kv::ListLeasesRequest { collection: c() }).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(listed.leases.iter().map(|it| (it.lease, it.rows))), [(lease, 1)]);
    leases.revoke(named()).await.unwrap();
    assert_eq!(deleted(&mut watch).await, event::Cause::Lease);
    failed(leases.renew(named()).await, Code::NotFound, "no_such_lease");
}

async fn locks(channel: &Channel) {
    let mut locks = LockClient::new(channel.clone());
    let named = || kv::HolderRequest { collection: c(), name: "leader".into() };
    let mut holders = locks.observe(named()).await.unwrap().into_inner();
    assert_eq!(holders.message().await.unwrap().unwrap().holder, None);
    let request = kv::LockRequest {
        collection: c(),
        name: "leader".into(),
        ttl_ms: Some(LONG_MS),
        value: "me".into(),
        ..Default::default()
    };
    let first = locks.lock(request.clone()).await.unwrap().into_inner();
    let holder = locks.holder(named()).await.unwrap().into_inner().holder;
    let shown = holder.as_ref().map(|it| (&it.value[..], it.token));
    assert_eq!(shown, Some((&b"me"[..], first.token.unwrap())));
    while holders.message().await.unwrap().unwrap().holder != holder {}
    failed(locks.lock(request.clone()).await, Code::FailedPrecondition, "locked");
    let unlock = kv::UnlockRequest { collection: c(), name: "leader".into(), lease: first.lease };
    locks.unlock(unlock).await.unwrap();
    assert!(locks.lock(request).await.unwrap().get_ref().token > first.token);
}

async fn compact_and_drop(channel: &Channel, revision: u64) {
    let mut collections = CollectionsClient::new(channel.clone());
    collections.compact(kv::CompactRequest { collection: c(), revision }).await.unwrap();
    let gone = KvClient::new(channel.clone()).get(get("a", Some(revision - 1))).await;
    let status = failed(gone, Code::FailedPrecondition, "compacted");
    assert_eq!(status.metadata().get("rdb-oldest-revision").unwrap(), &revision.to_string());

    let mut watch = watch(channel, "a").await;
    collections.delete(kv::DeleteCollectionRequest { collection: c() }).await.unwrap();
    let end = loop {
        match watch.message().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    failed(end, Code::FailedPrecondition, "dropped");
}
