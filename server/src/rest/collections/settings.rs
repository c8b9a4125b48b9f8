//! The body that creates a collection or changes its settings.

use api::collection::{History, Layout, Retention};
use api::service::RequestError;
use serde::Deserialize;

use crate::http::error::HttpError;
use crate::http::json;
use crate::rest::fields::Nullable;

/// The settings of a collection. It may be a description of the collection, whose sizes and
/// revisions are ignored.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "CollectionRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct SettingsBody {
    /// The collection's name, which must be the one in the path.
    pub(super) name: Option<String>,
    /// The layout, which cannot be changed. The default is `hashed`.
    pub(super) layout: Option<Layout>,
    /// How much history to keep. `null` disables it, which only a hashed collection allows.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<HistoryLimits>"))]
    history: Nullable<HistoryLimits>,
    /// The quota. In a PATCH, `null` removes it. Requires `admin` on everything.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<u64>", range(min = 1)))]
    quota_bytes: Nullable<u64>,
    /// The quota as a description has it, in place of `quota_bytes`.
    quota: Option<DescribedQuota>,
    rows: Option<u64>,
    #[serde(rename = "bytes")]
    _bytes: Option<u64>,
    #[serde(rename = "history_bytes")]
    _history_bytes: Option<u64>,
    #[serde(rename = "revision")]
    _revision: Option<u64>,
    #[serde(rename = "oldest_revision")]
    _oldest_revision: Option<u64>,
    #[serde(rename = "leases")]
    _leases: Option<u64>,
}

/// A quota with its usage, which is ignored.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DescribedQuota {
    /// The quota.
    #[cfg_attr(test, schemars(range(min = 1)))]
    max_bytes: u64,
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

impl SettingsBody {
    pub(super) fn is_description(&self) -> bool {
        self.rows.is_some()
    }

    pub(super) fn has_history(&self) -> bool {
        matches!(self.history, Nullable::Given(_))
    }

    /// Returns the history setting, if the body has one, completed with the layout's defaults.
    pub(super) fn history(&self, layout: Layout, name: &str) -> Result<Option<History>, HttpError> {
        let Nullable::Given(limits) = self.history else { return Ok(None) };
        let Some(HistoryLimits { max_bytes, max_age_ms }) = limits else {
            if layout == Layout::Ordered {
                let required = RequestError::HistoryRequired { collection: name.to_owned() };
                return Err(HttpError::from_service(&required, false));
            }
            return Ok(Some(History::Disabled));
        };

        let default = layout.default_retention();
        let max_bytes = max_bytes.unwrap_or(default.max_bytes);
        let max_age_ms = max_age_ms.map(|given| given).unwrap_or(default.max_age_ms);
        if max_bytes == 0 || max_age_ms == Some(0) {
            return Err(HttpError::bad_request("max_bytes and max_age_ms must be positive"));
        }
        Ok(Some(History::Kept(Retention { max_bytes, max_age_ms })))
    }

    /// Returns the quota, if the body sets or removes it.
    pub(super) fn quota_bytes(&self) -> Result<Option<Option<u64>>, HttpError> {
        let bytes = match (self.quota_bytes, self.quota) {
            (Nullable::Absent, None) => return Ok(None),
            (Nullable::Given(bytes), None) => bytes,
            (Nullable::Absent, Some(quota)) => Some(quota.max_bytes),
            _ => return Err(HttpError::bad_request("give either quota or quota_bytes")),
        };
        if bytes == Some(0) {
            return Err(HttpError::bad_request("quota_bytes must be positive"));
        }
        Ok(Some(bytes))
    }
}
