//! Cluster: asks nodes how they and their groups are, and for snapshots.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use client::Error;
use client::cluster::Order;
use client::health::Probe;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cli::{
    ClusterVerb, Health, InspectKey, LeadersVerb, OutputFormat, Snapshot, Status, Verbosity, Wait,
    Watch,
};
use crate::commands::inspect_key::Location;
use crate::commands::snapshot::Round;
use crate::commands::status::{Report, list, problem, screen};
use crate::commands::{bench, health, inspect_key as location, wait};
use crate::error::{CommandError, error_reason};
use crate::exit::Exit;
use crate::output;
use crate::run::{Connection, Output, change, deliver, read_error, undelivered};
use crate::table::escape_field;
use crate::{admin as order, sharding, signals};

/// Between two looks at a cluster that is waited for: a fraction of an election.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Nodes notice a death within this time: they greet every second, and wait a second for it.
const FAILURE_DETECTION_TIME: Duration = Duration::from_millis(2_200);

const NO_STATUS: &str = "no endpoint gives a status";

/// Does what a verb says.
pub(crate) async fn perform(
    connection: &Connection,
    verb: &ClusterVerb,
) -> Result<Output, CommandError> {
    let format = connection.format_or(OutputFormat::Table);
    match verb {
        ClusterVerb::Status(args) => status(connection, args, format).await,
        ClusterVerb::Node(verb) => change::node(connection, verb, format).await,
        ClusterVerb::Group(verb) => change::group(connection, verb, format).await,
        ClusterVerb::Shard(verb) => change::shard(connection, verb, format).await,
        ClusterVerb::Moves(args) => moves(connection, args, format).await,
        ClusterVerb::Map { number } => {
            let map =
                connection.client.map(u64::try_from(*number).ok()).await.map_err(read_error)?;
            Ok(sharding::map(&map, format).into())
        }
        ClusterVerb::Leaders(LeadersVerb::Balance(flags)) => {
            order::execute(connection, &Order::BalanceLeaders, flags, format).await
        }
        ClusterVerb::Cluster(verb) => change::settings(connection, verb, format).await,
        ClusterVerb::Nodes => Ok(list::nodes(&report(connection).await?, format).into()),
        ClusterVerb::Groups => Ok(list::groups(&report(connection).await?, format).into()),
        ClusterVerb::Health(args) => health(connection, args, format).await,
        ClusterVerb::Wait(args) => wait(connection, args, format).await,
        ClusterVerb::Snapshot(args) => snapshot(connection, args, format).await,
        ClusterVerb::InspectKey(args) => inspect(connection, args, format).await,
        ClusterVerb::Bench(args) => bench::perform(connection, args, format).await,
    }
}

async fn status(
    connection: &Connection,
    args: &Status,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    if args.again.watch {
        let look = async || {
            let report = Report::diagnosed(connection.client.diagnose().await);
            screen::render(&report, &problem::problems(&report), format)
        };
        return watch(&args.again, look).await;
    }
    let report = report(connection).await?;
    let problems = problem::problems(&report);
    let text = screen::render(&report, &problems, format);
    let sick = args.check && !problems.is_empty();
    let exit = if sick { Exit::Unhealthy } else { Exit::Success };
    Ok(Output { text, exit, ..Output::default() })
}

/// What the endpoints know, if any of them answers. While a node may just have died, they are
/// asked again: an address that is silent does not tell which node it was.
async fn report(connection: &Connection) -> Result<Report, CommandError> {
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() >= FAILURE_DETECTION_TIME;
        let seen = connection.client.diagnose().await;
        let silent = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        if let Some(failure) = all_failed(silent, NO_STATUS) {
            return Err(failure);
        }
        let report = Report::diagnosed(seen);
        if is_last || !report.may_miss_a_death() {
            return Ok(report);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The failure if every endpoint failed. The first error decides code and hint.
fn all_failed<'s>(
    said: impl Iterator<Item = (&'s str, Option<&'s Error>)>,
    what: &str,
) -> Option<CommandError> {
    let silent: Vec<_> =
        said.map(|(endpoint, error)| Some((endpoint, error?))).collect::<Option<_>>()?;
    let (_, first) = silent.first()?;
    let each =
        silent.iter().map(|(endpoint, error)| format!("\n  {endpoint}: {}", error_reason(error)));
    let message = format!("{what}:{}", each.collect::<String>());
    Some(CommandError { message, ..read_error((*first).clone()) })
}

async fn moves(
    connection: &Connection,
    args: &Watch,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let look =
        async || connection.client.moves().await.map(|moves| sharding::moves(&moves, format));
    if !args.watch {
        return look().await.map(Output::from).map_err(read_error);
    }
    let silent = |error| match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"silence": error_reason(&error)}))
        }
        OutputFormat::Table | OutputFormat::Plain => {
            format!("no answer: {}\n", escape_field(&error_reason(&error)))
        }
    };
    watch(args, async || look().await.unwrap_or_else(silent)).await
}

/// Shows a screen until a signal, or until nobody looks. Silence is shown as
/// well: whoever watches wants to see the cluster come back.
async fn watch(args: &Watch, look: impl AsyncFn() -> String) -> Result<Output, CommandError> {
    let mut interrupt = pin!(signals::interrupt());
    let mut first = true;
    loop {
        let text = tokio::select! {
            biased;
            () = &mut interrupt => break,
            text = look() => text,
        };
        if output::screen(&text, first).map_err(undelivered)? == ControlFlow::Break(()) {
            break;
        }
        first = false;
        tokio::select! {
            () = sleep(args.interval) => {}
            () = &mut interrupt => break,
        }
    }
    Ok(Output::default())
}

async fn health(
    connection: &Connection,
    args: &Health,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let probe = if args.live { Probe::Live } else { Probe::Ready };
    let healths = connection.client.healths(probe).await;
    let silent = healths.iter().map(|health| (&*health.endpoint, health.checkup.as_ref().err()));
    if let Some(failure) = all_failed(silent, "no endpoint says how it is") {
        return Err(CommandError { exit: Exit::Unreachable, ..failure });
    }
    let ill_only = connection.verbosity == Verbosity::Quiet;
    let text = health::render(&healths, probe, ill_only, format);
    if health::all_well(&healths) {
        return Ok(text.into());
    }
    let note = Some("hint: `rdbctl status` shows what is wrong".to_owned());
    Ok(Output { note, exit: Exit::Unhealthy, ..text.into() })
}

async fn wait(
    connection: &Connection,
    args: &Wait,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let started = Instant::now();
    let deadline = started + args.max_wait;
    let mut progress = output::progress(connection.verbosity);
    let mut missing = "no endpoint answered in time".to_owned();
    while let Ok(seen) = timeout_at(deadline, connection.client.statuses()).await {
        let silent = seen.iter().map(|seen| (&*seen.endpoint, seen.status.as_ref().err()));
        // Waiting does not bring a right.
        if let Some(denied) = all_failed(silent, NO_STATUS).filter(|it| it.exit == Exit::Denied) {
            return Err(denied);
        }
        let report = Report::of(&seen);
        let is_early = started.elapsed() < FAILURE_DETECTION_TIME.min(args.max_wait / 4);
        match wait::missing(&report, args.nodes) {
            None if is_early && report.may_miss_a_death() => {
                missing = "an endpoint is silent, and its node may just have died".to_owned();
            }
            None => return Ok(wait::render(&report, started.elapsed().as_millis(), format).into()),
            Some(still) => missing = still,
        }
        progress.update(&missing);
        if timeout_at(deadline, sleep(POLL_INTERVAL)).await.is_err() {
            break;
        }
    }
    Err(CommandError {
        exit: Exit::Unavailable,
        message: format!("after {:?}: {missing}", args.max_wait),
        hint: "`rdbctl status` shows more; --for waits longer, --nodes is content with fewer"
            .to_owned(),
    })
}

async fn snapshot(
    connection: &Connection,
    args: &Snapshot,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let deadline = Instant::now() + args.max_wait;
    let asked = connection.client.ask_snapshots().await;
    let errors = asked.iter().map(|asked| (&*asked.endpoint, asked.noted.as_ref().err()));
    if let Some(failure) = all_failed(errors, "no endpoint takes a snapshot") {
        return Err(failure);
    }
    let mut round = Round::of(&asked);
    let mut progress = output::progress(connection.verbosity);
    while let Ok(seen) = timeout_at(deadline, connection.client.statuses()).await {
        round.look(&seen);
        if round.is_over() {
            break;
        }
        progress.update(&round.progress());
        if timeout_at(deadline, sleep(POLL_INTERVAL)).await.is_err() {
            break;
        }
    }
    drop(progress);
    let text = round.render(format);
    let Some((what, hint)) = round.shortfall() else {
        return Ok(Output { text, note: round.note(), ..Output::default() });
    };
    // List the finished snapshots even though others are missing.
    let _read_or_not = deliver(&text)?;
    Err(CommandError { exit: Exit::Unavailable, message: what, hint: hint.to_owned() })
}

async fn inspect(
    connection: &Connection,
    args: &InspectKey,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let InspectKey { collection, key, replicas } = args;
    let client = &connection.client;
    let (located, seen) = tokio::join!(client.locate(collection, key), client.statuses());
    let located = located.map_err(read_error)?;
    let report = Report::of(&seen);
    let group = report.groups.iter().find(|group| Some(group.gid) == located.group);
    // Asked after the linearizable read, so that only a replica that lags is behind it.
    let held = if *replicas { Some(client.locate_everywhere(collection, key).await) } else { None };
    let exit = if located.row.is_some() { Exit::Success } else { Exit::NotFound };
    let location = Location {
        collection: collection.clone(),
        key: key.clone(),
        leader: group.and_then(|group| group.leader.clone()),
        holders: group.map(|group| group.replicas.iter().map(|it| it.node.clone()).collect()),
        located,
        held,
    };
    Ok(Output { text: location::render(&location, format), exit, ..Output::default() })
}
