//! Detects pauses of the whole machine.
//!
//! A hypervisor may pause a virtual machine for as long as a minute. The clocks then jump, and all
//! requests in flight time out. A test that allows no failures watches for such halts, and
//! tolerates the requests that they interrupt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

/// How often the clocks are read.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Longer than a busy machine keeps a thread waiting, shorter than any request may take.
const HALT_MIN: Duration = Duration::from_secs(3);

/// Counts halts until it is dropped.
#[derive(Debug)]
pub struct HaltWatch {
    halts: Arc<AtomicU32>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl HaltWatch {
    /// Begins to count.
    pub fn start() -> Self {
        let (halts, stop) = (Arc::<AtomicU32>::default(), Arc::new(AtomicBool::new(false)));
        let (counted, stopped) = (Arc::clone(&halts), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let (turn, wall) = (Instant::now(), SystemTime::now());
                thread::sleep(POLL_INTERVAL);
                // Only one of the two clocks may have advanced during the halt.
                if turn.elapsed().max(wall.elapsed().unwrap_or_default()) >= HALT_MIN {
                    eprintln!("the machine was halted for {:?}", wall.elapsed());
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        Self { halts, stop, thread: Some(thread) }
    }

    /// The number of halts so far.
    pub fn halts(&self) -> u32 {
        self.halts.load(Ordering::Relaxed)
    }
}

impl Drop for HaltWatch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}
