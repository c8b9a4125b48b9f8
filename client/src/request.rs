//! The JSON body of a request to `/command`.

use api::row::LeaseId;
use serde::Serialize;

/// An action and its arguments.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Request<'r> {
    pub(crate) action: &'static str,
    pub(crate) payload: Payload<'r>,
}

/// The arguments of an action. Fields that are `None` are not sent.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Payload<'r> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) collection: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<&'r str>,
    /// `None` omits the field. `Some(None)` sends `null`, which requires that the row is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expected: Option<Option<&'r str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) if_version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) by: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) end: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prefix: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consistency: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<LeaseId>,
}

impl Request<'_> {
    pub(crate) fn json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and numbers always serialize")
    }
}
