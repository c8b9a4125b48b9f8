//! Runs a test program until it finishes or receives a signal, and cleans up in both cases.

use std::process::ExitCode;

use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Runs `work` on all CPUs; see [`run_on`].
pub fn run(name: &str, work: impl Future<Output = Result<ExitCode, String>>) -> ExitCode {
    run_on(&Runtime::new().expect("the system gives threads"), name, work)
}

/// Runs `work`. A signal drops it, and with it everything that it started.
pub fn run_on(
    runtime: &Runtime,
    name: &str,
    work: impl Future<Output = Result<ExitCode, String>>,
) -> ExitCode {
    runtime.block_on(async {
        tokio::select! {
            ended = work => ended.unwrap_or_else(|why| {
                eprintln!("{name}: {why}");
                ExitCode::FAILURE
            }),
            () = stop_signal() => {
                eprintln!("{name}: told to stop");
                ExitCode::from(130)
            }
        }
    })
}

async fn stop_signal() {
    let listen = |kind| signal(kind).expect("the system takes a handler");
    let mut signals =
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(listen);
    let signals = signals.iter_mut().map(|signal| Box::pin(signal.recv()));
    futures::future::select_all(signals).await;
}
