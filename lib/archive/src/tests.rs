//! Tests the crate on directories, in memory and on a mock of S3. `tests/cluster` uses MinIO.

mod buckets;
mod parsers;
mod retention;
mod source;
mod store;

use std::sync::Arc;

use api::ClusterId;

use crate::testing::{Memory, store_empty};
use crate::{Destination, StoreOptions, Stored, list};

const CLUSTER: ClusterId = ClusterId([0; 16]);
const OTHER_CLUSTER: ClusterId = ClusterId([7; 16]);
const SCHEDULED: StoreOptions = StoreOptions { recipients: Vec::new(), scheduled: true };
const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

async fn scheduled(to: &Arc<Memory>, taken_ms: u64) -> Stored {
    store_empty(to.clone(), CLUSTER, taken_ms, &SCHEDULED).await.unwrap()
}

/// Returns the times of the cluster's complete backups.
async fn times(from: &dyn Destination) -> Vec<u64> {
    list(from, Some(CLUSTER)).await.unwrap().backups.iter().map(Stored::taken_ms).collect()
}
