//! Writes a row through etcd's JSON gateway, which accepts larger values than the other APIs.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use serde_json::json;
use url::Url;

use crate::attempt::{Failed, Received, begin, command, parse_error};
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RESERVED;
use crate::response::{header, json};

#[derive(Deserialize)]
struct GatewayResponse {
    #[serde(default)]
    succeeded: bool,
}

#[derive(Deserialize)]
struct GatewayError {
    message: String,
}

impl Client {
    /// Writes a row of an ordered collection as a client of etcd does, whose requests may have
    /// 1.5 MiB even if [`Limits::value_bytes_max`](crate::Limits::value_bytes_max) is lower.
    ///
    /// Returns `false` without writing if the row's version is not `if_version`, where 0 stands for
    /// a missing row. The row gets no TTL or lease.
    pub async fn put_through_etcd(
        &self,
        collection: &str,
        key: &[u8],
        value: &[u8],
        if_version: Option<u64>,
    ) -> Result<bool, Error> {
        let key = STANDARD.encode(key);
        let compare = if_version.map(|version| {
            let version = version.to_string();
            json!({"key": key, "target": "MOD", "result": "EQUAL", "mod_revision": version})
        });
        let put = json!({"key": key, "value": STANDARD.encode(value)});
        let body =
            json!({"compare": compare.as_slice(), "success": [{"request_put": put}]}).to_string();
        let store = utf8_percent_encode(collection, RESERVED).to_string();

        let build = |mut url: Url, id: &str, timeout| {
            url.set_path("/v3/kv/txn");
            let request = begin(Method::POST, &url).header("rdb-collection", store.as_str());
            command(request, body.as_bytes(), id, timeout)
        };
        let read = |_, response: Received| {
            if !response.status.is_success() {
                return Err(gateway_failure(&response));
            }
            Ok(json::<GatewayResponse>(&response.body).map(|parsed| parsed.succeeded))
        };
        self.retry("etcd txn", false, self.shared.preferred(), build, read).await
    }
}

/// Parses an error, which has rdb's headers and etcd's body.
fn gateway_failure(response: &Received) -> Failed {
    let mut failed = parse_error(response.status, &response.headers, &response.body);
    if let Some(code) = header::<String>(&response.headers, "rdb-error")
        && let Ok(GatewayError { message }) = serde_json::from_slice(&response.body)
    {
        failed.code = code;
        failed.message = message;
    }
    failed
}
