//! Tests the etcd API against a real etcd, and with etcd's real clients.

mod client_ca;
mod differential;
mod edges;
mod elections;
mod etcdctl;
mod faults;
mod kubernetes;
mod library;
mod limits;
mod link;
mod pair;
mod probes;
mod random;
mod ranges;
mod users;
mod watches;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tests::{Cluster, Options};

/// The longest wait for something that must happen.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Starts one node with a plaintext etcd listener, and returns that listener's URL too.
async fn one_node() -> (Cluster, String) {
    let url = format!("http://127.0.0.1:{}", tests::etcd::free_port());
    let options = Options::default().nodes(1).groups(1).set("etcd.listen", &url);
    (Cluster::start_with(options).await, url)
}

/// Bytes as etcd's JSON has them.
fn b64(bytes: impl AsRef<[u8]>) -> Value {
    STANDARD.encode(bytes).into()
}

/// A 64-bit field of a response, which is a string, or absent if it is 0.
fn number(field: &Value) -> i64 {
    field.as_str().map_or(0, |text| text.parse().unwrap())
}
