//! The JSON bodies of the cluster routes, and their conversion to admin operations.

use api::ShardSet;
use api::cluster::{AdminOp, Group, Node, Setting};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use crate::http::error::HttpError;
use crate::http::json::{object, object_or_none, wrong};

/// All nodes of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NodeList {
    /// The nodes, ordered by id.
    pub(super) nodes: Vec<Node>,
}

/// All groups of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GroupList {
    /// The meta group and the data groups.
    pub(super) groups: Vec<Group>,
}

/// The number of replicas of a group.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Replicas(#[cfg_attr(test, schemars(range(min = 1, max = api::limits::NODES_MAX)))] usize);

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
}

/// Distinguishes `null` from an absent field.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(json: D) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}

/// A request to add a data group.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewGroup {
    /// The number of replicas. The default is `cluster.replicas`.
    replicas: Option<Replicas>,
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
        Shards::Several(shards) => Vec::from_iter(shards.iter().map(u64::to_string)).join(","),
    };
    let shards: ShardSet = list.parse().map_err(Error::custom)?;
    if shards.is_empty() { Err(Error::custom("the body names no shard")) } else { Ok(shards) }
}

pub(super) fn settings(body: &[u8]) -> Result<AdminOp, HttpError> {
    let example = r#"{"replicas":3,"replace_after_ms":null}"#;
    let patch: SettingsChange = object(body, example)?;
    let mut settings = Vec::from_iter(patch.replicas.map(|it| Setting::Replicas(it.0)));
    settings.extend(patch.replace_after_ms.map(Setting::ReplaceAfterMs));
    if settings.is_empty() {
        return Err(wrong("the body names no setting", example));
    }
    Ok(AdminOp::Set(settings))
}

pub(super) fn new_group(body: &[u8]) -> Result<AdminOp, HttpError> {
    object_or_none(body, r#"{"replicas":3}"#)
        .map(|NewGroup { replicas }| AdminOp::AddGroup { replicas: replicas.map(|it| it.0) })
}

pub(super) fn pin(body: &[u8]) -> Result<AdminOp, HttpError> {
    let Pin { shards, to } = object(body, r#"{"shards":"17,40-63","to":3}"#)?;
    Ok(AdminOp::Pin { shards, to })
}

pub(super) fn unpin(body: &[u8]) -> Result<AdminOp, HttpError> {
    object(body, r#"{"shards":"17,40-63"}"#).map(|Unpin { shards }| AdminOp::Unpin(shards))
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
