//! Serves `/v1/collections`: the list of collections, their settings and sizes, and compaction.

use api::collection::{History, Layout, Retention, Settings};
use api::quota::QuotaUsage;
use api::service::{Ack, Description, RequestError};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use super::fields::Nullable;
use crate::http::body::Kind;
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::reply::Reply;
use crate::request::Request;

/// The settings of a new collection.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "CollectionRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCollection {
    /// The layout. The default is `hashed`.
    layout: Option<Layout>,
    /// How much history to keep. `null` disables it, which only a hashed collection allows.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<HistoryLimits>"))]
    history: Nullable<HistoryLimits>,
}

/// A change of one of a collection's settings.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("minProperties" = 1, "maxProperties" = 1)))]
#[serde(deny_unknown_fields)]
pub(crate) struct CollectionChange {
    /// How much history to keep. `null` disables it, which only a hashed collection allows.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<HistoryLimits>"))]
    history: Nullable<HistoryLimits>,
    /// The quota. `null` removes it. Requires `admin` on everything.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<u64>", range(min = 1)))]
    quota_bytes: Nullable<u64>,
}

/// The limits on a collection's history. A missing field takes the default of the layout.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct HistoryLimits {
    /// The size of the history.
    #[serde(default, deserialize_with = "json::present")]
    #[cfg_attr(
        test,
        schemars(with = "u64", range(min = 1), skip_serializing_if = "Option::is_none")
    )]
    max_bytes: Option<u64>,
    /// The age of the oldest change. `null` means no limit.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<u64>", range(min = 1)))]
    max_age_ms: Nullable<u64>,
}

/// A compaction of an ordered collection's history.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Compaction {
    /// The oldest revision that remains readable.
    revision: u64,
}

/// A collection's name and layout.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CollectionName {
    /// The collection's name.
    name: String,
    /// Its layout.
    layout: Layout,
}

/// The collections in which the principal may read or write some row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CollectionList {
    /// The collections, in the order of their names.
    collections: Vec<CollectionName>,
}

/// A collection's settings and size.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CollectionInfo {
    #[serde(flatten)]
    name: CollectionName,
    /// The limits on its history, or `null` if it keeps none.
    history: Option<Retention>,
    /// The number of rows.
    rows: u64,
    /// The length of their keys and values.
    bytes: u64,
    /// The size of the history.
    history_bytes: u64,
    /// The quota and its usage, if the collection has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<QuotaUsage>,
    /// The current revision of an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// The oldest revision of an ordered collection that can be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_revision: Option<u64>,
    /// The number of leases in an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    leases: Option<u64>,
}

/// Handles `GET /v1/collections`.
pub(crate) async fn list(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let listed = request.run(|guard, call| async move {
        let all = guard.list_collections(call).await?.into_iter();
        let collections = all.map(|(name, layout)| CollectionName { name, layout }).collect();
        Ok(Reply::json(&CollectionList { collections }))
    });
    listed.await
}

/// Handles `GET /v1/collections/C`.
pub(crate) async fn describe(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let name = request.collection()?;
    let described = request.run(|guard, call| async move {
        let description = guard.describe_collection(call, name.clone()).await?;
        let Description { settings, stats, revision, .. } = description;
        Ok(Reply::json(&CollectionInfo {
            name: CollectionName { name, layout: settings.layout },
            history: settings.retention(),
            rows: stats.rows,
            bytes: stats.bytes,
            history_bytes: stats.history_bytes,
            quota: description.quota(),
            revision,
            oldest_revision: revision.and(Some(stats.oldest_revision)),
            leases: revision.and(Some(stats.leases)),
        }))
    });
    described.await
}

/// Handles `PUT /v1/collections/C`. Without settings, it accepts a collection of either layout.
pub(crate) async fn create(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let name = request.collection()?;
    let body = request.body(Kind::Json).await?;
    let new: NewCollection = json::object_or_none(&body, r#"{"layout": "ordered"}"#)?;
    let layout = new.layout.unwrap_or_default();
    let history = new.history.map(|limits| history(limits, layout, &name)).transpose()?;
    let settings = (new.layout.is_some() || history.is_some())
        .then(|| Settings { layout, history: history.unwrap_or_default() });
    let created = request.run(|guard, call| async move {
        let created = guard.create_collection(call.clone(), name.clone(), settings).await?;
        let layout = match settings {
            None if !created.is_new => guard.collection_settings(call, name.clone()).await?.layout,
            _ => created.layout,
        };
        let status = if created.is_new { StatusCode::CREATED } else { StatusCode::OK };
        Ok(Reply::json(&CollectionName { name, layout }).status(status).replay(created.replay))
    });
    created.await
}

/// Handles `PATCH /v1/collections/C`.
pub(crate) async fn change(mut request: Request<'_>) -> Result<Reply, HttpError> {
    const EXAMPLE: &str = r#"{"history": {"max_age_ms": 60000}}"#;
    request.query(&[])?;
    let name = request.collection()?;
    let change: CollectionChange = json::object(&request.body(Kind::Json).await?, EXAMPLE)?;
    let changed = request.run(|guard, call| async move {
        match (change.history, change.quota_bytes) {
            (Nullable::Given(limits), Nullable::Absent) => {
                let layout = guard.layout_to_administer(call.clone(), name.clone()).await?;
                let history = history(limits, layout, &name)?;
                guard.set_history(call, name, history).await.map(done)
            }
            (Nullable::Absent, Nullable::Given(bytes)) => {
                guard.set_quota(call, name, bytes).await.map(done)
            }
            _ => Err(json::wrong("give either history or quota_bytes", EXAMPLE)),
        }
    });
    changed.await
}

/// Handles `DELETE /v1/collections/C`.
pub(crate) async fn delete(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.reject_body().await?;
    request.query(&[])?;
    let name = request.collection()?;
    request
        .run(|guard, call| async move { guard.drop_collection(call, name).await.map(done) })
        .await
}

/// Handles `POST /v1/collections/C/compact`.
pub(crate) async fn compact(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let name = request.collection()?;
    let Compaction { revision } =
        json::object(&request.body(Kind::Json).await?, r#"{"revision": 7}"#)?;
    request
        .run(|guard, call| async move { guard.compact(call, name, revision).await.map(done) })
        .await
}

/// The response to a change that has no result of its own.
pub(super) fn done(ack: impl Into<Ack>) -> Reply {
    Reply::bare(StatusCode::NO_CONTENT).replay(ack.into().replay)
}

/// Completes the limits with the layout's defaults. `None` disables history.
fn history(
    limits: Option<HistoryLimits>,
    layout: Layout,
    name: &str,
) -> Result<History, HttpError> {
    let Some(HistoryLimits { max_bytes, max_age_ms }) = limits else {
        if layout == Layout::Ordered {
            let required = RequestError::HistoryRequired { collection: name.to_owned() };
            return Err(HttpError::from_service(&required, false));
        }
        return Ok(History::Disabled);
    };
    let default = layout.default_retention();
    let max_bytes = max_bytes.unwrap_or(default.max_bytes);
    let max_age_ms = max_age_ms.map(|given| given).unwrap_or(default.max_age_ms);
    if max_bytes == 0 || max_age_ms == Some(0) {
        return Err(HttpError::bad_request("max_bytes and max_age_ms must be positive"));
    }
    Ok(History::Kept(Retention { max_bytes, max_age_ms }))
}
