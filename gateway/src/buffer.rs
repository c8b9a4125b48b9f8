//! A body in memory, charged to the memory budget until its last clone is dropped.

use bytes::BytesMut;
use runtime::budget::{MemoryBudget, Reservation, UNRESERVED_BYTES_MAX};

/// Bytes together with their reservation in the memory budget.
#[derive(Debug, Default)]
pub(crate) struct Buffer<B = BytesMut> {
    pub(crate) bytes: B,
    pub(crate) reservation: Reservation,
}

impl Buffer {
    /// Appends a chunk if the budget allows it, and returns whether it did. The chunk is copied, so
    /// that the larger network buffer that contains it can be freed.
    pub(crate) fn add(&mut self, chunk: &[u8], budget: &MemoryBudget) -> bool {
        let length = self.bytes.len() + chunk.len();
        let missing = length - self.reservation.bytes();
        let fits = length <= UNRESERVED_BYTES_MAX || budget.grow(&mut self.reservation, missing);
        if fits {
            self.bytes.extend_from_slice(chunk);
        }
        fits
    }
}

/// Required by [`bytes::Bytes::from_owner`].
impl<B: AsRef<[u8]>> AsRef<[u8]> for Buffer<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}
