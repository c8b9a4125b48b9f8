//! Checks that a program written against the client library of release 0.4.0 still compiles.
//!
//! The modules below list the public items that this release added to those of 0.3.0. If one of
//! them fails to compile, fix the library, and do not edit this list.

#![allow(dead_code, reason = "the checks only have to compile")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::{Duration, Instant};

use client::{Bytes, Client, Error, Keys, LeaseId};
use serde::Serialize;
use serde::de::DeserializeOwned;

mod root {
    use super::*;

    const _: fn(Bytes) -> bytes::Bytes = |bytes| bytes;
    const _: fn(client::Kv) -> client::kv::Kv = |kv| kv;

    sync_fn!(Keys::with_start(this: Keys, start: impl AsRef<[u8]>) -> Keys);
    sync_fn!(Keys::with_end(this: Keys, end: impl AsRef<[u8]>) -> Keys);

    async_fn!(Client::put_through_etcd(
        this: &Client, collection: &str, key: &[u8], value: &[u8], if_version: Option<u64>,
    ) -> Result<bool, Error>);
}

mod auth {
    use client::auth::{Changed, ListedUser, Password};

    use super::*;

    has_fields!(ListedUser { name: String, role: String, password_set_ms: u64 });
    implements!(ListedUser: Clone, Debug, Eq, Serialize, DeserializeOwned);

    implements!(Password: Clone, Debug, Eq);

    sync_fn!(Password::hash(password: &str) -> Option<Password>);

    async_fn!(Client::put_user(
        this: &Client, name: &str, role: Option<&str>, password: Option<Password>,
    ) -> Result<Changed, Error>);
    async_fn!(Client::users(this: &Client) -> Result<Vec<ListedUser>, Error>);
    async_fn!(Client::delete_user(this: &Client, name: &str) -> Result<Changed, Error>);
}

mod bulk {
    use api::auth::User;
    use client::bulk::{Backups, Extension, NodeBackups, StoredBackup};

    use super::*;

    has_fields!(Extension { quotas: BTreeMap<String, u64>, users: Vec<User> });

    has_fields!(Backups { overdue: bool, nodes: Vec<NodeBackups> });
    implements!(Backups: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(NodeBackups {
        name: String, to: String, every_ms: u64, running: bool, overdue: bool, kept: usize,
        failures: u64, error: Option<String>, last: Option<StoredBackup>,
    });
    implements!(NodeBackups: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(StoredBackup {
        name: String,
        taken_ms: u64,
        rows: u64,
        file_bytes: u64,
        encrypted: bool,
    });
    implements!(StoredBackup: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    sync_fn!(Backups::of(reports: impl IntoIterator<Item = NodeBackups>) -> Backups);
    sync_fn!(Backups::destinations(this: &Backups) -> Vec<&NodeBackups>);
    sync_fn!(Backups::is_empty(this: &Backups) -> bool);

    async_fn!(Client::backups(this: &Client) -> Result<Backups, Error>);
}

mod cluster {
    use client::cluster::{
        AdminOp, AdminRequest, AdminResponse, FullOverview, Overview, PlacementChange,
        PlacementSettings, PlacementStatus, Plan, Setting,
    };

    use super::*;

    implements!(AdminRequest: Clone, Debug, Eq, From<AdminOp>, From<PlacementChange>);

    has_fields!(AdminResponse { plan: Plan, warnings: Vec<String>, shared_with: Vec<String> });
    implements!(AdminResponse: Clone, Debug, Default, Eq, Serialize, DeserializeOwned, From<Plan>);

    has_fields!(FullOverview { overview: Overview, placement: PlacementStatus });
    implements!(FullOverview: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(PlacementChange { leader_zone: Option<Option<String>>, auto_groups: Option<bool> });
    implements!(PlacementChange: Clone, Debug, Default, Eq);

    has_fields!(PlacementSettings { leader_zone: Option<String>, auto_groups: bool });
    implements!(PlacementSettings: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(PlacementStatus {
        settings: PlacementSettings, node_zones: BTreeMap<String, String>,
        dedicated_groups: BTreeSet<u32>, unused_groups: BTreeSet<u32>, missing_groups: usize,
    });
    implements!(PlacementStatus: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    sync_fn!(AdminRequest::set(settings: Vec<Setting>, placement: PlacementChange) -> AdminRequest);
    sync_fn!(AdminRequest::dedicate(
        collection: impl Into<String>, replicas: Option<usize>,
    ) -> AdminRequest);
    sync_fn!(AdminRequest::op(this: &AdminRequest) -> &AdminOp);
    sync_fn!(AdminRequest::placement(this: &AdminRequest) -> &PlacementChange);
    sync_fn!(AdminRequest::collection(this: &AdminRequest) -> Option<&str>);

    sync_fn!(FullOverview::new(overview: Overview, placement: PlacementStatus) -> FullOverview);
    sync_fn!(FullOverview::has_done(
        this: &FullOverview, request: &AdminRequest, plan: &Plan,
    ) -> bool);

    sync_fn!(PlacementChange::with_leader_zone(
        this: PlacementChange, zone: Option<&str>,
    ) -> PlacementChange);
    sync_fn!(PlacementChange::with_auto_groups(
        this: PlacementChange, enabled: bool,
    ) -> PlacementChange);
    sync_fn!(PlacementChange::is_empty(this: &PlacementChange) -> bool);

    async_fn!(Client::full_overview(this: &Client) -> Result<FullOverview, Error>);
    async_fn!(Client::administer(
        this: &Client, request: &AdminRequest, dry_run: bool,
    ) -> Result<AdminResponse, Error>);
}

mod collections {
    use api::query::Stats;
    use client::collections::{Collection, QuotaUsage};

    use super::*;

    has_fields!(Collection { quota: Option<QuotaUsage> });

    has_fields!(QuotaUsage { max_bytes: u64, used_bytes: u64, history_bytes: u64, exceeded: bool });
    implements!(QuotaUsage: Copy, Debug, Eq, Serialize, DeserializeOwned);

    sync_fn!(QuotaUsage::new(max_bytes: u64, stats: Stats) -> QuotaUsage);
    sync_fn!(QuotaUsage::free_bytes(this: &QuotaUsage) -> u64);
    sync_fn!(QuotaUsage::history_bytes_max(this: &QuotaUsage) -> u64);

    async_fn!(Client::set_quota(
        this: &Client, collection: &str, bytes: Option<u64>,
    ) -> Result<(), Error>);
}

mod kv {
    use client::kv::{
        Append, CountRows, Delete, Deleted, Get, Increment, Kv, Put, Scan, Stored, Update, Updated,
    };
    use client::{Count, Entry, Listing};
    use futures::Stream;
    use futures::future::BoxFuture;

    use super::*;

    type Call<T> = BoxFuture<'static, Result<T, Error>>;

    const fn is_stream<S: Stream<Item = Result<Entry, Error>> + Debug + Send + Unpin>() {}

    implements!(Kv: Clone, Debug);
    implements!(Get: Clone, Debug, IntoFuture<IntoFuture = Call<Option<Entry>>>);
    implements!(CountRows: Clone, Debug, IntoFuture<IntoFuture = Call<Count>>);
    implements!(Put: Clone, Debug, IntoFuture<IntoFuture = Call<Stored>>);
    implements!(Delete: Clone, Debug, IntoFuture<IntoFuture = Call<Option<Deleted>>>);
    implements!(Append: Clone, Debug, IntoFuture<IntoFuture = Call<Updated<Bytes>>>);
    implements!(Increment: Clone, Debug, IntoFuture<IntoFuture = Call<Updated<i64>>>);
    const _: () = is_stream::<Scan>();

    has_fields!(Stored { version: u64, replay: bool });
    implements!(Stored: Copy, Debug, Eq);

    has_fields!(Deleted { version: u64, replay: bool });
    implements!(Deleted: Copy, Debug, Eq);

    has_fields!(Updated<Bytes> { value: Option<Bytes>, version: u64, replay: bool });
    implements!(Updated<Bytes>: Clone, Debug, Eq);
    implements!(Updated<i64>: Copy, Debug, Eq);

    sync_fn!(Client::kv(this: &Client, collection: &str) -> Kv);

    sync_fn!(Kv::collection(this: &Kv) -> &str);
    sync_fn!(Kv::get(this: &Kv, key: impl AsRef<[u8]>) -> Get);
    sync_fn!(Kv::put(this: &Kv, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put);
    sync_fn!(Kv::delete(this: &Kv, key: impl AsRef<[u8]>) -> Delete);
    sync_fn!(Kv::append(this: &Kv, key: impl AsRef<[u8]>, suffix: impl AsRef<[u8]>) -> Append);
    sync_fn!(Kv::increment(this: &Kv, key: impl AsRef<[u8]>, by: i64) -> Increment);
    sync_fn!(Kv::scan(this: &Kv, keys: Keys) -> Scan);
    sync_fn!(Kv::count(this: &Kv, keys: Keys) -> CountRows);

    sync_fn!(Get::revision(this: Get, revision: impl Into<Option<u64>>) -> Get);

    sync_fn!(CountRows::revision(this: CountRows, revision: impl Into<Option<u64>>) -> CountRows);

    sync_fn!(Scan::limit(this: Scan, rows: impl Into<Option<usize>>) -> Scan);
    sync_fn!(Scan::keys_only(this: Scan) -> Scan);
    sync_fn!(Scan::revision(this: Scan, revision: impl Into<Option<u64>>) -> Scan);
    sync_fn!(Scan::delimiter(this: Scan, delimiter: impl AsRef<[u8]>) -> Scan);
    sync_fn!(Scan::page_size(this: Scan, rows: impl Into<Option<usize>>) -> Scan);
    sync_fn!(Scan::cursor(this: Scan, cursor: &str) -> Scan);
    sync_fn!(Scan::cursor(this: Scan, cursor: Option<&str>) -> Scan);
    async_fn!(Scan::page(this: Scan) -> Result<Listing, Error>);

    sync_fn!(Put::ttl(this: Put, ttl: Duration) -> Put);
    sync_fn!(Put::lease(this: Put, lease: LeaseId) -> Put);
    sync_fn!(Put::if_absent(this: Put) -> Put);
    sync_fn!(Put::if_version(this: Put, version: u64) -> Put);
    sync_fn!(Put::if_value(this: Put, expected: impl AsRef<[u8]>) -> Put);
    sync_fn!(Put::accepts_idempotency_key(this: &Put) -> bool);
    sync_fn!(Put::idempotency_key(this: Put, key: &str) -> Put);

    sync_fn!(Delete::if_version(this: Delete, version: u64) -> Delete);
    sync_fn!(Delete::idempotency_key(this: Delete, key: &str) -> Delete);

    sync_fn!(Append::ttl(this: Append, ttl: Duration) -> Update<Bytes>);
    sync_fn!(Append::lease(this: Append, lease: LeaseId) -> Update<Bytes>);
    sync_fn!(Append::idempotency_key(this: Append, key: &str) -> Update<Bytes>);

    sync_fn!(Increment::ttl(this: Increment, ttl: Duration) -> Update<i64>);
    sync_fn!(Increment::lease(this: Increment, lease: LeaseId) -> Update<i64>);
    sync_fn!(Increment::idempotency_key(this: Increment, key: &str) -> Update<i64>);
}

mod lock {
    use client::lease::Loss;
    use client::lock::{HeldLock, Lock};

    use super::*;

    has_fields!(HeldLock {
        name: Bytes, key: Bytes, lease: Option<LeaseId>, token: u64, waiting: u64,
    });
    implements!(HeldLock: Clone, Debug, Eq, DeserializeOwned);

    sync_fn!(Lock::valid_until(this: &Lock) -> Result<Instant, Loss>);

    async_fn!(Client::try_campaign(
        this: &Client, collection: &str, name: &str, value: &[u8], ttl: Duration,
    ) -> Result<Option<Lock>, Error>);
    async_fn!(Client::locks(this: &Client, collection: &str) -> Result<Vec<HeldLock>, Error>);
}

mod status {
    use api::NodeId;
    use client::bulk::NodeBackups;
    use client::cluster::PlacementStatus;
    use client::collections::QuotaUsage;
    use client::status::{Diagnostics, Status};

    use super::*;

    has_fields!(Diagnostics {
        release: Option<String>, low_space_histories: BTreeSet<String>,
        quotas: BTreeMap<String, QuotaUsage>, hashed_etcd_stores: BTreeSet<String>,
        etcd_plaintext_ports: BTreeSet<u16>, etcd_plaintext_proxy: bool,
        dial_errors: BTreeMap<String, String>, foreign_nodes: BTreeMap<String, String>,
        backups: Option<NodeBackups>, placement: PlacementStatus, zone: Option<String>,
        voters: BTreeMap<u32, Vec<BTreeSet<NodeId>>>,
    });

    async_fn!(Client::relayed_statuses(this: &Client) -> Vec<(Status, Diagnostics)>);
}
