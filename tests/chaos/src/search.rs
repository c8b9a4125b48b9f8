//! Sends the first search by value during a run.
//!
//! That search makes every replica build and maintain a value index, while faults are injected. At
//! the end, `rdb inspect verify` compares the index with the rows.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tests::{Client, Command, Protocol};
use tokio::time::sleep;

use crate::context::{COLLECTION, Context};

/// How long one search may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for `begin`, then searches through random endpoints until one succeeds.
pub async fn search(context: Arc<Context>, begin: Duration, mut rng: SmallRng) {
    sleep(begin).await;
    loop {
        let endpoint = rng.random_range(0..context.endpoints.len());
        let Some((name, base)) = context.endpoints.get(endpoint) else { return };
        let client = Client::new(base, &context.ca, Protocol::Http1);
        let result =
            client.send_within(&Command::find(COLLECTION, "nobody's"), RESPONSE_TIMEOUT).await;
        match result {
            Ok(response) if response.status == 200 => {
                let json = response.json();
                let found = json.get("entries").and_then(serde_json::Value::as_array);
                if found.is_none_or(|found| !found.is_empty()) {
                    context.violated(format!("{name} found a value that no client wrote: {json}"));
                }
                return;
            }
            Ok(_) | Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}
