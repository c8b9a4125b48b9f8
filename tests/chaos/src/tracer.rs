//! Attaches strace to a running node to delay or fail its syncs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::process;
use tokio::time::sleep;

const ATTACH_MAX: Duration = Duration::from_secs(5);
const DETACH_MAX: Duration = Duration::from_secs(5);
const SYNCS: &str = "fsync,fdatasync,msync";

/// The fault to inject into syncs.
#[derive(Clone, Copy, Debug)]
pub enum Syncs {
    /// Delays every sync by this duration.
    Late(Duration),
    /// Fails each thread's next sync with `EIO`.
    FailOnce,
}

/// A running strace. Dropping it detaches from the process.
#[derive(Debug)]
pub struct Tracer {
    child: Child,
    output: PathBuf,
}

impl Tracer {
    /// Attaches to every thread of a process.
    ///
    /// # Errors
    ///
    /// If strace cannot be started or does not attach in time.
    pub async fn attach(pid: u32, syncs: Syncs, output: &Path) -> Result<Self, String> {
        let inject = match syncs {
            Syncs::Late(by) => format!("inject={SYNCS}:delay_enter={}", by.as_micros()),
            Syncs::FailOnce => format!("inject={SYNCS}:error=EIO:when=1"),
        };
        let child = Command::new("strace")
            .args(["-f", "-q", "-e", &format!("trace={SYNCS}"), "-e", &inject, "-o"])
            .arg(output)
            .args(["-p", &pid.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| format!("strace: {error}"))?;
        let tracer = Self { child, output: output.to_owned() };
        let start = Instant::now();
        // The injected fault may make the process exit before the check succeeds.
        while !tracer.holds(pid) && process::is_running(pid) {
            if start.elapsed() > ATTACH_MAX {
                return Err(format!("strace did not attach to process {pid}"));
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(tracer)
    }

    /// The number of system calls that were delayed or failed.
    pub fn injected(&self) -> usize {
        let text = fs::read_to_string(&self.output).unwrap_or_default();
        text.lines().filter(|l| l.contains("(INJECTED)") || l.contains("(DELAYED)")).count()
    }

    fn holds(&self, pid: u32) -> bool {
        let tracer = format!("TracerPid:\t{}", self.child.id());
        let threads = fs::read_dir(format!("/proc/{pid}/task")).ok();
        let mut threads = threads.into_iter().flatten().flatten();
        threads.all(|thread| {
            let status = fs::read_to_string(thread.path().join("status"));
            // Ignore threads that have exited.
            status.map_or(true, |status| status.lines().any(|line| line == tracer))
        })
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        // strace detaches cleanly on `SIGINT`, but not on `SIGKILL`.
        process::signal(self.child.id(), Signal::SIGINT);
        let start = Instant::now();
        while self.child.try_wait().is_ok_and(|status| status.is_none()) {
            if start.elapsed() > DETACH_MAX {
                let _gone = self.child.kill();
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
