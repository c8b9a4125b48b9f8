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

use crate::context::{COLLECTION, Stage};

/// How long one search may take.
const ANSWER_MAX: Duration = Duration::from_secs(6);
const AGAIN: Duration = Duration::from_millis(100);

/// Waits for `begin`, then searches through random endpoints until one succeeds.
pub async fn search(stage: Arc<Stage>, begin: Duration, mut dice: SmallRng) {
    sleep(begin).await;
    loop {
        let door = dice.random_range(0..stage.doors.len());
        let Some((name, base)) = stage.doors.get(door) else { return };
        let client = Client::new(base, &stage.ca, Protocol::Http1);
        let asked = client.send_within(&Command::find(COLLECTION, "nobody's"), ANSWER_MAX).await;
        match asked {
            Ok(answer) if answer.status == 200 => {
                let json = answer.json();
                let found = json.get("entries").and_then(serde_json::Value::as_array);
                if found.is_none_or(|found| !found.is_empty()) {
                    stage.violated(format!("{name} found a value that no client wrote: {json}"));
                }
                return;
            }
            Ok(_) | Err(_) => sleep(AGAIN).await,
        }
    }
}
