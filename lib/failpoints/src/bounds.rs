//! Lets the simulation shrink the bounds of tables and queues, so that a short run reaches them.

use std::cell::Cell;

thread_local! {
    static ARE_TINY: Cell<bool> = const { Cell::new(false) };
}

/// Chooses the bounds of the current thread.
pub fn set_tiny(are_tiny: bool) {
    ARE_TINY.set(are_tiny);
}

/// Returns `normal`, unless a test has chosen tiny bounds.
pub fn or_tiny<T>(normal: T, tiny: T) -> T {
    if crate::ARMED && ARE_TINY.get() { tiny } else { normal }
}
