//! `rdbctl apply`: makes roles, certificate names and the settings of collections match a file.
//!
//! The file and the cluster are both read into a [`Configuration`]. Their difference is a [`plan`],
//! which is checked as a whole before its first step runs.

mod file;
mod plan;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::auth::ADMIN;
use api::collection::{History, Layout, Retention, Settings};
use clap::{ArgGroup, Args};
use client::auth::{Changed, Role};
use client::collections::{self, Configured};
use client::{Client, Error};

use self::plan::{Access, Plan, Step};
use crate::confirm::ask_on_terminal;
use crate::context::Connection;
use crate::error::{CommandError, RequestKind, nothing_written, read_error, usage, with_state};
use crate::exit::Exit;
use crate::input;
use crate::output::{self, Output};
use crate::table::escape_field;

/// A larger file was given by mistake.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Make roles, certificate names and the settings of collections match a TOML file.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true))]
#[command(after_help = "Examples:
  rdbctl apply --print > access.toml
  rdbctl apply access.toml
  rdbctl apply access.toml --prune --check

The command prints its plan, and asks before it goes on if it runs in a terminal. A role or a
collection in the file gets exactly what the file says. No collection is dropped, and no layout is
changed. A plan that would take `admin` from you is rejected.")]
pub(super) struct ApplyArgs {
    /// The file, or `-` for stdin.
    #[arg(group = "source")]
    file: Option<PathBuf>,
    /// Print the file that describes the cluster.
    #[arg(long, group = "source", conflicts_with_all = ["check", "prune", "yes"])]
    print: bool,
    /// Only print the plan, and exit with 6 unless it is empty.
    #[arg(long, alias = "dry-run")]
    check: bool,
    /// Also remove the roles and certificate names that the file does not list.
    #[arg(long)]
    prune: bool,
    /// Do not prompt for confirmation.
    #[arg(long)]
    yes: bool,
}

/// What a file says, or what a cluster has. It leaves out the role `admin`, which never changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Configuration {
    roles: BTreeMap<String, Role>,
    /// The role of each common name.
    certificates: BTreeMap<String, String>,
    collections: BTreeMap<String, Collection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Collection {
    settings: Settings,
    quota_bytes: Option<u64>,
}

pub(super) async fn run(connection: &Connection, args: &ApplyArgs) -> Result<Output, CommandError> {
    let client = &connection.client;
    let Some(path) = &args.file else {
        let (current, _) = read_cluster(client).await.map_err(read_error)?;
        return Ok(Output::bytes(file::print(&current).into_bytes()));
    };

    let wanted = read_file(path)?;
    let (current, access) = read_cluster(client).await.map_err(read_error)?;
    let plan = Plan::new(&current, &wanted, args.prune).map_err(nothing_written)?;

    let _read_or_not = output::text(&report::render(&plan, connection.format()))?;
    report::unlisted(&plan).into_iter().for_each(output::note);
    plan.check(access.as_ref()).map_err(nothing_written)?;
    if plan.steps.is_empty() {
        return Ok(noted("the cluster matches the file", Exit::Success));
    }
    if args.check {
        return Ok(noted("the cluster differs from the file", Exit::Conflict));
    }

    plan.check_caller(access.as_ref()).map_err(nothing_written)?;
    check_cluster_version(client, &plan).await.map_err(nothing_written)?;
    if !args.yes {
        ask_on_terminal("Make these changes?").await?;
    }
    execute(connection, &plan).await?;
    Ok(noted("the cluster now matches the file", Exit::Success))
}

/// Fails if a step needs the end of an upgrade, so that the steps before it are not made either.
async fn check_cluster_version(client: &Client, plan: &Plan<'_>) -> Result<(), CommandError> {
    let required = plan.cluster_version();
    if required == api::version::MINIMUM {
        return Ok(());
    }

    let current = client.full_overview().await.map_err(read_error)?.overview.level;
    if current >= required {
        return Ok(());
    }
    Err(CommandError {
        exit: Exit::Conflict,
        message: format!("the file's rules need cluster version {required}, but it is {current}"),
        hint: "upgrade all nodes, and run `rdbctl cluster finish-upgrade`".to_owned(),
    })
}

fn noted(note: &str, exit: Exit) -> Output {
    Output { note: Some(note.to_owned()), exit, ..Output::default() }
}

fn read_file(path: &Path) -> Result<Configuration, CommandError> {
    let invalid = |why: String| {
        let hint = "`rdbctl apply --print` writes a valid file";
        usage(format!("{}: {why}", path.display()), hint)
    };

    let mut bytes = Vec::new();
    let read = input::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| invalid(error.to_string()))? as u64 > FILE_BYTES_MAX {
        return Err(invalid(format!("it is larger than {}", cli::size::format(FILE_BYTES_MAX))));
    }
    let text = text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    file::parse(&text).map_err(invalid)
}

/// Reads the cluster's configuration, and who has its roles if auth is enabled.
async fn read_cluster(client: &Client) -> Result<(Configuration, Option<Access>), Error> {
    let collections = client.collection_settings().await?.into_iter().map(collection).collect();
    let mut current = Configuration { collections, ..Configuration::default() };
    let roles = match client.roles().await {
        Err(error) if error.code() == Some("rights_off") => return Ok((current, None)),
        roles => roles?,
    };

    let changeable = roles.into_iter().filter(|role| role.name != ADMIN);
    current.roles = changeable.map(|role| (role.name, role.it)).collect();
    let certificates = client.certificates().await?.into_iter();
    current.certificates = certificates.map(|binding| (binding.name, binding.it.role)).collect();

    let tokens = client.tokens().await?.into_iter();
    let tokens = tokens.map(|token| (token.role, format!("token:{}", token.name)));
    let users = client.users().await?.into_iter();
    let users = users.map(|user| (user.role, format!("user:{}", user.name)));
    let access = Access { caller: client.whoami().await?, holders: tokens.chain(users).collect() };
    Ok((current, Some(access)))
}

fn collection(listed: Configured) -> (String, Collection) {
    let is_ordered = listed.layout == collections::Layout::Ordered;
    let layout = if is_ordered { Layout::Ordered } else { Layout::Hashed };
    let history = match listed.history {
        None => History::Unset,
        Some(None) => History::Disabled,
        Some(Some(kept)) => {
            History::Kept(Retention { max_bytes: kept.max_bytes, max_age_ms: kept.max_age_ms })
        }
    };
    let settings = Settings { layout, history };
    (listed.name, Collection { settings, quota_bytes: listed.quota_bytes })
}

async fn execute(connection: &Connection, plan: &Plan<'_>) -> Result<(), CommandError> {
    let mut progress = output::progress(connection.verbosity);
    let total = plan.steps.len();
    let mut unconfirmed = Vec::new();
    for (done, step) in plan.steps.iter().enumerate() {
        progress.count(|| format!("made {done} of {total} changes"));
        let changed = Box::pin(take_step(&connection.client, step)).await.map_err(|error| {
            let state = format!("{done} of {total} changes were made; run the command again");
            with_state(CommandError::from_client(&error, RequestKind::Admin), &state)
        })?;
        // A node that enforces a change also enforces the earlier ones.
        unconfirmed = changed.map_or(unconfirmed, |changed| changed.unconfirmed);
    }

    if !unconfirmed.is_empty() {
        let names = escape_field(&unconfirmed.join(", "));
        progress.note(&format!("warning: {names} may still enforce the old permissions"));
    }
    Ok(())
}

async fn take_step(client: &Client, step: &Step<'_>) -> Result<Option<Changed>, Error> {
    match *step {
        Step::PutRole { name, ref new, .. } => {
            client.replace_role(name, &new.clone().into()).await.map(Some)
        }
        Step::DeleteRole { name, .. } => client.delete_role(name).await.map(Some),
        Step::PutCertificate { name, new, .. } => client.put_certificate(name, new).await.map(Some),
        Step::DeleteCertificate { name, .. } => client.delete_certificate(name).await.map(Some),
        Step::PutCollection { name, old, new } => {
            put_collection(client, name, old, new).await.map(|()| None)
        }
    }
}

async fn put_collection(
    client: &Client,
    name: &str,
    old: Option<Collection>,
    new: Collection,
) -> Result<(), Error> {
    let history = match new.settings.retention() {
        None => collections::History::disabled(),
        Some(Retention { max_bytes, max_age_ms }) => {
            let max_age = max_age_ms.map(Duration::from_millis);
            collections::History::kept().max_bytes(max_bytes).max_age(max_age)
        }
    };

    match old {
        None => {
            let layout = match new.settings.layout {
                Layout::Ordered => collections::Layout::Ordered,
                Layout::Hashed => collections::Layout::Hashed,
            };
            let history = (new.settings.history != History::Unset).then_some(history);
            client.create_collection_with(name, layout, history).await?;
        }
        Some(old) if !plan::has_history(old.settings, new.settings) => {
            client.set_history(name, history).await?;
        }
        Some(_) => {}
    }

    if old.and_then(|old| old.quota_bytes) != new.quota_bytes {
        client.set_quota(name, new.quota_bytes).await?;
    }
    Ok(())
}
