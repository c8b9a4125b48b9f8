//! Reads the reports that explain a cluster's load and state, and changes what its nodes log.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::json;

use api::activity::LogOverridden;

use crate::attempt::{Failed, Received, begin, parse_error};
use crate::error::Error;
use crate::handle::Client;
use crate::manage::{RestRequest, at};
use crate::response;

/// The subject of a report. `/v1/openapi.json` describes the JSON of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topic {
    /// The cluster's problems.
    Health,
    /// Each node's own view.
    Statuses,
    /// Each node's request counters and disk usage.
    Stats,
    /// The nodes, groups and settings.
    Cluster,
    /// The shards that are moving.
    Moves,
    /// The limits on requests.
    Limits,
    /// The recent load of each client.
    Top,
    /// The latest slow requests.
    Slow,
    /// Each node's log settings and latest warnings.
    Log,
}

/// A temporary change of the log settings. The default restores the configured ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogOverride {
    /// The level: `info`, `debug` or `trace`.
    pub level: Option<String>,
    /// The duration from which a request is slow. With zero, none is.
    pub slow_request: Option<Duration>,
    /// How long the change lasts: ten minutes by default, and an hour at most.
    pub duration: Option<Duration>,
}

/// The result of a request at one endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndpointResult<T> {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// Its response, or the reason why there is none.
    pub result: Result<T, Error>,
}

impl Topic {
    /// The name of the topic's route under `/v1`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Health => "health",
            Self::Statuses => "statuses",
            Self::Stats => "stats",
            Self::Cluster => "cluster",
            Self::Moves => "moves",
            Self::Limits => "limits",
            Self::Top => "top",
            Self::Slow => "slow",
            Self::Log => "log",
        }
    }
}

impl Client {
    /// Reads a report from any endpoint, as `serde_json::Value` or as a type of your own.
    ///
    /// # Errors
    ///
    /// Fails if no endpoint serves it. `Top`, `Slow` and `Log` require `admin` on everything.
    pub async fn report<T: DeserializeOwned>(&self, topic: Topic) -> Result<T, Error> {
        self.manage(RestRequest::new(topic.name(), Method::GET, &[topic.name()])).await
    }

    /// Returns the metrics of every endpoint in Prometheus' text format, without retries.
    pub async fn metrics(&self) -> Vec<EndpointResult<String>> {
        let read = |received| Ok(Ok(String::from_utf8_lossy(&body(received)?).into_owned()));
        let results = self.shared.broadcast_path(Method::GET, "/metrics", read).await;
        results.map(|(endpoint, result)| EndpointResult { endpoint, result }).collect()
    }

    /// Overrides the log settings at every endpoint, without retries, and returns the name of each
    /// node that changed. A proxy passes the request to only one node.
    pub async fn override_log(&self, change: &LogOverride) -> Vec<EndpointResult<String>> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let change = json!({
            "level": change.level,
            "slow_request_ms": change.slow_request.map(millis),
            "for_ms": change.duration.map(millis),
        });

        let request = |url| {
            let put = begin(Method::PUT, &at(url, &["log"]));
            put.header(CONTENT_TYPE, "application/json").body(change.to_string().into())
        };
        let read = |received| {
            Ok(response::json::<LogOverridden>(&body(received)?).map(|changed| changed.node))
        };
        let results = self.shared.broadcast("override log", request, read).await;
        results.map(|(endpoint, result)| EndpointResult { endpoint, result }).collect()
    }
}

/// Returns the body of a successful response.
fn body(received: Received) -> Result<Vec<u8>, Failed> {
    match received.status {
        StatusCode::OK => Ok(received.body),
        _ => Err(parse_error(received.status, &received.headers, &received.body)),
    }
}
