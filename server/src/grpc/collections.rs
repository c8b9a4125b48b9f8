//! Implements the service `rdb.v1.Collections`.

use api::collection::{History, Layout, Retention, Settings};
use api::service::{Created, Description};
use api::wire::kv;
use api::wire::kv::collections_server::Collections;
use api::wire::kv::history::Age;
use api::wire::kv::list_collections_response::Entry;
use tonic::Request;

use crate::grpc::call::{GrpcCall, GrpcResult};
use crate::grpc::fields::{ack, collection};
use crate::http::error::HttpError;

#[tonic::async_trait]
impl Collections for GrpcCall {
    async fn create(
        &self,
        request: Request<kv::CreateCollectionRequest>,
    ) -> GrpcResult<kv::CreateCollectionResponse> {
        self.change("collection", request, |guard, call, message| async move {
            let settings = settings(&message)?;
            let name = collection(message.collection)?;
            let Created { is_new, layout: wanted, replay } =
                guard.create_collection(call.clone(), name.clone(), settings).await?;
            let found = match settings {
                None if !is_new => guard.collection_settings(call, name).await?.layout,
                _ => wanted,
            };
            let layout = layout(found);
            Ok(kv::CreateCollectionResponse { created: is_new, layout, replay })
        })
        .await
    }

    async fn delete(&self, request: Request<kv::DeleteCollectionRequest>) -> GrpcResult<kv::Ack> {
        self.change("collection", request, |guard, call, message| async move {
            guard.drop_collection(call, collection(message.collection)?).await.map(ack)
        })
        .await
    }

    async fn list(
        &self,
        request: Request<kv::ListCollectionsRequest>,
    ) -> GrpcResult<kv::ListCollectionsResponse> {
        self.read("collection", request, |guard, call, _| async move {
            let listed = guard.list_collections(call).await?.into_iter();
            let entries = listed.map(|(name, of)| Entry { name, layout: layout(of) });
            Ok(kv::ListCollectionsResponse { collections: entries.collect() })
        })
        .await
    }

    async fn describe(
        &self,
        request: Request<kv::DescribeCollectionRequest>,
    ) -> GrpcResult<kv::DescribeCollectionResponse> {
        self.read("collection", request, |guard, call, message| async move {
            let name = collection(message.collection)?;
            let description = guard.describe_collection(call, name.clone()).await?;
            Ok(described(name, &description))
        })
        .await
    }

    async fn set_history(&self, request: Request<kv::SetHistoryRequest>) -> GrpcResult<kv::Ack> {
        self.change("collection", request, |guard, call, message| async move {
            let name = collection(message.collection)?;
            let Some(given) = message.history else {
                return Err(HttpError::bad_request("history is missing: give its limits"));
            };
            let layout = guard.collection_settings(call.clone(), name.clone()).await?.layout;
            guard.set_history(call, name, history(given, layout)?).await.map(ack)
        })
        .await
    }

    async fn set_quota(&self, request: Request<kv::SetQuotaRequest>) -> GrpcResult<kv::Ack> {
        self.change("collection", request, |guard, call, message| async move {
            let name = collection(message.collection)?;
            guard.set_quota(call, name, message.quota_bytes).await.map(ack)
        })
        .await
    }

    async fn compact(&self, request: Request<kv::CompactRequest>) -> GrpcResult<kv::Ack> {
        self.change("collection", request, |guard, call, message| async move {
            guard.compact(call, collection(message.collection)?, message.revision).await.map(ack)
        })
        .await
    }
}

/// Returns the settings that a request to create a collection gives, if it gives any.
fn settings(message: &kv::CreateCollectionRequest) -> Result<Option<Settings>, HttpError> {
    let layout = match kv::Layout::try_from(message.layout) {
        Ok(kv::Layout::Unspecified) if message.history.is_none() => return Ok(None),
        Ok(kv::Layout::Unspecified | kv::Layout::Hashed) => Layout::Hashed,
        Ok(kv::Layout::Ordered) => Layout::Ordered,
        Err(_) => return Err(HttpError::bad_request("layout is unknown: give hashed or ordered")),
    };
    let history = message.history.map(|given| history(given, layout)).transpose()?;
    Ok(Some(Settings { layout, history: history.unwrap_or_default() }))
}

/// Converts a history setting. A missing limit takes the default of `layout`.
fn history(given: kv::History, layout: Layout) -> Result<History, HttpError> {
    let kv::History { disabled, max_bytes, age } = given;
    if disabled {
        let text = "history is disabled but has limits: give one or the other";
        let has_limits = max_bytes.is_some() || age.is_some();
        return if has_limits { Err(HttpError::bad_request(text)) } else { Ok(History::Disabled) };
    }
    let default = layout.default_retention();
    let max_age_ms = match age {
        Some(Age::MaxAgeMs(ms)) => Some(ms),
        Some(Age::NoMaxAge(true)) => None,
        Some(Age::NoMaxAge(false)) | None => default.max_age_ms,
    };
    Ok(History::Kept(Retention { max_bytes: max_bytes.unwrap_or(default.max_bytes), max_age_ms }))
}

fn layout(layout: Layout) -> i32 {
    match layout {
        Layout::Hashed => kv::Layout::Hashed.into(),
        Layout::Ordered => kv::Layout::Ordered.into(),
    }
}

fn described(name: String, description: &Description) -> kv::DescribeCollectionResponse {
    let Description { settings, stats, revision, .. } = *description;
    let history = match settings.retention() {
        Some(Retention { max_bytes, max_age_ms }) => kv::History {
            disabled: false,
            max_bytes: Some(max_bytes),
            age: Some(max_age_ms.map_or(Age::NoMaxAge(true), Age::MaxAgeMs)),
        },
        None => kv::History { disabled: true, ..kv::History::default() },
    };
    kv::DescribeCollectionResponse {
        name,
        layout: layout(settings.layout),
        history: Some(history),
        rows: stats.rows,
        bytes: stats.bytes,
        history_bytes: stats.history_bytes,
        quota: description.quota().map(|usage| kv::QuotaUsage {
            max_bytes: usage.max_bytes,
            used_bytes: usage.used_bytes,
            exceeded: usage.exceeded,
        }),
        revision,
        oldest_revision: revision.map(|_| stats.oldest_revision),
        leases: revision.map(|_| stats.leases),
    }
}
