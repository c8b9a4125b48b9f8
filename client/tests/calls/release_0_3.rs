//! Checks that a program written against the client library of release 0.3.0 still compiles.
//!
//! The modules below list the public items that this release added to those of 0.2.0. If one of
//! them fails to compile, fix the library, and do not edit this list.

#![allow(dead_code, reason = "the checks only have to compile")]

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error as StdError;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Entry, Error, Keys, LeaseId};
use serde::Serialize;
use serde::de::DeserializeOwned;

const fn is_stream<S: futures::Stream<Item = Result<T, Error>> + Debug + Send + Unpin, T>() {}

mod root {
    use client::{Count, Entries, Limits, ListOptions, Listing, Range};

    use super::*;

    has_fields!(Entry {
        key: Bytes, value: Bytes, version: u64, ttl: Option<Duration>, lease: Option<LeaseId>,
        created: Option<u64>, writes: Option<u64>,
    });
    implements!(Entry: Clone, Debug, Default, Eq, DeserializeOwned);

    has_fields!(Entries { rows: Vec<Entry>, cursor: Option<String>, revision: Option<u64> });
    implements!(Entries: Clone, Debug, Eq, DeserializeOwned);

    has_fields!(Listing {
        rows: Vec<Entry>, prefixes: Vec<Bytes>, cursor: Option<String>, revision: Option<u64>,
    });
    implements!(Listing: Clone, Debug, Eq, DeserializeOwned);

    has_fields!(ListOptions<'static> {
        delimiter: Option<&'static str>, keys_only: bool, revision: Option<u64>,
    });
    implements!(ListOptions<'static>: Copy, Debug, Default, Eq);

    has_fields!(Count { count: u64, revision: Option<u64> });
    implements!(Count: Copy, Debug, Eq, DeserializeOwned);

    async_fn!(Client::entry(
        this: &Client, collection: &str, key: &str,
    ) -> Result<Option<Entry>, Error>);
    async_fn!(Client::value_entry(
        this: &Client, collection: &str, value: &str,
    ) -> Result<Option<Entry>, Error>);
    async_fn!(Client::entry_at(
        this: &Client, collection: &str, key: &str, revision: u64,
    ) -> Result<Option<Entry>, Error>);
    async_fn!(Client::entries(
        this: &Client, collection: &str, range: Range<'_>, revision: Option<u64>,
    ) -> Result<Entries, Error>);
    async_fn!(Client::list(
        this: &Client, collection: &str, range: Range<'_>, options: ListOptions<'_>,
    ) -> Result<Listing, Error>);
    async_fn!(Client::count(
        this: &Client, collection: &str, range: Range<'_>, revision: Option<u64>,
    ) -> Result<Count, Error>);
    async_fn!(Client::put_bytes(
        this: &Client, collection: &str, key: &[u8], value: &[u8],
    ) -> Result<u64, Error>);

    implements!(Keys: Clone, Debug, Default, Eq);

    sync_fn!(Keys::all() -> Keys);
    sync_fn!(Keys::key(key: impl AsRef<[u8]>) -> Keys);
    sync_fn!(Keys::prefix(prefix: impl AsRef<[u8]>) -> Keys);
    sync_fn!(Keys::starting_at(start: impl AsRef<[u8]>) -> Keys);
    sync_fn!(Keys::range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Keys);

    has_fields!(Limits { value_bytes_max: usize });
    implements!(Limits: Copy, Debug, Eq, DeserializeOwned);

    async_fn!(Client::limits(this: &Client) -> Result<Limits, Error>);
    async_fn!(Client::try_limits(this: &Client) -> Option<Limits>);

    sync_fn!(Client::wait_when_throttled(this: &Client) -> Client);
    sync_fn!(Client::with_ttl(this: &Client, ttl: Duration) -> Client);
    sync_fn!(Client::with_lease(this: &Client, lease: LeaseId) -> Client);

    sync_fn!(Error::code(this: &Error) -> Option<&str>);
    sync_fn!(Error::is_throttled(this: &Error) -> bool);

    implements!(LeaseId: Copy, Debug, Eq, Ord, Hash, Serialize, DeserializeOwned);

    sync_fn!(LeaseId::new(number: u64) -> Option<LeaseId>);
    sync_fn!(LeaseId::get(this: LeaseId) -> u64);
    implements!(LeaseId: Display, std::str::FromStr);
}

mod auth {
    use client::auth::{Permission, Right};

    const _: fn(Right) -> Permission = |right| right;
}

mod bulk {
    use api::backup::Manifest;
    use api::collection::Settings;
    use client::bulk::{Backup, BackupId, Extension, Spool};

    use super::*;

    has_fields!(Backup { manifest: Manifest, extension: Option<Extension>, spools: Vec<Spool> });
    implements!(Backup: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(Extension { settings: BTreeMap<String, Settings> });
    implements!(Extension: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    sync_fn!(Backup::new(
        manifest: Manifest, extension: Option<Extension>, spools: Vec<Spool>,
    ) -> Backup);

    async_fn!(Client::start_backup(this: &Client) -> Result<Backup, Error>);
    async_fn!(Client::release(this: &Client, id: BackupId) -> Result<(), Error>);
}

mod cluster {
    use client::cluster::{AdminOp, Order};

    const _: fn(Order) -> AdminOp = |order| order;
}

mod collections {
    use client::collections::{Collection, History, Layout, Retention, Summary};

    use super::*;

    has_variants!(Layout { Hashed, Ordered });
    implements!(Layout: Copy, Debug, Default, Eq, Serialize, DeserializeOwned);

    implements!(History: Clone, Debug, Eq);

    has_fields!(Retention { max_bytes: u64, max_age_ms: Option<u64> });
    implements!(Retention: Copy, Debug, Eq, Serialize, DeserializeOwned);

    has_fields!(Summary { name: String, layout: Layout });
    implements!(Summary: Clone, Debug, Eq, Serialize, DeserializeOwned);

    has_fields!(Collection {
        name: String, layout: Layout, history: Option<Retention>, rows: u64, bytes: u64,
        history_bytes: u64, revision: Option<u64>, oldest_revision: Option<u64>,
        leases: Option<u64>,
    });
    implements!(Collection: Clone, Debug, Eq, Serialize, DeserializeOwned);

    sync_fn!(Layout::name(this: Layout) -> &'static str);

    sync_fn!(History::kept() -> History);
    sync_fn!(History::disabled() -> History);
    sync_fn!(History::max_bytes(this: History, bytes: u64) -> History);
    sync_fn!(History::max_age(this: History, age: Option<Duration>) -> History);

    async_fn!(Client::create_collection_with(
        this: &Client, collection: &str, layout: Layout, history: Option<History>,
    ) -> Result<(), Error>);
    async_fn!(Client::set_history(
        this: &Client, collection: &str, history: History,
    ) -> Result<(), Error>);
    async_fn!(Client::collections(this: &Client) -> Result<Vec<Summary>, Error>);
    async_fn!(Client::collection(this: &Client, collection: &str) -> Result<Collection, Error>);
    async_fn!(Client::compact(this: &Client, collection: &str, revision: u64) -> Result<(), Error>);
}

mod lease {
    use client::lease::{Details, Grant, Lease, Loss, Status};

    use super::*;

    has_fields!(Grant { lease: LeaseId, ttl_ms: u64 });
    implements!(Grant: Copy, Debug, Eq, Serialize, DeserializeOwned);

    has_fields!(Status { lease: LeaseId, ttl_ms: u64, remaining_ms: u64, rows: u64 });
    implements!(Status: Copy, Debug, Eq, Serialize, DeserializeOwned);

    has_fields!(Details { status: Status, keys: Vec<Bytes> });
    implements!(Details: Clone, Debug, Eq);

    has_variants!(Loss { Unconfirmed, Rejected(Error), Released });
    implements!(Loss: Clone, Debug, Eq, StdError);

    implements!(Lease: Debug);

    sync_fn!(Lease::id(this: &Lease) -> LeaseId);
    sync_fn!(Lease::ttl(this: &Lease) -> Duration);
    sync_fn!(Lease::loss(this: &Lease) -> Option<Loss>);
    async_fn!(Lease::lost(this: &Lease) -> Loss);
    async_fn!(Lease::revoke(this: Lease) -> Result<(), Error>);

    async_fn!(Client::lease(
        this: &Client, collection: &str, ttl: Duration,
    ) -> Result<Lease, Error>);
    async_fn!(Client::keep_alive(
        this: &Client, collection: &str, lease: LeaseId,
    ) -> Result<Lease, Error>);
    async_fn!(Client::grant_lease(
        this: &Client, collection: &str, ttl: Duration,
    ) -> Result<Grant, Error>);
    async_fn!(Client::renew_lease(
        this: &Client, collection: &str, lease: LeaseId,
    ) -> Result<Grant, Error>);
    async_fn!(Client::revoke_lease(
        this: &Client, collection: &str, lease: LeaseId,
    ) -> Result<(), Error>);
    async_fn!(Client::leases(this: &Client, collection: &str) -> Result<Vec<Status>, Error>);
    async_fn!(Client::lease_details(
        this: &Client, collection: &str, lease: LeaseId,
    ) -> Result<Details, Error>);
}

mod load {
    use client::load::{ITEMS_MAX, Row};

    use super::*;

    const _: usize = ITEMS_MAX;

    has_fields!(Row {
        key: Bytes, value: Bytes, version: u64, created: u64, writes: u64, lease: Option<LeaseId>,
    });
    implements!(Row: Clone, Debug, Eq);

    sync_fn!(Row::new(key: impl Into<Bytes>, value: impl Into<Bytes>, revision: u64) -> Row);

    async_fn!(Client::begin_load(
        this: &Client, collection: &str, revision: u64,
    ) -> Result<(), Error>);
    async_fn!(Client::load_leases(
        this: &Client, collection: &str, leases: &[(LeaseId, Duration)],
    ) -> Result<(), Error>);
    async_fn!(Client::load_rows(
        this: &Client, collection: &str, rows: &[Row],
    ) -> Result<(), Error>);
    async_fn!(Client::finish_load(
        this: &Client, collection: &str, rows: u64, leases: u64,
    ) -> Result<(), Error>);
}

mod lock {
    use client::lease::Loss;
    use client::lock::{Holder, Lock, Observer};

    use super::*;

    implements!(Lock: Debug);

    has_fields!(Holder { key: Bytes, value: Bytes, lease: Option<LeaseId>, token: u64 });
    implements!(Holder: Clone, Debug, Eq, DeserializeOwned);

    sync_fn!(Lock::token(this: &Lock) -> u64);
    sync_fn!(Lock::key(this: &Lock) -> &Bytes);
    sync_fn!(Lock::lease(this: &Lock) -> LeaseId);
    sync_fn!(Lock::loss(this: &Lock) -> Option<Loss>);
    async_fn!(Lock::lost(this: &Lock) -> Loss);
    async_fn!(Lock::release(this: Lock) -> Result<(), Error>);

    async_fn!(Client::lock(
        this: &Client, collection: &str, name: &str, ttl: Duration,
    ) -> Result<Lock, Error>);
    async_fn!(Client::try_lock(
        this: &Client, collection: &str, name: &str, ttl: Duration,
    ) -> Result<Option<Lock>, Error>);
    async_fn!(Client::campaign(
        this: &Client, collection: &str, name: &str, value: &[u8], ttl: Duration,
    ) -> Result<Lock, Error>);
    async_fn!(Client::campaign_until(
        this: &Client, collection: &str, name: &str, value: &[u8], ttl: Duration,
        cancel: impl Future<Output = ()> + Send,
    ) -> Result<Option<Lock>, Error>);
    async_fn!(Client::holder(
        this: &Client, collection: &str, name: &str,
    ) -> Result<Option<Holder>, Error>);
    async_fn!(Client::observe(
        this: &Client, collection: &str, name: &str,
    ) -> Result<Observer, Error>);
    const _: () = is_stream::<Observer, Option<Holder>>();
}

mod snapshots {
    use client::snapshots::{Noted, SnapshotRequested};

    const _: fn(Noted) -> SnapshotRequested = |noted| noted;
}

mod status {
    use client::status::{Diagnostics, ELECTIONS_WINDOW, PeerLatency, Seen};

    use super::*;

    const _: Duration = ELECTIONS_WINDOW;

    has_fields!(Diagnostics {
        peers: BTreeMap<String, PeerLatency>, recent_elections: BTreeMap<u32, u32>,
        controllers: BTreeSet<String>, short_histories: BTreeSet<String>,
        etcd_ports: BTreeMap<u16, String>,
    });
    implements!(Diagnostics: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(PeerLatency { round_trip_us: u64, clock_offset_ms: i64 });
    implements!(PeerLatency: Copy, Debug, Default, Eq, Serialize, DeserializeOwned);

    sync_fn!(PeerLatency::new(round_trip: Duration, clock_offset_ms: i64) -> PeerLatency);

    async_fn!(Client::diagnose(this: &Client) -> Vec<(Seen, Diagnostics)>);
}

mod stream {
    use client::stream::Stream;

    sync_fn!(Stream::fail_when_throttled(this: &Stream) -> Stream);
}

mod txn {
    use client::txn::{Compare, Op, OpResult, Outcome, Relation, Txn};
    use serde_json::Value;

    use super::*;

    implements!(Txn: Clone, Debug, Default, Eq);

    implements!(Compare: Clone, Debug, Eq);

    has_variants!(Relation { Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual });
    implements!(Relation: Copy, Debug, Eq);

    implements!(Op: Clone, Debug, Eq);

    has_fields!(Outcome {
        succeeded: bool, revision: u64, results: Option<Vec<OpResult>>, replay: bool,
    });
    implements!(Outcome: Clone, Debug, Eq);

    has_variants!(OpResult {
        Get(Option<Entry>), Range { rows: Vec<Entry>, more: bool },
        Written { version: u64, value: Option<Bytes>, previous: Option<Entry> },
        Deleted { rows: u64, previous: Vec<Entry> },
        Txn { succeeded: bool, results: Vec<OpResult> },
    });
    implements!(OpResult: Clone, Debug, Eq);

    sync_fn!(Txn::new() -> Txn);
    sync_fn!(Txn::when(this: Txn, compare: Compare) -> Txn);
    sync_fn!(Txn::then(this: Txn, op: Op) -> Txn);
    sync_fn!(Txn::otherwise(this: Txn, op: Op) -> Txn);

    sync_fn!(Compare::value(keys: Keys, relation: Relation, value: impl AsRef<[u8]>) -> Compare);
    sync_fn!(Compare::version(keys: Keys, relation: Relation, version: u64) -> Compare);
    sync_fn!(Compare::created(keys: Keys, relation: Relation, created: u64) -> Compare);
    sync_fn!(Compare::writes(keys: Keys, relation: Relation, writes: u64) -> Compare);
    sync_fn!(Compare::lease(keys: Keys, relation: Relation, lease: Option<LeaseId>) -> Compare);

    sync_fn!(Op::get(key: impl AsRef<[u8]>) -> Op);
    sync_fn!(Op::range(keys: Keys) -> Op);
    sync_fn!(Op::put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Op);
    sync_fn!(Op::append(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Op);
    sync_fn!(Op::increment(key: impl AsRef<[u8]>, by: i64) -> Op);
    sync_fn!(Op::delete(keys: Keys) -> Op);
    sync_fn!(Op::txn(txn: &Txn) -> Op);
    sync_fn!(Op::ttl(this: Op, ttl: Duration) -> Op);
    sync_fn!(Op::lease(this: Op, lease: LeaseId) -> Op);
    sync_fn!(Op::previous(this: Op) -> Op);
    sync_fn!(Op::revision(this: Op, revision: u64) -> Op);
    sync_fn!(Op::limit(this: Op, rows: usize) -> Op);
    sync_fn!(Op::keys_only(this: Op) -> Op);

    async_fn!(Client::txn(this: &Client, collection: &str, txn: &Txn) -> Result<Outcome, Error>);
    async_fn!(Client::txn_json(
        this: &Client, collection: &str, txn: Value,
    ) -> Result<Value, Error>);
}

mod watch {
    use client::watch::{Batch, Cause, Event, EventKind, Options, Watch};

    use super::*;

    implements!(Options: Clone, Debug, Default, Eq);

    has_fields!(Batch { cursor: String, events: Vec<Event>, stalled: Option<String> });
    implements!(Batch: Clone, Debug, Eq, DeserializeOwned);

    has_fields!(Event {
        kind: EventKind, row: Entry, cause: Option<Cause>, previous: Option<Entry>,
    });
    implements!(Event: Clone, Debug, Eq, DeserializeOwned);

    has_variants!(EventKind { Put, Delete });
    implements!(EventKind: Copy, Debug, Eq, DeserializeOwned);

    has_variants!(Cause { Client, Ttl, Lease });
    implements!(Cause: Copy, Debug, Eq, DeserializeOwned);

    sync_fn!(Options::new(keys: Keys) -> Options);
    sync_fn!(Options::after(this: Options, cursor: impl Display) -> Options);
    sync_fn!(Options::previous(this: Options) -> Options);

    sync_fn!(EventKind::name(this: EventKind) -> &'static str);

    sync_fn!(Cause::name(this: Cause) -> &'static str);

    async_fn!(Client::watch(
        this: &Client, collection: &str, options: Options,
    ) -> Result<Watch, Error>);
    const _: () = is_stream::<Watch, Batch>();
}
