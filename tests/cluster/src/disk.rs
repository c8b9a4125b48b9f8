//! Measures stalls of the machine's disk and CPUs.
//!
//! All nodes share one disk with everything else on the machine, and a sync can take seconds while
//! other processes write. A test that allows no election therefore probes the disk, and excuses one
//! after a stall. A probe that is not scheduled in time also counts as a stall.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// How often the disk is probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// A probe that takes longer is a stall: nodes' timers allow for less.
const STALL_MIN: Duration = Duration::from_millis(100);

/// Syncs a file of its own again and again until it is dropped.
#[derive(Debug)]
pub struct DiskProbe {
    stalls: Arc<Mutex<Vec<Duration>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl DiskProbe {
    /// Probes the disk that `directory` lies on.
    pub fn start(directory: &Path) -> Self {
        let mut file = File::create(directory.join("disk-probe")).expect("the directory is ours");
        let (stalls, stop) = (Arc::default(), Arc::new(AtomicBool::new(false)));
        let (recorded, stopped) = (Arc::clone(&stalls), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let start = Instant::now();
                let synced = file
                    .rewind()
                    .and_then(|()| file.write_all(b"probe"))
                    .and_then(|()| file.sync_data());
                synced.expect("the disk works");
                thread::sleep(PROBE_INTERVAL);
                let took = start.elapsed().saturating_sub(PROBE_INTERVAL);
                if took >= STALL_MIN {
                    let recorded: &Mutex<Vec<Duration>> = &recorded;
                    recorded.lock().unwrap_or_else(PoisonError::into_inner).push(took);
                }
            }
        });
        Self { stalls, stop, thread: Some(thread) }
    }

    /// The duration of the longest stall so far.
    pub fn longest_stall(&self) -> Duration {
        let stalls = self.stalls.lock().unwrap_or_else(PoisonError::into_inner);
        stalls.iter().copied().max().unwrap_or_default()
    }
}

impl Drop for DiskProbe {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}
