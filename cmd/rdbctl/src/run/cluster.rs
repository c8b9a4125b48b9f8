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
    ClusterVerb, Form, Health, InspectKey, LeadersVerb, Snapshot, Status, Verbosity, Wait, Watch,
};
use crate::exit::Exit;
use crate::failure::{Failure, silence};
use crate::location::Location;
use crate::output;
use crate::run::{Contact, Done, bench, change, deliver, order, read_failure, undelivered};
use crate::sheet::visible;
use crate::snapshot::Round;
use crate::status::{Report, list, problem, screen};
use crate::{health, location, sharding, signals, wait};

/// Between two looks at a cluster that is waited for: a fraction of an election.
pub(super) const WAIT_PAUSE: Duration = Duration::from_millis(200);

/// Nodes notice a death within this time: they greet every second, and wait a second for it.
const NOTICED_WITHIN: Duration = Duration::from_millis(2_200);

const NO_STATUS: &str = "no endpoint gives a status";

/// Does what a verb says.
pub(super) async fn perform(contact: &Contact, verb: &ClusterVerb) -> Result<Done, Failure> {
    let form = contact.form_or(Form::Table);
    match verb {
        ClusterVerb::Status(args) => status(contact, args, form).await,
        ClusterVerb::Node(verb) => change::node(contact, verb, form).await,
        ClusterVerb::Group(verb) => change::group(contact, verb, form).await,
        ClusterVerb::Shard(verb) => change::shard(contact, verb, form).await,
        ClusterVerb::Moves(args) => moves(contact, args, form).await,
        ClusterVerb::Map { number } => {
            let map =
                contact.client.map(u64::try_from(*number).ok()).await.map_err(read_failure)?;
            Ok(sharding::map(&map, form).into())
        }
        ClusterVerb::Leaders(LeadersVerb::Balance(flags)) => {
            order::carry_out(contact, &Order::BalanceLeaders, flags, form).await
        }
        ClusterVerb::Cluster(verb) => change::settings(contact, verb, form).await,
        ClusterVerb::Nodes => Ok(list::nodes(&report(contact).await?, form).into()),
        ClusterVerb::Groups => Ok(list::groups(&report(contact).await?, form).into()),
        ClusterVerb::Health(args) => health(contact, args, form).await,
        ClusterVerb::Wait(args) => wait(contact, args, form).await,
        ClusterVerb::Snapshot(args) => snapshot(contact, args, form).await,
        ClusterVerb::InspectKey(args) => inspect(contact, args, form).await,
        ClusterVerb::Bench(args) => bench::perform(contact, args, form).await,
    }
}

async fn status(contact: &Contact, args: &Status, form: Form) -> Result<Done, Failure> {
    if args.again.watch {
        let look = async || {
            let report = Report::diagnosed(contact.client.diagnose().await);
            screen::render(&report, &problem::problems(&report), form)
        };
        return watch(&args.again, look).await;
    }
    let report = report(contact).await?;
    let problems = problem::problems(&report);
    let text = screen::render(&report, &problems, form);
    let sick = args.check && !problems.is_empty();
    let exit = if sick { Exit::Unhealthy } else { Exit::Success };
    Ok(Done { text, exit, ..Done::default() })
}

/// What the endpoints know, if any of them answers. While a node may just have died, they are
/// asked again: an address that is silent does not tell which node it was.
async fn report(contact: &Contact) -> Result<Report, Failure> {
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() >= NOTICED_WITHIN;
        let seen = contact.client.diagnose().await;
        let silent = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        if let Some(failure) = all_silent(silent, NO_STATUS) {
            return Err(failure);
        }
        let report = Report::diagnosed(seen);
        if is_last || !report.may_miss_a_death() {
            return Ok(report);
        }
        sleep(WAIT_PAUSE).await;
    }
}

/// The failure if every endpoint failed. The first error decides code and hint.
fn all_silent<'s>(
    said: impl Iterator<Item = (&'s str, Option<&'s Error>)>,
    what: &str,
) -> Option<Failure> {
    let silent: Vec<_> =
        said.map(|(endpoint, error)| Some((endpoint, error?))).collect::<Option<_>>()?;
    let (_, first) = silent.first()?;
    let each = silent.iter().map(|(endpoint, error)| format!("\n  {endpoint}: {}", silence(error)));
    let message = format!("{what}:{}", each.collect::<String>());
    Some(Failure { message, ..read_failure((*first).clone()) })
}

async fn moves(contact: &Contact, args: &Watch, form: Form) -> Result<Done, Failure> {
    let look = async || contact.client.moves().await.map(|moves| sharding::moves(&moves, form));
    if !args.watch {
        return look().await.map(Done::from).map_err(read_failure);
    }
    let silent = |error| match form {
        Form::Json | Form::Ndjson => format!("{}\n", json!({"silence": silence(&error)})),
        Form::Table | Form::Plain => format!("no answer: {}\n", visible(&silence(&error))),
    };
    watch(args, async || look().await.unwrap_or_else(silent)).await
}

/// Shows a screen until a signal, or until nobody looks. Silence is shown as
/// well: whoever watches wants to see the cluster come back.
async fn watch(args: &Watch, look: impl AsyncFn() -> String) -> Result<Done, Failure> {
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
    Ok(Done::default())
}

async fn health(contact: &Contact, args: &Health, form: Form) -> Result<Done, Failure> {
    let probe = if args.live { Probe::Live } else { Probe::Ready };
    let healths = contact.client.healths(probe).await;
    let silent = healths.iter().map(|health| (&*health.endpoint, health.checkup.as_ref().err()));
    if let Some(failure) = all_silent(silent, "no endpoint says how it is") {
        return Err(Failure { exit: Exit::Unreachable, ..failure });
    }
    let ill_only = contact.verbosity == Verbosity::Quiet;
    let text = health::render(&healths, probe, ill_only, form);
    if health::all_well(&healths) {
        return Ok(text.into());
    }
    let note = Some("hint: `rdbctl status` shows what is wrong".to_owned());
    Ok(Done { note, exit: Exit::Unhealthy, ..text.into() })
}

async fn wait(contact: &Contact, args: &Wait, form: Form) -> Result<Done, Failure> {
    let started = Instant::now();
    let deadline = started + args.patience;
    let mut progress = output::progress(contact.verbosity);
    let mut missing = "no endpoint answered in time".to_owned();
    while let Ok(seen) = timeout_at(deadline, contact.client.statuses()).await {
        let silent = seen.iter().map(|seen| (&*seen.endpoint, seen.status.as_ref().err()));
        // Waiting does not bring a right.
        if let Some(denied) = all_silent(silent, NO_STATUS).filter(|it| it.exit == Exit::Denied) {
            return Err(denied);
        }
        let report = Report::of(&seen);
        let is_early = started.elapsed() < NOTICED_WITHIN.min(args.patience / 4);
        match wait::missing(&report, args.nodes) {
            None if is_early && report.may_miss_a_death() => {
                missing = "an endpoint is silent, and its node may just have died".to_owned();
            }
            None => return Ok(wait::render(&report, started.elapsed().as_millis(), form).into()),
            Some(still) => missing = still,
        }
        progress.update(&missing);
        if timeout_at(deadline, sleep(WAIT_PAUSE)).await.is_err() {
            break;
        }
    }
    Err(Failure {
        exit: Exit::Unavailable,
        message: format!("after {:?}: {missing}", args.patience),
        hint: "`rdbctl status` shows more; --for waits longer, --nodes is content with fewer"
            .to_owned(),
    })
}

async fn snapshot(contact: &Contact, args: &Snapshot, form: Form) -> Result<Done, Failure> {
    let deadline = Instant::now() + args.patience;
    let asked = contact.client.ask_snapshots().await;
    let errors = asked.iter().map(|asked| (&*asked.endpoint, asked.noted.as_ref().err()));
    if let Some(failure) = all_silent(errors, "no endpoint takes a snapshot") {
        return Err(failure);
    }
    let mut round = Round::of(&asked);
    let mut progress = output::progress(contact.verbosity);
    while let Ok(seen) = timeout_at(deadline, contact.client.statuses()).await {
        round.look(&seen);
        if round.is_over() {
            break;
        }
        progress.update(&round.progress());
        if timeout_at(deadline, sleep(WAIT_PAUSE)).await.is_err() {
            break;
        }
    }
    drop(progress);
    let text = round.render(form);
    let Some((what, hint)) = round.shortfall() else {
        return Ok(Done { text, note: round.note(), ..Done::default() });
    };
    // List the finished snapshots even though others are missing.
    let _read_or_not = deliver(&text)?;
    Err(Failure { exit: Exit::Unavailable, message: what, hint: hint.to_owned() })
}

async fn inspect(contact: &Contact, args: &InspectKey, form: Form) -> Result<Done, Failure> {
    let InspectKey { collection, key, replicas } = args;
    let client = &contact.client;
    let (located, seen) = tokio::join!(client.locate(collection, key), client.statuses());
    let located = located.map_err(read_failure)?;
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
    Ok(Done { text: location::render(&location, form), exit, ..Done::default() })
}
