//! Parses the JSON bodies of admin operations.

use api::ShardSet;
use api::cluster::{AdminOp, Setting};
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use crate::http::error::HttpError;
use crate::http::json::{object, object_or_none, wrong};

/// A change of the cluster settings. A setting that is absent keeps its value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Patch {
    #[serde(default, deserialize_with = "present")]
    replicas: Option<usize>,
    #[serde(default, deserialize_with = "present")]
    replace_after_ms: Option<Option<u64>>,
}

/// Distinguishes `null` from an absent field.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(json: D) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewGroup {
    replicas: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pin {
    #[serde(deserialize_with = "shards")]
    shards: ShardSet,
    to: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Unpin {
    #[serde(deserialize_with = "shards")]
    shards: ShardSet,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "shards must be a string, a shard's number or an array of numbers")]
enum Shards {
    List(String),
    One(u64),
    Several(Vec<u64>),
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
    let patch: Patch = object(body, example)?;
    let mut settings = Vec::from_iter(patch.replicas.map(Setting::Replicas));
    settings.extend(patch.replace_after_ms.map(Setting::ReplaceAfterMs));
    if settings.is_empty() {
        return Err(wrong("the body names no setting", example));
    }
    Ok(AdminOp::Set(settings))
}

pub(super) fn new_group(body: &[u8]) -> Result<AdminOp, HttpError> {
    object_or_none(body, r#"{"replicas":3}"#)
        .map(|NewGroup { replicas }| AdminOp::AddGroup { replicas })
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
