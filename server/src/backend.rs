//! The node as a trait object, so that the server has no type parameter and is compiled once.
//!
//! [`Service`] cannot be one, because its methods return `impl Future`. [`Backend`] has the same
//! methods, and boxes their futures.

use std::fmt;
use std::sync::Arc;

use api::GroupId;
use api::action::Scope;
use api::auth::audit::{Act, ActOutcome, Record, Start};
use api::auth::{AuthStore, Change, Changed, Enforcement, TokenId};
use api::backup::{Backup, BackupId, Spool};
use api::cluster::{AdminRequest, AdminResponse, FinishedUpgrade, Map, Moves};
use api::collection::{History, Layout, Settings};
use api::load::Load;
use api::metrics::Metrics;
use api::query::{Lease, LockFilter, LockPage};
use api::row::LeaseId;
use api::service::{
    Ack, Call, Candidate, Check, Configured, Count, Counted, Created, Description, EtcdSnapshot,
    Found, Get, Grant, Granted, Holder, Holders, Leader, Leaders, Loaded, LocalStore, LockName,
    LockRequest, LockState, Page, PeerReport, Reporter, RequestError, Revised, Scan, Service,
    Ticket, Topic, Transacted, Transaction, WatchRequest, WatchStream, Write, Written,
};
use api::snapshot::SnapshotRequested;
use api::stall::CutOff;
use api::status::{Diagnostics, Status};
use api::timeline::Timeline;
use bytes::Bytes;
use futures::future::BoxFuture;

type Served<T> = Result<T, RequestError>;

/// Declares [`Backend`] with these methods, and forwards each to its namesake in [`Service`].
macro_rules! backend {
    (
        async { $(fn $call:ident($($input:ident: $Input:ty),*) -> $Output:ty;)* }
        sync { $(fn $method:ident($($argument:ident: $Argument:ty),*) $(-> $Return:ty)?;)* }
    ) => {
        /// Any [`Service`], whose traits document the methods.
        pub(crate) trait Backend: Send + Sync {
            $(fn $call(&self, $($input: $Input),*) -> BoxFuture<'_, $Output>;)*
            $(fn $method(&self, $($argument: $Argument),*) $(-> $Return)?;)*
        }

        impl<S: Service> Backend for Arc<S> {
            $(fn $call(&self, $($input: $Input),*) -> BoxFuture<'_, $Output> {
                Box::pin(S::$call(self, $($input),*))
            })*
            $(fn $method(&self, $($argument: $Argument),*) $(-> $Return)? {
                S::$method(self, $($argument),*)
            })*
        }
    };
}

backend! {
    async {
        fn write(call: Call, write: Write) -> Served<Written>;
        fn get(call: Call, get: Get) -> Served<Found>;
        fn scan(call: Call, scan: Scan) -> Served<Page>;
        fn count(call: Call, count: Count) -> Served<Counted>;
        fn txn(call: Call, transaction: Transaction) -> Served<Transacted>;
        fn create_collection(call: Call, name: String, settings: Option<Settings>)
            -> Served<Created>;
        fn drop_collection(call: Call, name: String) -> Served<Ack>;
        fn list_collections(call: Call) -> Served<Vec<(String, Layout)>>;
        fn list_settings(call: Call) -> Served<Vec<Configured>>;
        fn collection_settings(call: Call, name: String) -> Served<Settings>;
        fn describe_collection(call: Call, name: String) -> Served<Description>;
        fn set_history(call: Call, name: String, history: History) -> Served<Ack>;
        fn quota(call: Call, name: String) -> Served<Option<u64>>;
        fn set_quota(call: Call, name: String, bytes: Option<u64>) -> Served<Ack>;
        fn compact(call: Call, name: String, revision: u64) -> Served<Revised>;
        fn load(call: Call, name: String, step: Load) -> Served<Loaded>;
        fn etcd_snapshot(call: Call, name: String) -> Served<EtcdSnapshot>;
        fn watch(call: Call, request: WatchRequest) -> Served<WatchStream>;
        fn grant_lease(call: Call, collection: String, grant: Grant) -> Served<Granted>;
        fn renew_lease(call: Call, collection: String, id: LeaseId) -> Served<Granted>;
        fn revoke_lease(call: Call, collection: String, id: LeaseId) -> Served<Revised>;
        fn revoke_lease_within(call: Call, collection: String, id: LeaseId, scope: Scope)
            -> Served<Revised>;
        fn lease(call: Call, collection: String, id: LeaseId, keys: bool) -> Served<Lease>;
        fn list_leases(call: Call, collection: String) -> Served<Vec<Lease>>;
        fn lock(call: Call, request: LockRequest) -> Served<LockState>;
        fn unlock(call: Call, lock: LockName, lease: LeaseId) -> Served<Ack>;
        fn lock_holder(call: Call, lock: LockName) -> Served<Option<Holder>>;
        fn list_locks(call: Call, collection: String, filter: LockFilter) -> Served<LockPage>;
        fn observe_lock(call: Call, lock: LockName) -> Served<Holders>;
        fn enqueue(call: Call, candidate: Candidate) -> Served<Ticket>;
        fn await_turn(call: Call, ticket: Ticket) -> Served<Option<u64>>;
        fn withdraw(ticket: Ticket) -> Served<()>;
        fn election_leader(call: Call, lock: LockName) -> Served<Leader>;
        fn observe_election(call: Call, lock: LockName) -> Served<Leaders>;
        fn administer(call: Call, request: AdminRequest, dry_run: bool) -> Served<AdminResponse>;
        fn finish_upgrade(call: Call, dry_run: bool) -> Served<FinishedUpgrade>;
        fn map(call: Call, number: Option<u64>) -> Served<Map>;
        fn moves(call: Call) -> Served<Moves>;
        fn start_backup(call: Call) -> Served<Backup>;
        fn read_backup(id: BackupId, spool: Spool, offset: u64) -> Served<Bytes>;
        fn release_backup(id: BackupId) -> ();
        fn change_auth(call: Call, change: Change) -> Served<Changed>;
        fn auth_store(call: Call) -> Served<Arc<AuthStore>>;
        fn audit(call: Call, start: Start) -> Served<Vec<Record>>;
        fn local_store(name: String) -> LocalStore;
        fn peer_reports(topic: Topic) -> Vec<PeerReport>;
    }
    sync {
        fn has_groups() -> bool;
        fn request_snapshots() -> Result<SnapshotRequested, RequestError>;
        fn enforcement() -> Enforcement;
        fn report_act(call: Call, act: Act, outcome: ActOutcome);
        fn record_use(token: TokenId);
        fn status() -> Status;
        fn diagnostics() -> Diagnostics;
        fn readiness() -> Vec<Check>;
        fn cut_off() -> Option<CutOff>;
        fn is_stalled() -> bool;
        fn timeline() -> Option<Timeline>;
        fn cluster_time_ms() -> u64;
        fn lacks_leader(collection: &str) -> bool;
        fn group_of(collection: &str, key: Option<&[u8]>) -> Option<GroupId>;
        fn metrics() -> Metrics;
        fn set_reporter(reporter: Reporter);
    }
}

impl fmt::Debug for dyn Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backend")
    }
}
