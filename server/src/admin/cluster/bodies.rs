//! The JSON bodies of the cluster routes, and their conversion to admin operations.

use api::ShardSet;
use api::cluster::{AdminOp, AdminRequest, FullOverview, Group, Node, PlacementChange, Setting};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use crate::http::error::HttpError;
use crate::http::json::{object, object_or_none, present, wrong};

/// All nodes of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NodeList {
    /// The nodes, ordered by id.
    nodes: Vec<ListedNode>,
}

/// A node of the cluster, with its zone.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedNode {
    #[serde(flatten)]
    node: Node,
    /// The zone that the cluster has recorded for the node, if any.
    zone: Option<String>,
}

impl NodeList {
    pub(super) fn new(full: FullOverview) -> Self {
        let zones = full.placement.node_zones;
        let listed = |node: Node| ListedNode { zone: zones.get(&node.name).cloned(), node };
        Self { nodes: full.overview.nodes.into_iter().map(listed).collect() }
    }
}

/// All groups of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GroupList {
    /// The meta group and the data groups.
    groups: Vec<ListedGroup>,
}

/// A group of the cluster, and whether it is dedicated.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedGroup {
    #[serde(flatten)]
    group: Group,
    /// Whether the group takes only the shards that are pinned to it.
    dedicated: bool,
}

impl GroupList {
    pub(super) fn new(full: FullOverview) -> Self {
        let dedicated = full.placement.dedicated_groups;
        let listed =
            |group: Group| ListedGroup { dedicated: dedicated.contains(&group.gid), group };
        Self { groups: full.overview.groups.into_iter().map(listed).collect() }
    }
}

/// The number of replicas of a group.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Replicas(#[cfg_attr(test, schemars(range(min = 1, max = api::limits::REPLICAS_MAX)))] usize);

/// A change of the cluster settings. A setting that is absent keeps its value.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(extend("minProperties" = 1)))]
#[serde(deny_unknown_fields)]
pub(crate) struct SettingsChange {
    /// The number of replicas per group.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schemars(with = "Replicas"))]
    replicas: Option<Replicas>,
    /// How long a node may be unreachable before it is replaced. `null` means never.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schemars(range(min = api::limits::REPLACE_AFTER_MIN_MS)))]
    replace_after_ms: Option<Option<u64>>,
    /// The zone in which leaders are preferred. `null` or an empty string clears it.
    #[serde(default, deserialize_with = "present")]
    leader_zone: Option<Option<String>>,
    /// Whether the cluster adds groups as nodes join, and spreads ordered collections over them.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schemars(with = "bool"))]
    auto_groups: Option<bool>,
}

/// A request to add a data group.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "GroupRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewGroup {
    /// The number of replicas. The default is `cluster.replicas`.
    replicas: Option<Replicas>,
    /// An ordered collection that gets the group to itself. Such a request is safe to repeat.
    #[serde(rename = "for")]
    collection: Option<String>,
}

/// A request to move shards to a group, and to keep them there.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Pin {
    /// The shards to pin.
    #[serde(deserialize_with = "shards")]
    #[cfg_attr(test, schemars(with = "Shards"))]
    shards: ShardSet,
    /// The target group's id.
    #[cfg_attr(test, schemars(range(max = u32::MAX)))]
    to: u32,
}

/// A request to let shards move again.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Unpin {
    /// The shards to unpin.
    #[serde(deserialize_with = "shards")]
    #[cfg_attr(test, schemars(with = "Shards"))]
    shards: ShardSet,
}

/// One or more shards.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "shards must be a string, a shard's number or an array of numbers")]
enum Shards {
    /// A list such as `17,40-63`.
    List(#[cfg_attr(test, schemars(regex(pattern = "^[0-9, -]*[0-9][0-9, -]*$")))] String),
    One(#[cfg_attr(test, schemars(with = "api::ShardId"))] u64),
    Several(#[cfg_attr(test, schemars(with = "Vec<api::ShardId>", length(min = 1)))] Vec<u64>),
}

/// Parses a set of at least one shard.
fn shards<'de, D: Deserializer<'de>>(json: D) -> Result<ShardSet, D::Error> {
    let list = match Shards::deserialize(json)? {
        Shards::List(list) => list,
        Shards::One(shard) => shard.to_string(),
        Shards::Several(shards) => shards.iter().map(u64::to_string).collect::<Vec<_>>().join(","),
    };
    let shards: ShardSet = list.parse().map_err(Error::custom)?;
    if shards.is_empty() { Err(Error::custom("the body names no shard")) } else { Ok(shards) }
}

pub(super) fn settings(body: &[u8]) -> Result<AdminRequest, HttpError> {
    let example = r#"{"replicas":3,"replace_after_ms":null}"#;
    let patch: SettingsChange = object(body, example)?;
    let mut settings = Vec::new();
    settings.extend(patch.replicas.map(|count| Setting::Replicas(count.0)));
    settings.extend(patch.replace_after_ms.map(Setting::ReplaceAfterMs));
    let mut placement = PlacementChange::default();
    placement.leader_zone = patch.leader_zone.map(|zone| zone.filter(|name| !name.is_empty()));
    placement.auto_groups = patch.auto_groups;
    if settings.is_empty() && placement.is_empty() {
        return Err(wrong("the body names no setting", example));
    }
    Ok(AdminRequest::set(settings, placement))
}

pub(super) fn new_group(body: &[u8]) -> Result<AdminRequest, HttpError> {
    let group: NewGroup = object_or_none(body, r#"{"replicas":3}"#)?;
    let replicas = group.replicas.map(|replicas| replicas.0);
    Ok(match group.collection {
        Some(collection) => AdminRequest::dedicate(collection, replicas),
        None => AdminOp::AddGroup { replicas }.into(),
    })
}

pub(super) fn pin(body: &[u8]) -> Result<AdminRequest, HttpError> {
    let Pin { shards, to } = object(body, r#"{"shards":"17,40-63","to":3}"#)?;
    Ok(AdminOp::Pin { shards, to }.into())
}

pub(super) fn unpin(body: &[u8]) -> Result<AdminRequest, HttpError> {
    object(body, r#"{"shards":"17,40-63"}"#).map(|Unpin { shards }| AdminOp::Unpin(shards).into())
}

/// Checks that the body is empty, for an operation that the path and query fully specify.
pub(super) fn nothing(body: &[u8]) -> Result<(), HttpError> {
    if matches!(body.trim_ascii(), b"" | b"{}") {
        return Ok(());
    }
    Err(HttpError::bad_request("this route takes no body; dry_run and wait are query parameters"))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_cluster_bodies() {
        let seeds = [
            r#"{"replicas":3,"replace_after_ms":null}"#,
            r#"{"shards":"17,40-63","to":3}"#,
            r#"{"shards":[1,2]}"#,
            r#"{"leader_zone":"a","auto_groups":true}"#,
            r#"{"for":"events"}"#,
        ];
        let long = "x".repeat(2000);
        let words = ["{", "}", "[", "]", ":", ",", "\"", "\\", "{},", "0,", "null", "-1", &long];
        let target = Target::new("cluster bodies", seeds).words(words);
        target.memory(|bytes| 128 * bytes + (64 << 10)).run(|input| {
            let taken = [settings, new_group, pin, unpin].map(|parse| {
                let parsed = input.decode(parse);
                parsed.map_or_else(|error| Taken::refused(error.text), |_| Taken::Read)
            });
            if taken.contains(&Taken::Read) { Taken::Read } else { Taken::Refused }
        });
    }
}
