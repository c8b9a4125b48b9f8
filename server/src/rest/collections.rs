//! Serves `/v1/collections`: the list of collections, their settings and sizes, and compaction.

pub(crate) mod settings;

use api::collection::{History, Layout, Retention, Settings};
use api::quota::QuotaUsage;
use api::service::{Ack, Configured, Description, RequestError};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use self::settings::SettingsBody;
use crate::http::body::Kind;
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::reply::Reply;
use crate::request::Request;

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

/// A collection in a list. Its settings are present only if they were requested and are set.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedCollection {
    #[serde(flatten)]
    name: CollectionName,
    /// The limits on its history, or `null` if history was turned off.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistorySetting>,
    /// Its quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<u64>,
}

/// The limits on a history, or `null` for none.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct HistorySetting(Option<Retention>);

/// The collections in which the principal may read or write some row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CollectionList {
    /// The collections, in the order of their names.
    collections: Vec<ListedCollection>,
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
    let has_settings = request.query(&["settings"])?.flag("settings")?;
    let listed = request.run(|guard, call| async move {
        let collections = if has_settings {
            guard.list_settings(call).await?.into_iter().map(with_settings).collect()
        } else {
            let all = guard.list_collections(call).await?.into_iter();
            let names = all.map(|(name, layout)| CollectionName { name, layout });
            names.map(|name| ListedCollection { name, history: None, quota_bytes: None }).collect()
        };
        Ok(Reply::json(&CollectionList { collections }))
    });
    listed.await
}

fn with_settings(Configured { name, settings, quota_bytes }: Configured) -> ListedCollection {
    let is_set = settings.history != History::Unset;
    ListedCollection {
        name: CollectionName { name, layout: settings.layout },
        history: is_set.then(|| HistorySetting(settings.retention())),
        quota_bytes,
    }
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
    let new: SettingsBody = json::object_or_none(&body, r#"{"layout": "ordered"}"#)?;
    json::expect_name(new.name.as_deref(), &name)?;

    let layout = new.layout.unwrap_or_default();
    let history = new.history(layout, &name)?;
    let quota_bytes = new.quota_bytes()?.flatten();
    let settings = (new.layout.is_some() || history.is_some())
        .then(|| Settings { layout, history: history.unwrap_or_default() });

    let created = request.run(|guard, call| async move {
        let created = match quota_bytes {
            Some(bytes) => {
                guard.create_with_quota(call.clone(), name.clone(), settings, bytes).await
            }
            None => guard.create_collection(call.clone(), name.clone(), settings).await,
        }?;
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
    let change: SettingsBody = json::object(&request.body(Kind::Json).await?, EXAMPLE)?;
    json::expect_name(change.name.as_deref(), &name)?;
    let quota_bytes = change.quota_bytes()?;

    let changed = request.run(|guard, call| async move {
        let mut history = None;
        if change.layout.is_some() || change.has_history() {
            let current = guard.settings_to_administer(call.clone(), name.clone()).await?;
            let layout = current.layout;
            if change.layout.is_some_and(|given| given != layout) {
                let mismatch = RequestError::LayoutMismatch { collection: name, layout };
                return Err(HttpError::from_service(&mismatch, false));
            }
            history = change.history(layout, &name)?;

            // A description shows a history that was never set like one that was turned off.
            let is_unset = current.history == History::Unset;
            if change.is_description() && is_unset && history == Some(History::Disabled) {
                history = None;
            }
        }

        let changed = match (history, quota_bytes) {
            (Some(history), Some(bytes)) => guard.configure(call, name, history, bytes).await?,
            (Some(history), None) => guard.set_history(call, name, history).await?,
            (None, Some(bytes)) => guard.set_quota(call, name, bytes).await?,
            (None, None) if change.is_description() => {
                return Ok(Reply::bare(StatusCode::NO_CONTENT));
            }
            (None, None) => return Err(json::wrong("give history or quota_bytes", EXAMPLE)),
        };
        Ok(done(changed))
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
