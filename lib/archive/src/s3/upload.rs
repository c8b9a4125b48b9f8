//! Uploads an object of unknown size: a small one in one request, and a large one part by part.

use std::mem;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::error::explain;
use crate::{Error, STALL_TIMEOUT, Upload};

/// An upload that holds one part in memory.
pub(super) struct ObjectUpload {
    client: AmazonS3,
    path: Path,
    part: Vec<u8>,
    parts_sent: usize,
    /// Set from the first part until the upload is completed or aborted.
    multipart: Option<Box<dyn MultipartUpload>>,
}

/// Returns the size of the part with this index. Some stores need parts of equal size, but S3
/// allows only 10,000, so they start to double after the first 4,000.
fn part_bytes(index: usize) -> usize {
    (8 << 20) << (index / 1_000).saturating_sub(3).min(6)
}

impl ObjectUpload {
    pub(super) fn new(client: AmazonS3, path: Path) -> Self {
        Self { client, path, part: Vec::new(), parts_sent: 0, multipart: None }
    }

    async fn send_part(&mut self) -> object_store::Result<&mut Box<dyn MultipartUpload>> {
        let multipart = match self.multipart.take() {
            Some(multipart) => multipart,
            None => self.client.put_multipart(&self.path).await?,
        };
        let multipart = self.multipart.insert(multipart);
        multipart.put_part(mem::take(&mut self.part).into()).await?;
        self.parts_sent += 1;
        Ok(multipart)
    }
}

#[async_trait]
impl Upload for ObjectUpload {
    async fn write(&mut self, mut bytes: Bytes) -> Result<(), Error> {
        while !bytes.is_empty() {
            // A full part waits for more bytes, so that the last part is never empty.
            if self.part.len() == part_bytes(self.parts_sent) {
                self.send_part().await.map_err(explain)?;
                self.part.reserve_exact(part_bytes(self.parts_sent));
            }
            let free = part_bytes(self.parts_sent) - self.part.len();
            self.part.extend_from_slice(&bytes.split_to(free.min(bytes.len())));
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        if self.parts_sent == 0 {
            self.client.put(&self.path, mem::take(&mut self.part).into()).await.map_err(explain)?;
        } else {
            let multipart = self.send_part().await.map_err(explain)?;
            multipart.complete().await.map_err(explain)?;
        }
        self.multipart = None;
        Ok(())
    }

    async fn abort(&mut self) {
        if let Some(multipart) = &mut self.multipart {
            let _left_to_a_lifecycle_rule = multipart.abort().await;
        }
        self.multipart = None;
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        if let Some(mut multipart) = self.multipart.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { timeout(STALL_TIMEOUT, multipart.abort()).await });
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
