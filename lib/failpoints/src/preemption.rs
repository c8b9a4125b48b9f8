//! Lets the simulation delay a task where the operating system could preempt its thread.
//!
//! The simulation runs all tasks in one thread, so without this they never overtake each other
//! between two await points.

use std::cell::RefCell;
use std::time::Duration;

type Delays = Box<dyn FnMut() -> Duration>;

thread_local! {
    static DELAYS: RefCell<Option<Delays>> = const { RefCell::new(None) };
}

/// Sets the source of the current thread's delays.
pub fn set_delays(delays: impl FnMut() -> Duration + 'static) {
    DELAYS.set(Some(Box::new(delays)));
}

/// Returns how long the calling task must sleep, if at all.
pub fn delay() -> Option<Duration> {
    if !crate::ARMED {
        return None;
    }
    DELAYS.with_borrow_mut(|next| next.as_mut().map(|next| next())).filter(|delay| !delay.is_zero())
}
