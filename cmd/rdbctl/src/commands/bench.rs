//! `rdbctl bench`: creates collections, runs a workload against them, and drops them again.
//!
//! The crate `load` schedules and times the calls. [`rows`] sends them to the cluster, and
//! [`report`] formats the results.

mod args;
mod report;
mod rows;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cli::optimization;
use cli::progress::Progress;
use client::Client;
use load::{Plan, RunResult, Watch};
use tokio::time::interval;

use crate::confirm::confirm;
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::output::{self, Output};
use crate::signals;
pub(super) use args::BenchArgs;
use args::SpreadKind;
use rows::{Failed, Rows};

/// How often the progress line is updated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the benchmark and formats its results.
pub(super) async fn run(
    connection: &Connection,
    bench: &BenchArgs,
) -> Result<Output, CommandError> {
    let format = connection.format();
    let Connection { client, verbosity, .. } = connection;
    let collections = bench.collection_names();
    for name in &collections {
        if rows::is_foreign(client, name).await.map_err(read_error)? {
            let what = if bench.keep { "writing into" } else { "writing into and then dropping" };
            confirm(
                bench.yes,
                &format!("{what} collection `{name}`, which bench did not create,"),
                name,
            )?;
        }
    }

    if let Some(note) = optimization_note(client).await {
        output::progress(*verbosity).note(&note);
    }

    signals::catch();
    let mut target = Rows { client: client.clone(), collections: Vec::new() };
    let ran = async {
        prepare(&mut target, bench, collections).await?;
        let ran = generate_load(&target, &bench.plan(), &mut output::progress(*verbosity)).await;
        ran.map_err(|Failed(error)| read_error(error))
    };
    let ran = ran.await;

    // The collections are dropped even if the run has failed.
    let note = if bench.keep { None } else { drop_all(&target).await };
    let ran = ran?;

    let RunResult { tally, .. } = &ran;
    if let (0, Some(Failed(error))) = (tally.ok(), &tally.example) {
        return Err(read_error(error.clone()));
    }
    let exit = if tally.failed() == 0 { Exit::Success } else { Exit::Unhealthy };
    Ok(Output { note, exit, ..report::render(bench, &ran, format).into() })
}

/// Returns a note if rdbctl or a node is unoptimized, because the results then mean little.
async fn optimization_note(client: &Client) -> Option<String> {
    let nodes = client.diagnose().await;
    let has_slow_node = nodes.iter().any(|(_, diagnostics)| diagnostics.unoptimized);
    match (optimization::IS_OFF, has_slow_node) {
        (true, true) => Some(optimization::note("rdbctl and the nodes")),
        (true, false) => Some(optimization::note("rdbctl")),
        (false, true) => Some(optimization::note("the nodes")),
        (false, false) => None,
    }
}

/// Creates the collections. Even after a failure, `target` lists those that were created.
async fn prepare(
    target: &mut Rows,
    bench: &BenchArgs,
    names: Vec<String>,
) -> Result<(), CommandError> {
    for name in names {
        if signals::is_interrupted() {
            return Err(CommandError {
                exit: Exit::Interrupted,
                message: "interrupted before the benchmark began".to_owned(),
                hint: "run the command again to start over".to_owned(),
            });
        }
        rows::mark(&target.client, &name).await.map_err(read_error)?;
        target.collections.push(name.clone());
        if bench.spread == SpreadKind::OneRead {
            let written = rows::write_first(&target.client, &name, bench.value_bytes).await;
            written.map_err(read_error)?;
        }
    }
    Ok(())
}

/// Generates load until the time is up or a signal arrives.
async fn generate_load(
    target: &Rows,
    plan: &Plan,
    progress: &mut Progress,
) -> Result<RunResult<Failed>, Failed> {
    let started = Instant::now();
    let watch = Arc::new(Watch::default());
    let mut ran = pin!(load::run(target, plan, &watch));
    let mut interrupt = pin!(signals::interrupt());
    let mut interrupted = false;
    let mut ticks = interval(PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            ran = &mut ran => return ran,
            () = &mut interrupt, if !interrupted => {
                interrupted = true;
                watch.stop();
            }
            // Without a terminal, progress lines would only pile up.
            _ = ticks.tick(), if progress.overwrites() => {
                let seconds = started.elapsed().as_secs();
                let planned = plan.time.as_secs();
                progress.update(&format!("{seconds} of {planned} s, {} calls", watch.done()));
            }
        }
    }
}

/// Drops the benchmark's collections. Returns a note if one could not be dropped.
async fn drop_all(target: &Rows) -> Option<String> {
    let mut left = None;
    for name in &target.collections {
        if let Err(error) = target.client.drop_collection(name).await {
            left = Some(format!("note: cannot drop collection `{name}`: {error}"));
        }
    }
    left
}
