//! Reports a failed access to a mapped file, for which the kernel sends SIGBUS.
//!
//! That is how a bad sector shows in LMDB's map. The access cannot return an error, so its thread
//! is lost, and only a restart of the process helps.

use std::io::{self, PipeWriter, Read, Write};
use std::sync::OnceLock;
use std::time::Duration;
use std::{process, thread};

use nix::libc::c_int;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

/// How long the process may take to end. The lost thread may hold a lock that this needs.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// Wakes the reporting thread. A signal handler may write to a pipe, but not take a lock.
static SIGNALLED: OnceLock<PipeWriter> = OnceLock::new();

/// Calls `end_process` on a thread of its own after the first SIGBUS. Call this at most once.
pub fn catch(end_process: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (mut reader, writer) = io::pipe()?;
    SIGNALLED.set(writer).map_err(|_| io::Error::other("SIGBUS is already caught"))?;
    thread::Builder::new().name("bus-errors".to_owned()).spawn(move || {
        if reader.read_exact(&mut [0]).is_ok() {
            end_process();
        }
    })?;

    let action = SigAction::new(SigHandler::Handler(handle), SaFlags::SA_ONSTACK, SigSet::empty());
    #[expect(unsafe_code, reason = "a signal handler may call only a few functions")]
    // SAFETY: the handler loads an atomic, and calls only `write`, `nanosleep` and `abort`.
    let _previous = unsafe { sigaction(Signal::SIGBUS, &action) }?;
    Ok(())
}

/// Never returns, because that would repeat the access.
extern "C" fn handle(_signal: c_int) {
    if let Some(mut writer) = SIGNALLED.get() {
        let _aborts_anyway = writer.write(&[0]);
    }
    thread::sleep(END_TIMEOUT);
    process::abort();
}
