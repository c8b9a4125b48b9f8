//! Simulated time for tests that use real sockets.

use std::time::Duration;

const STEP: Duration = Duration::from_millis(1);

/// Pauses tokio's clock for the rest of the test, and advances it by one step each time that the
/// runtime has polled its sockets. Client and server share this thread, so a busy machine slows the
/// clock as much as it slows them.
///
/// Paused time alone would jump to the next timeout while bytes are still in a socket.
pub(crate) fn simulate_time() {
    tokio::time::pause();
    tokio::spawn(async {
        loop {
            // The clock must not outrun the kernel, or work on other threads.
            std::thread::sleep(STEP);
            tokio::time::advance(STEP).await;
        }
    });
}
