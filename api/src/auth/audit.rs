//! Audit: who changed rights, nodes, groups and collections, when, and from where?
//!
//! A meta command may name its [`Actor`]. The meta group keeps such a command in the transaction
//! in which it takes effect, so there is one record of each change, whichever nodes die.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Change;
use crate::reshard::Reshard;
use crate::topology::{self, State, Topology};
use crate::{GroupId, MetaOperation};

/// The last time that RFC 3339 can show.
const TIME_MAX_MS: u64 = 253_402_300_799_999;

/// Who asks for a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// `token:NAME`, `cert:NAME`, `operator:NAME`, `node:NAME` or `anonymous`.
    pub principal: String,
    /// From where: the client's address, also behind the proxy.
    pub address: String,
    /// The node that took the request.
    pub node: String,
}

/// One line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Counts the records, from 1.
    pub number: u64,
    /// When, by the meta group's time.
    pub time: String,
    /// Who.
    #[serde(flatten)]
    pub actor: Actor,
    /// What, such as `create_token`.
    pub action: String,
    /// To what. Never a secret or a whole hash.
    pub detail: Value,
}

impl Record {
    /// The record of an operation. `group` is the one that it made, if it made one.
    #[must_use]
    pub fn new(
        (number, time_ms): (u64, u64),
        actor: Actor,
        (operation, group): (&MetaOperation, GroupId),
        topology: &Topology,
    ) -> Self {
        let (action, detail) = match operation {
            MetaOperation::CreateCollection { name } => ("create_collection", named(name)),
            MetaOperation::BeginDrop { name } => ("drop_collection", named(name)),
            MetaOperation::Auth(change) => of_rights(change),
            MetaOperation::Change(change) => of_nodes(change, topology),
            MetaOperation::Reshard(change) => of_groups(change, group),
            _ => INTERNAL,
        };
        Self { number, time: time_text(time_ms), actor, action: action.to_owned(), detail }
    }
}

/// Of steps that the cluster takes by itself, and that no node names an actor for.
const INTERNAL: (&str, Value) = ("internal", Value::Null);

/// Milliseconds since 1970 as RFC 3339 writes them, in UTC.
#[must_use]
pub fn time_text(time_ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time_ms.min(TIME_MAX_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

fn named(name: &str) -> Value {
    json!({"name": name})
}

/// The action and the detail of a change of the rights.
#[must_use]
pub fn of_rights(change: &Change) -> (&'static str, Value) {
    match change {
        Change::Enable { hash, closed } => ("enable", json!({"id": hash.id(), "closed": closed})),
        Change::PutRole { name, change, replace } => {
            let (rules, limits) = (&change.rules, &change.limits);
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
        Change::Used(ids) => ("note_use", json!({"tokens": ids.len()})),
    }
}

fn of_nodes(change: &topology::Change, topology: &Topology) -> (&'static str, Value) {
    match change {
        topology::Change::Set(settings) => ("set_cluster", json!({"settings": settings})),
        topology::Change::Register { member, .. } => ("join_node", named(&member.name)),
        topology::Change::Shrink(node) => {
            of_nodes(&topology::Change::Mark { node: *node, state: State::Draining }, topology)
        }
        topology::Change::Mark { node, state } => {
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

fn of_groups(change: &Reshard, made: GroupId) -> (&'static str, Value) {
    match change {
        Reshard::AddGroup { size, .. } => ("add_group", json!({"group": made, "replicas": size})),
        Reshard::RemoveGroup { group, last } => {
            ("remove_group", json!({"group": group, "last": last}))
        }
        Reshard::KeepGroup(group) => ("keep_group", json!({"group": group})),
        Reshard::Pin { shards, to: Some(to) } => ("pin", json!({"shards": shards, "group": to})),
        Reshard::Pin { shards, to: None } => ("unpin", json!({"shards": shards})),
        _ => INTERNAL,
    }
}
