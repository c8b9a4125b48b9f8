//! The disk space that a command takes, as its group's state estimates it.

/// No command's deletes take more than this.
pub const DELETE_BYTES_MAX: u64 = 2 << 30;

/// The space that a command's deletes take, until their history is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteCost {
    /// The estimate.
    pub bytes: u64,
    /// Whether the client could delete the same rows in smaller steps.
    pub is_divisible: bool,
}

/// The space that a command's writes take, besides their new values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCost {
    /// The keys, and the old rows in the history.
    pub added_bytes: u64,
    /// The pages that are copied. Later commands reuse those, so these do not add up.
    pub copied_bytes: u64,
}
