//! Bench: prepares the collections, runs the load, and drops them again.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use load::{Plan, Ran, Watch};
use tokio::time::interval;

use crate::bench::report;
use crate::bench::rows::{self, Failed, Rows};
use crate::cli::{Bench, Form, SpreadKind};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Progress;
use crate::run::{Contact, Done, consent, read_failure};

/// How often the progress line is updated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Puts the load on the cluster and shows how it did.
pub(super) async fn perform(contact: &Contact, bench: &Bench, form: Form) -> Result<Done, Failure> {
    let Contact { client, verbosity, .. } = contact;
    let collections = bench.collection_names();
    for name in &collections {
        if rows::is_foreign(client, name).await.map_err(read_failure)? {
            let what = if bench.keep { "writing into" } else { "writing into and then dropping" };
            consent(bench.yes, &format!("{what} collection `{name}`, which no bench made,"), name)?;
        }
    }
    for name in &collections {
        rows::mark(client, name).await.map_err(read_failure)?;
        if bench.spread == SpreadKind::OneRead {
            let written = rows::write_first(client, name, bench.value_bytes).await;
            written.map_err(read_failure)?;
        }
    }
    let target = Rows { client: client.clone(), collections: collections.clone() };
    let ran = {
        let mut progress = Progress::new(*verbosity);
        ask(&target, &bench.plan(), &mut progress).await
    };
    let ran = ran.map_err(|Failed(error)| read_failure(error))?;
    let note = if bench.keep { None } else { drop_all(&target).await };
    let Ran { tally, .. } = &ran;
    if let (0, Some(Failed(error))) = (tally.ok(), &tally.example) {
        return Err(read_failure(error.clone()));
    }
    let exit = if tally.failed() == 0 { Exit::Success } else { Exit::Unhealthy };
    Ok(Done { note, exit, ..report::render(bench, &ran, form).into() })
}

/// Asks until the time is over, or Ctrl-C.
async fn ask(target: &Rows, plan: &Plan, progress: &mut Progress) -> Result<Ran<Failed>, Failed> {
    let (started, watch) = (Instant::now(), Arc::new(Watch::default()));
    let mut ran = pin!(load::run(target, plan, &watch));
    let mut interrupt = pin!(tokio::signal::ctrl_c());
    let mut interrupted = false;
    let mut ticks = interval(PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            ran = &mut ran => return ran,
            _ = &mut interrupt, if !interrupted => {
                interrupted = true;
                watch.stop();
            }
            // Lines that cannot be replaced would say nothing but that time passes.
            _ = ticks.tick(), if progress.replaces_lines() => {
                let (seconds, of) = (started.elapsed().as_secs(), plan.time.as_secs());
                progress.tell(&format!("{seconds} of {of} s, {} calls", watch.done()));
            }
        }
    }
}

/// Drops the bench's collections; what is left of them, if anything is.
async fn drop_all(target: &Rows) -> Option<String> {
    let mut left = None;
    for name in &target.collections {
        if let Err(error) = target.client.drop_collection(name).await {
            left = Some(format!("note: collection `{name}` is still there: {error}"));
        }
    }
    left
}
