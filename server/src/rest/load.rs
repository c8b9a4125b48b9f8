//! Serves `/v1/collections/C/load`: the steps of a bulk load, one per request.

use api::CollectionId;
use api::load::Load;
use api::row::{LeaseId, Lineage, Row};
use api::service::{Ack, Loaded};
use serde::{Deserialize, Serialize};

use super::collections::done;
use super::fields::Encoding;
use crate::http::body::Kind;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::reply::Reply;
use crate::request::Request;

/// One step of a bulk load.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum LoadStep {
    /// Starts the load in an ordered collection that was never written, or creates one.
    Begin {
        /// The source's revision. The collection continues above it.
        revision: u64,
    },
    /// Adds up to 1,000 leases.
    Leases(Vec<LoadedLease>),
    /// Adds up to 1,000 rows, after their leases.
    Rows(Vec<LoadedRow>),
    /// Applies up to 1,000 changes of a source that is still written. It creates the unknown leases
    /// of its rows, and deletes each lease that loses its last row.
    Update {
        /// The `load` from the response to the first update. The step fails if that was dropped.
        load: Option<u32>,
        /// The source's revision. The collection continues above it.
        revision: u64,
        /// The rows to add or replace.
        #[serde(default)]
        rows: Vec<LoadedRow>,
        /// The keys to delete, in base64 with padding.
        #[serde(default)]
        deleted: Vec<String>,
    },
    /// Adds up to 1,000 leases, or replaces their TTLs.
    SetLeases(Vec<LoadedLease>),
    /// Opens the collection, and starts its leases.
    Finish {
        /// The number of rows that the collection must have.
        rows: u64,
        /// The number of leases that it must have.
        leases: u64,
    },
}

/// A lease of the source.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct LoadedLease {
    /// The lease's id: up to 16 hex digits.
    lease: String,
    /// How long the lease lasts after the load, and after each renewal.
    ttl_ms: u64,
}

/// A row of the source.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct LoadedRow {
    /// The key, in base64 with padding.
    key: String,
    /// The value, in base64 with padding.
    value: String,
    /// The revision of the last write.
    version: u64,
    /// The revision that created the row.
    created: u64,
    /// The number of writes since the row was created, starting at 1.
    writes: u64,
    /// The lease that the row is bound to.
    lease: Option<String>,
}

/// The response to an update of a bulk load.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UpdatedLoad {
    /// Identifies the load in later updates.
    load: u32,
}

/// Handles `POST /v1/collections/C/load`.
pub(crate) async fn run(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let name = request.collection()?;
    let body = request.body(Kind::Load).await?;
    let step: LoadStep = json::row(&body, r#"{"begin": {"revision": 7}}"#)?;
    let step = step.convert()?;

    let is_update = matches!(step, Load::Update { .. });
    let respond = move |Loaded { collection, replay }| {
        if is_update {
            Reply::json(&UpdatedLoad { load: collection.0 }).replay(replay)
        } else {
            done(Ack { replay })
        }
    };
    request.run(|guard, call| async move { guard.load(call, name, step).await.map(respond) }).await
}

impl LoadStep {
    fn convert(self) -> Result<Load, HttpError> {
        Ok(match self {
            Self::Begin { revision } => Load::Begin { revision },
            Self::Leases(leases) => Load::Leases(convert_leases(&leases)?),
            Self::SetLeases(leases) => Load::SetLeases(convert_leases(&leases)?),
            Self::Rows(rows) => Load::Rows(convert_rows(rows)?),
            Self::Update { load, revision, rows, deleted } => {
                let deleted =
                    deleted.into_iter().map(|key| Encoding::Base64.decode(key, "deleted"));
                let deleted = deleted.collect::<Result<_, _>>()?;
                Load::Update {
                    collection: load.map(CollectionId),
                    revision,
                    rows: convert_rows(rows)?,
                    deleted,
                }
            }
            Self::Finish { rows, leases } => Load::Finish { rows, leases },
        })
    }
}

fn convert_leases(leases: &[LoadedLease]) -> Result<Vec<(LeaseId, u64)>, HttpError> {
    let convert = |it: &LoadedLease| Ok((bounds::lease_id(&it.lease, "lease")?, it.ttl_ms));
    leases.iter().map(convert).collect()
}

fn convert_rows(rows: Vec<LoadedRow>) -> Result<Vec<Row>, HttpError> {
    rows.into_iter().map(LoadedRow::convert).collect()
}

impl LoadedRow {
    fn convert(self) -> Result<Row, HttpError> {
        let Self { key, value, version, created, writes, lease } = self;
        let lease = lease.map(|id| bounds::lease_id(&id, "lease")).transpose()?;
        Ok(Row {
            key: Encoding::Base64.decode(key, "key")?,
            value: Encoding::Base64.decode(value, "value")?,
            version,
            ttl_ms: None,
            lineage: Some(Lineage { created, writes, lease }),
        })
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_load_steps() {
        let seeds = [
            r#"{"begin":{"revision":7}}"#,
            r#"{"leases":[{"lease":"1f","ttl_ms":5000}]}"#,
            r#"{"rows":[{"key":"aw==","value":"","version":3,"created":2,"writes":1}]}"#,
        ];
        let long = "x".repeat(2000);
        let words = ["{", "}", "[", "]", ":", ",", "\"", "\\", "{},", "0,", "null", "-1", &long];
        let target = Target::new("load steps", seeds).words(words);
        target.memory(|bytes| 32 * bytes + (64 << 10)).run(|input| {
            let parsed = input.decode(|body| json::row::<LoadStep>(body, "{}")?.convert());
            parsed.map_or_else(|error| Taken::refused(error.text), |_| Taken::Read)
        });
    }
}
