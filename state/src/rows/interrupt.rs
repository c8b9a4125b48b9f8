//! Stops a long read, from another thread or after a given amount of work.
//!
//! Once an interrupt has fired, every iterator over its view's rows ends. The read then returns
//! soon, and whatever it returns is meaningless, even a fault. So no read has checks of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// What visiting a row costs besides its bytes.
const ROW_BYTES: usize = 256;

/// The work that a read may still do, in bytes. Clones share it.
#[derive(Clone, Debug)]
pub struct Interrupt(Arc<AtomicI64>);

impl Interrupt {
    /// Creates an interrupt that fires by itself after this much work.
    pub fn after(bytes: i64) -> Self {
        Self(Arc::new(bytes.into()))
    }

    /// Stops the read at its next row.
    pub fn fire(&self) {
        self.0.store(-1, Ordering::Relaxed);
    }

    /// Whether the read's result must be discarded.
    pub fn has_fired(&self) -> bool {
        self.0.load(Ordering::Relaxed) < 0
    }

    /// Counts a row of this size, and returns whether the read may go on.
    pub fn allows_row(&self, bytes: usize) -> bool {
        let cost = (ROW_BYTES + bytes).cast_signed() as i64;
        self.0.fetch_sub(cost, Ordering::Relaxed) >= cost
    }
}
