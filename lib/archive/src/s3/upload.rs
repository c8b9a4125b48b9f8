//! Uploads an object of unknown size: a small one in one request, and a large one part by part.

use std::mem;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::Bucket;
use super::error::{explain, response};
use super::options::RETRY_TIME;
use crate::{Error, STALL_TIMEOUT, Upload};

/// How often a part is sent, not counting the quick retries of `object_store`.
const ATTEMPTS_MAX: u32 = 4;

/// An upload that holds one part in memory.
pub(super) struct ObjectUpload {
    client: AmazonS3,
    /// The client to start over with if the store rejects the first request.
    with_checksums: Option<AmazonS3>,
    path: Path,
    part: Vec<u8>,
    sent: Vec<PartId>,
    /// Set from the first part until the upload is completed or aborted.
    multipart: Option<MultipartId>,
}

/// What the bytes in memory are sent as.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Object,
    Part,
}

/// Returns the size of the part with this index. Some stores need parts of equal size, but S3
/// allows only 10,000, so they start to double after the first 4,000.
fn part_bytes(index: usize) -> usize {
    (8 << 20) << (index / 1_000).saturating_sub(3).min(6)
}

impl ObjectUpload {
    pub(super) fn new(bucket: &Bucket, path: Path) -> Self {
        Self {
            client: bucket.client.clone(),
            with_checksums: bucket.with_checksums.clone(),
            path,
            part: Vec::new(),
            sent: Vec::new(),
            multipart: None,
        }
    }

    /// Sends the bytes in memory, and repeats that after the failures of a slow link.
    async fn send(&mut self, extent: Extent) -> Result<(), Error> {
        let payload = PutPayload::from(mem::take(&mut self.part));
        let mut attempts = 0;
        loop {
            let started = Instant::now();
            let Err(error) = self.attempt(payload.clone(), extent).await else { return Ok(()) };
            attempts += 1;

            let may_pass = match response(&error) {
                Some((400, body)) if body.contains("RequestTimeout") => true,
                Some((400, _)) => self.start_over_with_checksums().await,
                // `object_store` does not retry a request that has itself taken this long.
                Some((408 | 429 | 500.., _)) | None => started.elapsed() > RETRY_TIME,
                Some(_) => false,
            };
            if !may_pass || attempts == ATTEMPTS_MAX {
                return Err(explain(error));
            }
        }
    }

    async fn attempt(&mut self, payload: PutPayload, extent: Extent) -> object_store::Result<()> {
        if extent == Extent::Object {
            return self.client.put(&self.path, payload).await.map(drop);
        }

        let id = match self.multipart.take() {
            Some(id) => id,
            None => self.client.create_multipart(&self.path).await?,
        };
        let id = self.multipart.insert(id);
        let part = self.client.put_part(&self.path, id, self.sent.len(), payload).await?;
        self.sent.push(part);
        Ok(())
    }

    /// Returns false if the upload has checksums, or has got a part through without them.
    async fn start_over_with_checksums(&mut self) -> bool {
        let Some(client) = self.with_checksums.take_if(|_| self.sent.is_empty()) else {
            return false;
        };
        self.abort().await;
        self.client = client;
        true
    }
}

#[async_trait]
impl Upload for ObjectUpload {
    async fn write(&mut self, mut bytes: Bytes) -> Result<(), Error> {
        while !bytes.is_empty() {
            // A full part waits for more bytes, so that the last part is never empty.
            if self.part.len() == part_bytes(self.sent.len()) {
                self.send(Extent::Part).await?;
                self.part.reserve_exact(part_bytes(self.sent.len()));
            }
            let free = part_bytes(self.sent.len()) - self.part.len();
            self.part.extend_from_slice(&bytes.split_to(free.min(bytes.len())));
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let Some(id) = self.multipart.clone() else { return self.send(Extent::Object).await };
        self.send(Extent::Part).await?;

        let parts = mem::take(&mut self.sent);
        self.client.complete_multipart(&self.path, &id, parts).await.map_err(explain)?;
        self.multipart = None;
        Ok(())
    }

    async fn abort(&mut self) {
        if let Some(id) = &self.multipart {
            let _left_to_a_lifecycle_rule = self.client.abort_multipart(&self.path, id).await;
        }
        self.multipart = None;
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        if let Some(id) = self.multipart.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let client = self.client.clone();
            let path = self.path.clone();
            runtime.spawn(async move {
                timeout(STALL_TIMEOUT, client.abort_multipart(&path, &id)).await
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stay_small_for_30_gb_and_suffice_for_a_terabyte() {
        assert!((0..4_000).all(|index| part_bytes(index) == 8 << 20));
        assert!((0..10_000).map(part_bytes).sum::<usize>() > 1_000_000_000_000);
    }
}
