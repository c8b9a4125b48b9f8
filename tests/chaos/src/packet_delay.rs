//! Delays or reorders the packets to a node.
//!
//! The kernel puts every packet that enters the node's network namespace into a netfilter queue. A
//! second instance of this program runs in that namespace for the duration of the fault, and
//! releases each packet after a delay.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nfq::{Queue, Verdict};

use crate::sandbox::Sandbox;

/// The flag that makes this program delay packets.
pub const FLAG: &str = "--hold-packets";
const QUEUE: u16 = 0;
/// The maximum number of packets held at once. Further packets are lost.
const HELD_MAX: usize = 8_192;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Delays each packet of this process's network namespace by a random time between `least` and
/// `most`. Runs until the process is killed.
///
/// # Errors
///
/// If the queue cannot be opened, or fails.
pub fn hold(least: Duration, most: Duration) -> io::Result<()> {
    let mut queue = Queue::open()?;
    queue.bind(QUEUE)?;
    queue.set_recv_enobufs(false)?;
    queue.set_nonblocking(true);
    // Ordered by release time. The sequence number distinguishes packets with the same time.
    let mut held = BTreeMap::new();
    for number in 0_u64.. {
        let now = Instant::now();
        match queue.recv() {
            Ok(message) if held.len() < HELD_MAX => {
                let due = now + rand::random_range(least..=most);
                held.insert((due, number), message);
                continue;
            }
            // Drop the packet, as a congested link would.
            Ok(_) => continue,
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(POLL_INTERVAL),
            Err(error) => return Err(error),
        }
        while let Some(first) = held.first_entry().filter(|first| first.key().0 <= now) {
            let mut message = first.remove();
            message.set_verdict(Verdict::Accept);
            queue.verdict(message)?;
        }
    }
    Ok(())
}

/// A process that delays a node's packets. Dropping it restores normal delivery.
#[derive(Debug)]
pub struct PacketDelayer<'g> {
    child: Child,
    sandbox: &'g Sandbox,
    n: usize,
}

impl<'g> PacketDelayer<'g> {
    /// Starts delaying node `n`'s packets by between `least` and `most`.
    ///
    /// # Errors
    ///
    /// If the process cannot be started or the queue cannot be set up.
    pub fn begin(
        sandbox: &'g Sandbox,
        n: usize,
        (least, most): (Duration, Duration),
    ) -> Result<Self, String> {
        let own = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut words = sandbox.wrapper(n);
        words.push(own.display().to_string());
        words.extend([FLAG.to_owned(), format!("{},{}", least.as_millis(), most.as_millis())]);
        let (program, args) = words.split_first().ok_or("no command")?;
        let child = Command::new(program)
            .args(args)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .map_err(|error| format!("{program}: {error}"))?;
        let delayer = Self { child, sandbox, n };
        sandbox.set_queue(n, true)?;
        Ok(delayer)
    }

    /// Whether the process is still running.
    pub fn holds(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|ended| ended.is_none())
    }
}

impl Drop for PacketDelayer<'_> {
    fn drop(&mut self) {
        // Remove the queue first: packets in a queue without a reader are lost.
        let _gone = self.sandbox.set_queue(self.n, false);
        let _gone = self.child.kill();
        let _ended = self.child.wait();
    }
}
