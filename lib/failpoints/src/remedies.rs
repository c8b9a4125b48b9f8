//! Lets the simulation switch all remedies off, to see whether clients would fare better without.

use std::cell::Cell;

thread_local! {
    static ARE_OFF: Cell<bool> = const { Cell::new(false) };
}

/// Switches the remedies off for the nodes of the current thread.
pub fn switch_off() {
    ARE_OFF.set(true);
}

/// Whether a test has switched them off.
pub fn are_off() -> bool {
    crate::ARMED && ARE_OFF.get()
}
