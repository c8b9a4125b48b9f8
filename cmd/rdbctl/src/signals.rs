//! Ends a command promptly on SIGINT or SIGTERM.
//!
//! Most commands have nothing to clean up, and keep the default action of both signals. The others
//! call [`catch`] or [`interrupt`]. A dedicated thread then notifies the command of a signal, and
//! exits the process if the command is blocked, for example on a stalled pipe, or takes too long.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{LazyLock, Once, OnceLock};
use std::time::Duration;
use std::{fs, io, process, thread};

use futures::FutureExt;
use futures::future::select_all;
use nix::sys::signal::Signal;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::error::{CommandError, failed};
use crate::exit::Exit;

/// How long the command's thread may be blocked after a signal before the process exits.
const BLOCKED_MAX: Duration = Duration::from_secs(2);

/// How long the command may clean up after a signal before the process exits.
const CLEANUP_MAX: Duration = Duration::from_secs(10);

static INTERRUPTED: LazyLock<watch::Sender<bool>> = LazyLock::new(|| watch::Sender::new(false));

/// The runtime of a command that handles signals itself.
static COMMAND: OnceLock<Handle> = OnceLock::new();

static TEMPORARY_FILE: OnceLock<PathBuf> = OnceLock::new();

/// Whether the command uses [`Ending`], so that a signal must not end the process.
static IS_HANDLED: AtomicBool = AtomicBool::new(false);

/// The signals of a command that holds a lock, and must therefore decide itself when it ends.
pub(crate) struct Ending(Vec<(Signal, tokio::signal::unix::Signal)>);

impl Ending {
    /// Starts catching the signals that normally end a process. Must be called on a runtime.
    pub(crate) fn catch() -> Result<Self, CommandError> {
        let kinds = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];
        let caught = kinds.map(|kind| Ok((kind, signal(SignalKind::from_raw(kind as i32))?)));
        IS_HANDLED.store(true, Ordering::Relaxed);
        caught.into_iter().collect::<io::Result<_>>().map(Self).map_err(|error| {
            let hint = "the system may be out of file descriptors";
            failed(&format!("cannot catch signals: {error}"), hint)
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Signal {
        let each = self.0.iter_mut().map(|(kind, signal)| Box::pin(signal.recv().map(|_| *kind)));
        select_all(each).await.0
    }
}

/// Catches signals if this is PID 1, as in a container, where signals have no default action.
pub(crate) fn init() {
    if process::id() == 1 {
        start();
    }
}

/// Lets the command handle signals itself from now on. Must be called on the command's runtime.
pub(crate) fn catch() {
    COMMAND.get_or_init(Handle::current);
    start();
}

/// Starts catching signals, and returns once one has arrived.
pub(crate) async fn interrupt() {
    catch();
    let _sender_is_static = INTERRUPTED.subscribe().wait_for(|is_set| *is_set).await.is_ok();
}

/// Runs `work`, or fails with `exit` after a signal.
pub(crate) async fn until_interrupted<T>(
    exit: Exit,
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    tokio::select! {
        biased;
        () = interrupt() => {
            Err(CommandError { exit, ..failed("interrupted", "") })
        }
        result = work => result,
    }
}

/// Whether a signal was caught.
pub(crate) fn is_interrupted() -> bool {
    *INTERRUPTED.borrow()
}

/// Registers the command's only temporary file, which is removed if the process is forced to exit.
pub(crate) fn remove_if_forced(file: PathBuf) {
    TEMPORARY_FILE.get_or_init(|| file);
}

/// Starts the signal thread and waits until its handlers are installed. If that fails, the signals
/// keep their default action.
fn start() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let (ready, is_ready) = sync_channel(1);
        let _thread = thread::Builder::new().name("signals".to_owned()).spawn(move || {
            Builder::new_current_thread().enable_all().build()?.block_on(supervise(ready))
        });
        let _or_failed = is_ready.recv();
    });
}

async fn supervise(ready: SyncSender<()>) -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let _received = ready.send(());
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    if IS_HANDLED.load(Ordering::Relaxed) {
        return Ok(());
    }
    INTERRUPTED.send_replace(true);
    // A second signal does not shorten the cleanup, because timeout(1) always sends two.
    if let Some(command) = COMMAND.get() {
        let _late = timeout(CLEANUP_MAX, blocked(command)).await;
    }
    let _gone = TEMPORARY_FILE.get().map(fs::remove_file);
    process::exit(Exit::Interrupted.code().into())
}

/// Returns when the runtime has run no task for [`BLOCKED_MAX`].
async fn blocked(command: &Handle) {
    loop {
        let probe = command.spawn(async {});
        sleep(BLOCKED_MAX).await;
        if !matches!(probe.now_or_never(), Some(Ok(()))) {
            return;
        }
    }
}
