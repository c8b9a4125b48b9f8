//! The audit log, which records who has administered the cluster.
//!
//! A meta command may name its [`Actor`]. The meta group stores such a command in the transaction
//! that applies it, so each change has exactly one record, whichever nodes fail. What happens
//! outside of the meta group is reported to it afterwards, as an [`Act`].

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Change, wire};
use crate::activity::LogOverride;
use crate::backup::BackupId;
use crate::collection;
use crate::reshard::{NewGroup, Reshard};
use crate::topology::{self, State, Topology};
use crate::{ClusterId, GroupId, MetaOperation, encode_enum};

/// Where a page of the audit log starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// After the record with this number.
    After(u64),
    /// This many records before the end.
    Last(u64),
}

/// The latest time that RFC 3339 can represent.
const TIME_MAX_MS: u64 = 253_402_300_799_999;

/// The sender of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Actor {
    /// `token:NAME`, `user:NAME`, `cert:NAME`, `operator:NAME`, `node:NAME` or `anonymous`.
    pub principal: String,
    /// The client's address, even if it connected through the proxy.
    pub address: String,
    /// The node that received the request.
    pub node: String,
}

/// An administrative act that does not change the meta group. It is stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "action", content = "detail")]
pub enum Act {
    /// Discarded the history of a collection.
    Compact {
        /// The collection's name.
        name: String,
        /// The oldest revision that remains.
        revision: u64,
    },
    /// The same through etcd's API, whose clients do it every few minutes.
    EtcdCompact {
        /// The collection's name.
        name: String,
        /// The oldest revision that remains.
        revision: u64,
    },
    /// Started to download an etcd snapshot.
    EtcdSnapshot {
        /// The collection's name.
        name: String,
        /// The snapshot's revision.
        revision: u64,
    },
    /// Started a bulk load.
    BeginLoad {
        /// The collection's name.
        name: String,
        /// The revision of the source.
        revision: u64,
    },
    /// Completed a bulk load.
    FinishLoad {
        /// The collection's name.
        name: String,
        /// The number of rows.
        rows: u64,
    },
    /// Started a backup that was not scheduled.
    Backup {
        /// The backup's id.
        id: BackupId,
    },
    /// Created this cluster from a backup.
    Restore {
        /// The backup's id.
        id: BackupId,
        /// The cluster that was backed up.
        cluster: ClusterId,
        /// When the backup was taken, in milliseconds since 1970.
        taken_ms: u64,
    },
    /// Had a node take Raft snapshots.
    TakeSnapshots,
    /// Had the leaders spread evenly over the nodes.
    BalanceLeaders,
    /// Changed what a node logs.
    SetLog(LogOverride),
}

impl Act {
    /// Returns how long a principal's further acts of this kind get no record, if that is so.
    pub fn quiet_period(&self) -> Option<Duration> {
        matches!(self, Self::EtcdCompact { .. }).then_some(Duration::from_secs(3_600))
    }

    /// Returns the action and the detail of the act's record.
    pub fn describe(&self, outcome: ActOutcome) -> (String, Value) {
        let mut fields = json!(self);
        let mut take = |name| fields.get_mut(name).map(Value::take).unwrap_or_default();
        let action = take("action").as_str().unwrap_or_default().to_owned();
        let mut detail = take("detail");
        if let (ActOutcome::Unknown, Some(detail)) = (outcome, detail.as_object_mut()) {
            detail.insert("outcome".to_owned(), "unknown".into());
        }
        (action, detail)
    }
}

/// Whether an [`Act`] has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActOutcome {
    /// It has.
    Done,
    /// Its request has failed, and it may have.
    Unknown,
}

encode_enum!(ActOutcome { 1 => Done, 2 => Unknown });

/// One line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AuditRecord"))]
pub struct Record {
    /// The record's sequence number, starting at 1.
    pub number: u64,
    /// The meta group's time of the change, in RFC 3339 format.
    pub time: String,
    /// The sender of the change.
    #[serde(flatten)]
    pub actor: Actor,
    /// The kind of change, such as `create_token`.
    pub action: String,
    /// The change's arguments. They never include a secret or a whole hash.
    pub detail: Value,
}

impl Record {
    /// Creates the record of an operation. `group` is the group that it created, if any.
    pub fn new(
        (number, time_ms): (u64, u64),
        actor: Actor,
        (operation, group): (&MetaOperation, GroupId),
        topology: &Topology,
    ) -> Self {
        let time = time_text(time_ms);
        let (action, detail) = match operation {
            MetaOperation::Report { act, outcome } => {
                let (action, detail) = act.describe(*outcome);
                return Self { number, time, actor, action, detail };
            }
            MetaOperation::CreateCollection { name } => ("create_collection", named(name)),
            MetaOperation::BeginDrop { name } => ("drop_collection", named(name)),
            MetaOperation::Auth(change) => describe_auth(change),
            MetaOperation::Change(change) => describe_nodes(change, topology),
            MetaOperation::Reshard(change) => describe_groups(change, group),
            MetaOperation::Collection(collection::CatalogChange::Create { name, settings }) => {
                ("create_collection", json!({"name": name, "settings": settings}))
            }
            MetaOperation::Collection(collection::CatalogChange::SetHistory {
                name,
                history,
                ..
            }) => ("set_history", json!({"name": name, "history": history})),
            MetaOperation::Collection(collection::CatalogChange::SetQuota { name, bytes }) => {
                ("set_quota", json!({"name": name, "quota_bytes": bytes}))
            }
            _ => INTERNAL,
        };
        Self { number, time, actor, action: action.to_owned(), detail }
    }
}

/// The action and detail of steps that the cluster takes by itself, which have no actor.
const INTERNAL: (&str, Value) = ("internal", Value::Null);

/// Formats milliseconds since 1970 as RFC 3339, in UTC.
pub fn time_text(time_ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time_ms.min(TIME_MAX_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

fn named(name: &str) -> Value {
    json!({"name": name})
}

/// Returns the action and the detail of a change of the auth store.
pub fn describe_auth(change: &Change) -> (&'static str, Value) {
    match change {
        Change::Enable { hash, closed } => ("enable", json!({"id": hash.id(), "closed": closed})),
        Change::PutRole { name, change, replace } => {
            let rules = Vec::from_iter(change.rules.iter().map(wire::Rule::from));
            let limits = &change.limits;
            (
                "put_role",
                json!({"name": name, "rules": rules, "limits": limits, "replace": replace}),
            )
        }
        Change::DeleteRole(name) => ("delete_role", named(name)),
        Change::CreateToken { hash, role, name, ttl_ms } => {
            ("create_token", json!({"id": hash.id(), "role": role, "name": name, "ttl_ms": ttl_ms}))
        }
        Change::RevokeToken(id) => ("revoke_token", json!({"id": id})),
        Change::PutCertificate { name, role } => ("put_cert", json!({"name": name, "role": role})),
        Change::DeleteCertificate(name) => ("delete_cert", named(name)),
        Change::PutUser { name, change } => {
            let sets_password = change.password.is_some();
            ("put_user", json!({"name": name, "role": change.role, "sets_password": sets_password}))
        }
        Change::DeleteUser(name) => ("delete_user", named(name)),
        Change::Used(ids) => ("note_use", json!({"tokens": ids.len()})),
    }
}

fn describe_nodes(change: &topology::TopologyChange, topology: &Topology) -> (&'static str, Value) {
    match change {
        topology::TopologyChange::Set(settings) => ("set_cluster", json!({"settings": settings})),
        topology::TopologyChange::Configure { settings, placement } => {
            let mut all: Vec<_> = settings.iter().map(|setting| json!(setting)).collect();
            all.extend(placement.iter().map(|setting| json!(setting)));
            ("set_cluster", json!({"settings": all}))
        }
        // The cluster raises its version without an actor, and so without a record.
        topology::TopologyChange::RaiseTo(level) => ("finish_upgrade", json!({"level": level})),
        topology::TopologyChange::Register { member, .. } => ("join_node", named(&member.name)),
        topology::TopologyChange::Shrink(node) => describe_nodes(
            &topology::TopologyChange::Mark { node: *node, state: State::Draining },
            topology,
        ),
        topology::TopologyChange::Mark { node, state } => {
            let action = match state {
                State::Active => "undrain_node",
                State::Draining => "drain_node",
                State::Leaving | State::Removed => "remove_node",
            };
            let name = topology.nodes.get(node).map(|node| &node.member.name);
            (action, json!({"name": name, "node_id": node}))
        }
        _ => INTERNAL,
    }
}

fn describe_groups(change: &Reshard, made: GroupId) -> (&'static str, Value) {
    match change {
        Reshard::AddGroup(NewGroup { size, collection: None, .. }) => {
            ("add_group", json!({"group": made, "replicas": size}))
        }
        Reshard::AddGroup(NewGroup { size, collection: Some(name), .. }) => {
            ("add_group", json!({"group": made, "replicas": size, "for": name}))
        }
        Reshard::RemoveGroup { group, last } => {
            ("remove_group", json!({"group": group, "last": last}))
        }
        Reshard::KeepGroup(group) => ("keep_group", json!({"group": group})),
        Reshard::Pin { shards, to: Some(to) } => ("pin", json!({"shards": shards, "group": to})),
        Reshard::Pin { shards, to: None } => ("unpin", json!({"shards": shards})),
        _ => INTERNAL,
    }
}
