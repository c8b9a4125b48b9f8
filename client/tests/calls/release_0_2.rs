//! Checks that a program written against the client library of release 0.2.0 still compiles.
//!
//! The modules below list that release's public items by their paths. A struct that gains a field,
//! an enum that gains a variant, or a changed signature is a compile error here. Fix the library in
//! that case, and do not edit this list.

#![allow(dead_code, reason = "most checks only have to compile")]
#![allow(clippy::type_complexity, reason = "a check spells out all fields of a struct")]

use std::error::Error as StdError;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::Cluster;

trait Serde: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Serde for T {}

#[tokio::test]
async fn a_program_for_release_0_2_reads_what_it_wrote() {
    use client::{Client, Error, Expected, Page, Range, Row, Written};

    let cluster = Cluster::start(1).await;
    let endpoint = format!("http://{}", cluster.addresses[0]);
    let client = Client::builder().endpoints([endpoint]).build().unwrap();

    let Written { key, value, version, replay } = client.put("users", "alice", "1").await.unwrap();
    assert_eq!((&*key, value.as_deref(), replay), ("alice", Some("1"), false));
    let row = Row { key, value, version: Some(version) };
    assert_eq!(client.get("users", "alice").await, Ok(Some(row.clone())));

    let conflict = client.cas("users", "alice", "2", Expected::Absent).await;
    assert_eq!(conflict, Err(Error::Conflict { present: Some(row.clone()) }));

    let range = Range { start: "", end: None, prefix: Some("a"), limit: Some(10), cursor: None };
    let page = Page { rows: vec![Row { version: None, ..row }], cursor: None };
    assert_eq!(client.range_by_key("users", range).await, Ok(page));
}

/// The items at the root of the crate.
mod root {
    use std::time::Duration;

    use api::Applied;
    use bytes::Bytes;
    use client::auth::{
        Binding, Changed, Listed, Named, NewToken, Record, Role, RoleChange, TokenId,
    };
    use client::bulk::{BackupId, Cut, Pairs, Spool};
    use client::cluster::{Map, Moves, Order, Overview, Plan};
    use client::health::{Health, Probe};
    use client::retry::Policy;
    use client::snapshots::Asked;
    use client::status::Seen;
    use client::stream::Stream;
    use client::{
        BuildError, Builder, Client, Error, Expected, Held, Located, Page, Range, Row, Step,
        Written,
    };

    use super::*;

    fields!(Page { rows: Vec<Row>, cursor: Option<String> });
    implements!(Page: Clone, Debug, Eq);

    fields!(Row { key: String, value: Option<String>, version: Option<u64> });
    implements!(Row: Clone, Debug, Eq);

    fields!(Written { key: String, value: Option<String>, version: u64, replay: bool });
    implements!(Written: Clone, Debug, Eq);

    variants!(BuildError {
        NoEndpoints, BadEndpoint { endpoint: String }, BadCa { source: reqwest::Error }, NoCa,
        BadIdentity { source: reqwest::Error }, ZeroTimeout { name: &'static str }, Unverified,
        Grpc { source: tonic::transport::Error }, Http { source: reqwest::Error },
    });
    implements!(BuildError: StdError);

    implements!(Builder: Clone, Debug, Default);
    sync_fn!(Builder::endpoints(
        this: Builder, endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Builder);
    sync_fn!(Builder::ca_pem(this: Builder, pem: impl AsRef<[u8]>) -> Builder);
    sync_fn!(Builder::identity_pem(
        this: Builder, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>,
    ) -> Builder);
    sync_fn!(Builder::token(this: Builder, token: &str) -> Builder);
    sync_fn!(Builder::insecure_skip_verify(this: Builder) -> Builder);
    sync_fn!(Builder::timeout(this: Builder, timeout: Duration) -> Builder);
    sync_fn!(Builder::attempt_timeout(this: Builder, timeout: Duration) -> Builder);
    sync_fn!(Builder::retries(this: Builder, policy: Policy) -> Builder);
    sync_fn!(Builder::trace(
        this: Builder, tell: impl Fn(Step<'_>) + Send + Sync + 'static,
    ) -> Builder);
    sync_fn!(Builder::build(this: Builder) -> Result<Client, BuildError>);
    sync_fn!(Builder::stream(this: Builder) -> Result<Stream, BuildError>);

    implements!(Client: Clone, Debug);
    sync_fn!(Client::builder() -> Builder);
    sync_fn!(Client::stale(this: &Client) -> Client);
    sync_fn!(Client::with_idempotency_key(this: &Client, key: &str) -> Client);
    async_fn!(Client::put(
        this: &Client, collection: &str, key: &str, value: &str,
    ) -> Result<Written, Error>);
    async_fn!(Client::put_value(
        this: &Client, collection: &str, value: &str,
    ) -> Result<Written, Error>);
    async_fn!(Client::cas(
        this: &Client, collection: &str, key: &str, value: &str, expected: Expected<'_>,
    ) -> Result<Written, Error>);
    async_fn!(Client::append(
        this: &Client, collection: &str, key: &str, value: &str,
    ) -> Result<Written, Error>);
    async_fn!(Client::increment(
        this: &Client, collection: &str, key: &str, by: i64,
    ) -> Result<Written, Error>);
    async_fn!(Client::delete(
        this: &Client, collection: &str, key: &str,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Client::delete_version(
        this: &Client, collection: &str, key: &str, version: u64,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Client::delete_value(
        this: &Client, collection: &str, value: &str,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Client::get(
        this: &Client, collection: &str, key: &str,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Client::locate(this: &Client, collection: &str, key: &str) -> Result<Located, Error>);
    async_fn!(Client::locate_everywhere(this: &Client, collection: &str, key: &str) -> Vec<Held>);
    async_fn!(Client::get_value(
        this: &Client, collection: &str, value: &str,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Client::range_by_key(
        this: &Client, collection: &str, range: Range<'_>,
    ) -> Result<Page, Error>);
    async_fn!(Client::range(
        this: &Client, collection: &str, range: Range<'_>,
    ) -> Result<Page, Error>);
    async_fn!(Client::find(
        this: &Client, collection: &str, value: &str, limit: Option<usize>, cursor: Option<&str>,
    ) -> Result<Page, Error>);
    async_fn!(Client::list_collections(this: &Client) -> Result<Vec<String>, Error>);
    async_fn!(Client::create_collection(this: &Client, collection: &str) -> Result<(), Error>);
    async_fn!(Client::drop_collection(this: &Client, collection: &str) -> Result<(), Error>);
    async_fn!(Client::statuses(this: &Client) -> Vec<Seen>);
    async_fn!(Client::healths(this: &Client, probe: Probe) -> Vec<Health>);
    async_fn!(Client::ask_snapshots(this: &Client) -> Vec<Asked>);
    async_fn!(Client::enable_auth(
        this: &Client, closed: bool, code: Option<&str>,
    ) -> Result<NewToken, Error>);
    async_fn!(Client::create_token(
        this: &Client, role: &str, name: Option<&str>, ttl: Option<Duration>,
    ) -> Result<NewToken, Error>);
    async_fn!(Client::tokens(this: &Client) -> Result<Vec<Listed>, Error>);
    async_fn!(Client::revoke_token(this: &Client, id: TokenId) -> Result<Changed, Error>);
    async_fn!(Client::change_role(
        this: &Client, name: &str, change: &RoleChange,
    ) -> Result<Changed, Error>);
    async_fn!(Client::replace_role(
        this: &Client, name: &str, change: &RoleChange,
    ) -> Result<Changed, Error>);
    async_fn!(Client::role(this: &Client, name: &str) -> Result<Named<Role>, Error>);
    async_fn!(Client::roles(this: &Client) -> Result<Vec<Named<Role>>, Error>);
    async_fn!(Client::delete_role(this: &Client, name: &str) -> Result<Changed, Error>);
    async_fn!(Client::put_certificate(
        this: &Client, name: &str, role: &str,
    ) -> Result<Changed, Error>);
    async_fn!(Client::certificates(this: &Client) -> Result<Vec<Named<Binding>>, Error>);
    async_fn!(Client::delete_certificate(this: &Client, name: &str) -> Result<Changed, Error>);
    async_fn!(Client::audit(this: &Client, after: u64) -> Result<Vec<Record>, Error>);
    async_fn!(Client::pairs(
        this: &Client, collection: &str, start: &str, cursor: Option<&str>,
    ) -> Result<Pairs, Error>);
    async_fn!(Client::cut(this: &Client) -> Result<Cut, Error>);
    async_fn!(Client::frames(
        this: &Client, id: BackupId, spool: Spool, offset: u64,
    ) -> Result<Bytes, Error>);
    async_fn!(Client::overview(this: &Client) -> Result<Overview, Error>);
    async_fn!(Client::order(this: &Client, order: &Order, dry_run: bool) -> Result<Plan, Error>);
    async_fn!(Client::map(this: &Client, number: Option<u64>) -> Result<Map, Error>);
    async_fn!(Client::moves(this: &Client) -> Result<Moves, Error>);

    variants!(Expected<'static> { Absent, Value(&'static str), Version(u64) });
    implements!(Expected<'static>: Copy, Debug, Eq);

    fields!(Range<'static> {
        start: &'static str, end: Option<&'static str>, prefix: Option<&'static str>,
        limit: Option<usize>, cursor: Option<&'static str>,
    });
    implements!(Range<'static>: Copy, Debug, Default);

    variants!(Error {
        Conflict { present: Option<Row> }, Rejected { status: u16, code: String, message: String },
        NotApplied { code: String, message: String }, Unknown { code: String, message: String },
        Garbled { message: String },
    });
    implements!(Error: Clone, Eq, StdError);
    sync_fn!(Error::applied(this: &Error) -> Applied);

    fields!(Held { endpoint: String, located: Result<Located, Error> });
    implements!(Held: Clone, Debug, Eq);

    fields!(Located {
        row: Option<Row>, shard: Option<u16>, group: Option<u32>, served_by: Option<String>,
    });
    implements!(Located: Clone, Debug, Default, Eq);

    variants!(Step<'static> {
        Asked { endpoint: &'static str, what: &'static str },
        Failed {
            endpoint: &'static str, code: &'static str, message: &'static str,
            again: Option<Duration>
        },
    });
    implements!(Step<'static>: Copy, Debug, Eq);
}

mod auth {
    use std::collections::{BTreeMap, BTreeSet};

    use api::topology::Topology;
    use api::{GroupId, MetaOperation};
    use client::auth::{
        Actor, Binding, Changed, Limit, Listed, Named, NewToken, Record, Right, Role, RoleChange,
        Rule, TokenId,
    };
    use serde_json::Value;

    use super::*;

    fields!(NewToken { id: TokenId, token: String, changed: Changed });
    implements!(NewToken: Clone, Eq, Debug);

    fields!(Actor { principal: String, address: String, node: String });
    implements!(Actor: Clone, Debug, Eq, Serde);

    fields!(Record { number: u64, time: String, actor: Actor, action: String, detail: Value });
    implements!(Record: Clone, Debug, Eq, Serde);
    sync_fn!(Record::new(
        number: (u64, u64), actor: Actor, operation: (&MetaOperation, GroupId), topology: &Topology,
    ) -> Record);

    fields!(Binding { role: String, since_ms: u64 });
    implements!(Binding: Clone, Debug, Eq, Serde);

    fields!(Changed { version: u64, unconfirmed: Vec<String> });
    implements!(Changed: Clone, Debug, Default, Eq, Serde);

    variants!(Limit { RequestsPerSecond, BytesPerSecond, QueuePercent });
    implements!(Limit: Copy, Debug, Ord, Serde, Display);

    fields!(Listed {
        id: TokenId, name: String, role: String, created_ms: u64, expires_ms: Option<u64>,
        last_used_ms: Option<u64>,
    });
    implements!(Listed: Clone, Debug, Eq, Serde);

    fields!(Named<Role> { name: String, it: Role });
    implements!(Named<Role>: Clone, Debug, Eq, Serde);

    variants!(Right { Read, Write, Admin, Monitor });
    implements!(Right: Copy, Debug, Ord, Serde);
    const _: [Right; 4] = Right::ALL;
    sync_fn!(Right::name(this: Right) -> &'static str);

    fields!(Role { rules: Vec<Rule>, limits: BTreeMap<Limit, u64> });
    implements!(Role: Clone, Debug, Default, Eq, Serde);
    sync_fn!(Role::admin() -> Role);
    sync_fn!(Role::allows(this: &Role, right: Right, collection: &str, prefix: &[u8]) -> bool);
    iterator_fn!(Role::prefixes(this: &Role, right: Right, collection: &str) -> Iterator<&[u8]>);
    sync_fn!(Role::sees(this: &Role, collection: &str) -> bool);

    fields!(RoleChange { rules: Vec<Rule>, limits: BTreeMap<Limit, Option<u64>> });
    implements!(RoleChange: Clone, Debug, Default, Eq, Serde);

    fields!(Rule { collection: String, prefix: String, allow: BTreeSet<Right> });
    implements!(Rule: Clone, Debug, Eq, Serde);

    const _: fn([u8; 8]) -> TokenId = TokenId;
    implements!(TokenId:
        Copy, Debug, Default, Ord, Hash, Serde, Display, FromStr, TryFrom<&'static [u8]>,
    );
}

mod bulk {
    use api::backup::Manifest;
    use bytes::Bytes;
    use client::bulk::{BackupId, Cut, Pairs, Spool};

    use super::*;

    fields!(Pairs { rows: Vec<(Bytes, Bytes)>, cursor: Option<String> });
    implements!(Pairs: Clone, Debug, Default, Eq);

    const _: fn([u8; 16]) -> BackupId = BackupId;
    implements!(BackupId:
        Copy, Debug, Default, Ord, Hash, Serde, Display, FromStr, TryFrom<&'static [u8]>,
    );

    fields!(Cut { manifest: Manifest, spools: Vec<Spool> });
    implements!(Cut: Clone, Debug, Default, Eq, Serde);

    fields!(Spool { group: u32, node: u64 });
    implements!(Spool: Copy, Debug, Eq, Serde);
}

mod cluster {
    use std::iter::Sum;
    use std::ops::{BitAnd, BitOr, BitXor, Sub};

    use api::codec::{Malformed, Reader};
    use bytes::BufMut;
    use client::cluster::{
        Action, BadShards, Group, GroupState, Handover, Map, MapGroup, Moves, Node, NodeState,
        Order, Overview, Plan, Progress, Removed, Replica, Role, Setting, Settings, ShardId,
        ShardSet, Size, Stage, Step, Transfer, Warning, WarningCode, freshness,
    };

    use super::*;

    variants!(Action { Copy, Promote, Demote, Drop, Unknown });
    implements!(Action: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[Action] = Action::ALL;

    fields!(Group { gid: u32, leader: Option<String>, shards: usize, state: GroupState });
    implements!(Group: Clone, Debug, Default, Eq, Serde);

    variants!(GroupState { Forming, Active, Leaving, Closing, Unknown });
    implements!(GroupState: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[GroupState] = GroupState::ALL;

    fields!(Handover { gid: u32, from: String, to: String });
    implements!(Handover: Clone, Debug, Eq, Serde);

    fields!(Map { number: u64, groups: Vec<MapGroup>, shards: Vec<Option<u32>> });
    implements!(Map: Clone, Debug, Default, Eq, Serde);

    fields!(MapGroup { gid: u32, nodes: Vec<String>, shards: ShardSet, pinned: ShardSet });
    implements!(MapGroup: Clone, Debug, Default, Eq, Serde);

    fields!(Moves {
        moves: Vec<Progress>, moved: Size, left: Option<Size>, per_second: Size,
        seconds_left: Option<u64>,
    });
    implements!(Moves: Clone, Debug, Default, Eq, Serde);

    fields!(Node {
        name: String, node_id: u64, address: String, machine: Option<String>, state: NodeState,
        reachable: bool, replicas: Vec<Replica>,
    });
    implements!(Node: Clone, Debug, Default, Eq, Serde);

    variants!(NodeState { Joining, Active, Spare, Draining, Drained, Leaving, Dead, Unknown });
    implements!(NodeState: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[NodeState] = NodeState::ALL;

    variants!(Order {
        Drain(String), Shrink(String), Undrain(String), Remove(String), Set(Vec<Setting>),
        AddGroup { replicas: Option<usize> }, RemoveGroup { gid: u32, last: Option<String> },
        KeepGroup(u32), Pin { shards: ShardSet, to: u32 }, Unpin(ShardSet), BalanceLeaders,
    });
    implements!(Order: Clone, Debug, Eq);

    fields!(Overview {
        version: u64, level: u32, settings: Settings, nodes: Vec<Node>, removed: Vec<Removed>,
        groups: Vec<Group>, steps: Vec<Step>, warnings: Vec<Warning>, config: u64,
        transfers: Vec<Transfer>, handovers: Vec<Handover>,
    });
    implements!(Overview: Clone, Debug, Default, Eq, Serde);
    sync_fn!(Overview::node(this: &Overview, name: &str) -> Option<&Node>);
    sync_fn!(Overview::knows(this: &Overview, plan: &Plan) -> bool);
    sync_fn!(Overview::has_done(this: &Overview, order: &Order, plan: &Plan) -> bool);

    fields!(Plan {
        version: u64, dry_run: bool, node_id: Option<u64>, steps: Vec<Step>, config: u64,
        group: Option<u32>, transfers: Vec<Transfer>, handovers: Vec<Handover>,
    });
    implements!(Plan: Clone, Debug, Default, Eq, Serde);

    fields!(Progress {
        transfer: Transfer, size: Option<Size>, copied: Option<Size>, waits_for: String,
    });
    implements!(Progress: Clone, Debug, Default, Eq, Serde);

    fields!(Removed { name: String, node_id: u64 });
    implements!(Removed: Clone, Debug, Default, Eq, Serde);

    fields!(Replica { gid: u32, role: Role });
    implements!(Replica: Copy, Debug, Default, Eq, Serde);

    variants!(Role { Voter, Learner, Waiting, Copying, Unknown });
    implements!(Role: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[Role] = Role::ALL;

    variants!(Setting { Replicas(usize), ReplaceAfterMs(Option<u64>) });
    implements!(Setting: Copy, Debug, Eq, Serde);

    fields!(Settings { replicas: Option<usize>, replace_after_ms: Option<u64> });
    implements!(Settings: Copy, Debug, Eq, Serde, Default);

    variants!(Stage { Waiting, Copying, Clearing, Unknown });
    implements!(Stage: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[Stage] = Stage::ALL;

    fields!(Step { gid: u32, node: String, node_id: u64, action: Action });
    implements!(Step: Clone, Debug, Eq, Serde);

    fields!(Transfer {
        from: u32, to: u32, shards: ShardSet, stage: Stage, obstacle: Option<String>,
    });
    implements!(Transfer: Clone, Debug, Default, Eq, Serde);

    fields!(Warning { code: WarningCode, message: String });
    implements!(Warning: Clone, Debug, Eq, Serde);

    variants!(WarningCode {
        NoSpare,
        NoMajority,
        SingleVoter,
        UpgradePending,
        LoneSeeds,
        NoGroups,
        MovesFail,
        Unknown,
    });
    implements!(WarningCode: Copy, Debug, Default, Eq, Serde, Display);
    const _: &[WarningCode] = WarningCode::ALL;

    fields!(Size { rows: u64, bytes: u64 });
    implements!(Size: Copy, Debug, Default, Eq, Serde, Sum);

    implements!(BadShards: Clone, Eq, StdError);

    const _: fn(u16) -> ShardId = ShardId;
    implements!(ShardId: Copy, Debug, Default, Ord, Hash, Serde, Display, From<u16>);

    implements!(ShardSet:
        Copy, Default, Eq, Serde, FromIterator<ShardId>, FromStr, TryFrom<String>, Display, Debug,
        BitAnd<Output = ShardSet>, BitOr<Output = ShardSet>, BitXor<Output = ShardSet>,
        Sub<Output = ShardSet>, Into<String>,
    );
    const _: ShardSet = ShardSet::ALL;
    sync_fn!(ShardSet::contains(this: &ShardSet, shard: ShardId) -> bool);
    sync_fn!(ShardSet::insert(this: &mut ShardSet, shard: ShardId) -> ());
    sync_fn!(ShardSet::len(this: &ShardSet) -> usize);
    sync_fn!(ShardSet::is_empty(this: &ShardSet) -> bool);
    sync_fn!(ShardSet::overlaps(this: &ShardSet, other: ShardSet) -> bool);
    iterator_fn!(ShardSet::iter(this: ShardSet) -> DoubleEndedIterator<ShardId>);
    sync_fn!(ShardSet::encode(this: &ShardSet, form: &mut impl BufMut) -> ());
    sync_fn!(ShardSet::decode(reader: &mut Reader) -> Result<ShardSet, Malformed>);

    sync_fn!(freshness(overview: &Overview) -> (u64, usize));
}

mod health {
    use client::Error;
    use client::health::{Check, Checkup, Health, Probe};

    use super::*;

    variants!(Probe { Live, Ready });
    implements!(Probe: Copy, Debug, Eq);

    fields!(Health { endpoint: String, checkup: Result<Checkup, Error> });
    implements!(Health: Clone, Debug, Eq);

    fields!(Checkup { well: bool, checks: Vec<Check> });
    implements!(Checkup: Clone, Debug, Eq);

    fields!(Check { name: String, failure: Option<String> });
    implements!(Check: Clone, Debug, Eq);
}

mod leaders {
    use api::ShardId;
    use client::leaders::Leaders;

    use super::*;

    implements!(Leaders: Debug);
    sync_fn!(Leaders::among(endpoints: usize) -> Leaders);
    sync_fn!(Leaders::endpoint(this: &Leaders, collection: &str, key: &[u8]) -> Option<usize>);
    sync_fn!(Leaders::told(
        this: &Leaders, endpoint: usize, served_by: &str, shard: ShardId, leader: &str,
    ) -> ());
    sync_fn!(Leaders::lost(this: &Leaders, endpoint: usize) -> ());
}

mod retry {
    use std::time::Duration;

    use api::Applied;
    use client::retry::{Budget, Decision, Policy, Progress, Trouble};

    use super::*;

    variants!(Trouble { Unreachable, Lost, Unavailable(Applied), Busy, Final(Applied) });
    implements!(Trouble: Copy, Debug, Eq);
    sync_fn!(Trouble::applied(this: Trouble) -> Applied);

    fields!(Progress { attempts: u32, endpoints: u32, remaining: Duration, jitter: f64 });
    implements!(Progress: Copy, Debug);

    variants!(Decision { Again(Duration), GiveUp });
    implements!(Decision: Copy, Debug, Eq);

    fields!(Policy {
        attempts_max: u32,
        pause_min: Duration,
        pause_max: Duration,
        attempt_min: Duration,
    });
    implements!(Policy: Copy, Debug, Default);
    sync_fn!(Policy::decide(this: &Policy, trouble: Trouble, progress: Progress) -> Decision);

    implements!(Budget: Copy, Debug, Default);
    sync_fn!(Budget::earn(this: &mut Budget) -> ());
    sync_fn!(Budget::spend(this: &mut Budget) -> bool);
}

mod snapshots {
    use client::Error;
    use client::snapshots::{Asked, Goal, Noted};

    use super::*;

    fields!(Asked { endpoint: String, noted: Result<Noted, Error> });
    implements!(Asked: Clone, Debug, Eq);

    fields!(Goal { gid: u32, index: u64 });
    implements!(Goal: Copy, Debug, Default, Eq, Serde);

    fields!(Noted { node: String, groups: Vec<Goal> });
    implements!(Noted: Clone, Debug, Default, Eq, Serde);
}

mod status {
    use client::Error;
    use client::cluster::Overview;
    use client::status::{
        AuthStatus, GroupStatus, NodeStatus, ReplicaState, ReplicaStatus, Seen, SnapshotStatus,
        Status, StorageStatus,
    };

    use super::*;

    fields!(Seen { endpoint: String, status: Result<Status, Error> });
    implements!(Seen: Clone, Debug, Eq);

    fields!(AuthStatus { enabled: bool, open: bool, may_be_old: bool });
    implements!(AuthStatus: Copy, Debug, Default, Eq, Serde);
    iterator_fn!(AuthStatus::warnings(this: AuthStatus) -> Iterator<&'static str>);

    fields!(GroupStatus {
        gid: u32, leader: Option<String>, term: u64, committed: u64, applied: u64, shards: usize,
        state_bytes: Option<u64>, snapshot: Option<SnapshotStatus>, replicas: Vec<ReplicaStatus>,
    });
    implements!(GroupStatus: Clone, Debug, Default, Eq, Serde);

    fields!(NodeStatus { name: String, node_id: u64, reachable: bool });
    implements!(NodeStatus: Clone, Debug, Default, Eq, Serde);

    variants!(ReplicaState { Leader, Follower, Candidate, Learner, Unknown });
    implements!(ReplicaState: Copy, Debug, Default, Eq, Serde, Display);

    fields!(ReplicaStatus { node: String, applied: Option<u64>, state: ReplicaState });
    implements!(ReplicaStatus: Clone, Debug, Default, Eq, Serde);

    fields!(SnapshotStatus { index: u64, bytes: u64, file: String });
    implements!(SnapshotStatus: Clone, Debug, Default, Eq, Serde);

    fields!(Status {
        cluster_id: String, node: String, node_id: u64, ready: bool, reason: Option<String>,
        storage: Option<StorageStatus>, nodes: Vec<NodeStatus>, groups: Vec<GroupStatus>,
        cluster: Option<Overview>, auth: Option<AuthStatus>,
    });
    implements!(Status: Clone, Debug, Default, Eq, Serde);
    sync_fn!(Status::group(this: &Status, gid: u32) -> Option<&GroupStatus>);
    sync_fn!(Status::leader(this: &Status, gid: u32) -> Option<&str>);

    fields!(StorageStatus { log_bytes: Option<u64>, free_bytes: u64, reserve_bytes: u64 });
    implements!(StorageStatus: Copy, Debug, Default, Eq, Serde);
}

mod stream {
    use bytes::Bytes;
    use client::Error;
    use client::stream::{Condition, Row, Stream, Written};

    use super::*;

    implements!(Stream: Clone, Debug);
    async_fn!(Stream::put(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send,
        value: impl Into<Bytes> + Send,
    ) -> Result<Written, Error>);
    async_fn!(Stream::put_if(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send,
        value: impl Into<Bytes> + Send, condition: Condition,
    ) -> Result<Written, Error>);
    async_fn!(Stream::append(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send,
        value: impl Into<Bytes> + Send,
    ) -> Result<Written, Error>);
    async_fn!(Stream::increment(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send, by: i64,
    ) -> Result<Written, Error>);
    async_fn!(Stream::delete(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send,
    ) -> Result<Option<Row>, Error>);
    async_fn!(Stream::get(
        this: &Stream, collection: &str, key: impl Into<Bytes> + Send,
    ) -> Result<Option<Row>, Error>);

    fields!(Row { value: Bytes, version: u64 });
    implements!(Row: Clone, Debug, Eq);

    fields!(Written { version: u64, value: Option<Bytes>, replay: bool });
    implements!(Written: Clone, Debug, Eq);

    variants!(Condition { Absent, Version(u64), Value(Bytes) });
    implements!(Condition: Clone, Debug, Eq);
}

/// The types of `api` that the library's fields and signatures have, but that it does not export.
mod api_types {
    use std::collections::BTreeMap;

    use api::backup::{BackupId, Collection, Manifest};
    use api::reshard::Watermark;
    use api::rights::{Binding, Listed, Role, Switch, Token, TokenHash, TokenId};
    use api::{Applied, ClusterId};

    use super::*;

    variants!(Applied { No, Unknown });
    implements!(Applied: Copy, Debug, Eq);

    fields!(Manifest {
        id: BackupId, cluster: ClusterId, taken_ms: u64, collections: Vec<Collection>,
        next_collection: u32, watermark: Watermark, switch: Option<Switch>,
        roles: BTreeMap<String, Role>, tokens: Vec<Token>, certificates: BTreeMap<String, Binding>,
    });
    implements!(Manifest: Clone, Debug, Default, Eq, Serde);

    fields!(Collection { name: String, id: u32, indexed: bool });
    implements!(Collection: Clone, Debug, Eq, Serde);

    const _: fn([u8; 16]) -> ClusterId = ClusterId;
    implements!(ClusterId:
        Copy, Debug, Default, Ord, Hash, Serde, Display, FromStr, TryFrom<&'static [u8]>,
    );

    fields!(Watermark { sequence: u64, time_ms: u64 });
    implements!(Watermark: Copy, Debug, Default, Eq, Serde);

    fields!(Switch { since_ms: u64, version: u64, narrowed: bool });
    implements!(Switch: Copy, Debug, Eq, Serde);

    fields!(Token {
        hash: TokenHash, name: String, role: String, created_ms: u64, expires_ms: Option<u64>,
        last_used_ms: Option<u64>,
    });
    implements!(Token: Clone, Debug, Eq, Serde);
    sync_fn!(Token::listed(this: &Token) -> Listed);
    sync_fn!(Token::secret(bits: [u8; 32]) -> String);
    sync_fn!(Token::has_expired(this: &Token, now_ms: u64) -> bool);

    const _: fn([u8; 32]) -> TokenHash = TokenHash;
    implements!(TokenHash:
        Copy, Debug, Default, Ord, Hash, Serde, Display, FromStr, TryFrom<&'static [u8]>,
    );
    sync_fn!(TokenHash::of(secret: impl AsRef<[u8]>) -> TokenHash);
    sync_fn!(TokenHash::id(this: &TokenHash) -> TokenId);
}
