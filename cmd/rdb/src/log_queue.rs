//! Writes log lines from its own thread, so that a stalled reader of stderr stops nothing else.
//!
//! Lines that do not fit into the queue are dropped, and a later line says how many.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::output;

/// Several thousand lines.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// How long an ending process waits for its last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Never held during a write.
static QUEUE: Mutex<Queue> = Mutex::new(Queue { lines: Vec::new(), bytes: 0, dropped: 0 });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    lines: Vec<String>,
    /// Includes the lines that are being written.
    bytes: usize,
    dropped: u64,
}

/// Queues log lines. Each write must be one whole line.
#[derive(Debug)]
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(bytes).into_owned();
        let mut queue = QUEUE.lock();
        if queue.bytes < QUEUE_BYTES_MAX {
            queue.bytes += line.len();
            queue.lines.push(line);
            CHANGED.notify_all();
        } else {
            queue.dropped += 1;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread, which runs until the process ends.
pub(crate) fn start() -> io::Result<()> {
    thread::Builder::new().name("log".to_owned()).spawn(write_lines).map(drop)
}

/// Waits for the queued lines, for a limited time. Call it before the process ends.
pub(crate) fn flush() {
    let _stalled =
        CHANGED.wait_while_for(&mut QUEUE.lock(), |queue| queue.bytes > 0, FLUSH_TIMEOUT);
}

fn write_lines() {
    loop {
        let mut queue = QUEUE.lock();
        CHANGED.wait_while(&mut queue, |queue| queue.lines.is_empty());
        let lines = std::mem::take(&mut queue.lines);
        drop(queue);

        for line in lines {
            output::log_line(&line);
            QUEUE.lock().bytes -= line.len();
        }
        let dropped = std::mem::take(&mut QUEUE.lock().dropped);
        if dropped > 0 {
            tracing::warn!(dropped, "dropped log lines, because stderr was not read in time");
        }
        CHANGED.notify_all();
    }
}
