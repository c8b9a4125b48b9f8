//! Search: somebody searches the rows by value, and nobody did before.
//!
//! From then on every replica keeps an index of the values. It is made while things
//! break; at the end `rdb inspect verify` compares it with the rows.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tests::{Client, Command, Protocol};
use tokio::time::sleep;

use crate::stage::{COLLECTION, Stage};

/// How long one search may take.
const ANSWER_MAX: Duration = Duration::from_secs(6);
const AGAIN: Duration = Duration::from_millis(100);

/// Searches through any door, until it is answered.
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
                    stage.violated(format!("{name} finds what nobody wrote: {json}"));
                }
                return;
            }
            Ok(_) | Err(_) => sleep(AGAIN).await,
        }
    }
}
