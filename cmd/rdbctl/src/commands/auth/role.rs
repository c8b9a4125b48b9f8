//! `rdbctl auth role`: changes, shows and deletes roles.

use api::auth::EVERYTHING;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use client::Client;
use client::auth::{Limit, Named, Permission, Role, RoleChange, Rule};
use serde_json::json;

use super::{change_error, objects, render_change};
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::table::{Table, or_dash};

/// Change and show roles: what may be done.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:
  rdbctl auth role put app --on users --allow read,write")]
pub(crate) enum RoleCommand {
    /// Make a role, or set one of its rules or its limits. Its other rules stay.
    #[command(after_help = "Examples:
  rdbctl auth role put app --on users --prefix team1/ --allow read,write
  rdbctl auth role put app --on users --prefix team1/ --allow none    removes that rule
  rdbctl auth role put app --requests-per-second 1000
  rdbctl auth role put ops --on '*' --allow admin                     runs the cluster
  rdbctl auth role put prometheus --allow monitor
  rdbctl auth role put anonymous --allow none                         removes all rules and limits

The first rule that anonymous gets takes the place of its right to everything.")]
    Put(PutArgs),
    /// Show a role.
    #[command(after_help = "Example:
  rdbctl auth role get anonymous")]
    Get {
        /// The role.
        name: String,
    },
    /// List the roles with their rules.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth role list -o json"
    )]
    List,
    /// Delete a role that no token and no certificate has.
    #[command(
        visible_alias = "rm",
        after_help = "Example:
  rdbctl auth role delete app"
    )]
    Delete {
        /// The role.
        name: String,
    },
}

/// The arguments of `auth role put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct PutArgs {
    /// The role.
    name: String,
    /// The rule's collection, or * for all.
    #[arg(long, value_name = "COLLECTION", requires = "allow")]
    on: Option<String>,
    /// Only keys that start so.
    #[arg(long, requires = "on", default_value = "", hide_default_value = true)]
    prefix: String,
    /// The rule's rights.
    #[arg(long, value_name = "RIGHTS", value_delimiter = ',', group = "change")]
    allow: Vec<Allow>,
    /// For each of its principals at each node, or `none`.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    requests_per_second: Option<Bound>,
    /// The same for keys and values, both ways.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    bytes_per_second: Option<Bound>,
    /// How much of each of a node's queues one principal may take; 50 unless set.
    #[arg(long, value_name = "PERCENT", value_parser = bound, group = "change")]
    queue_percent: Option<Bound>,
}

/// One word of `--allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Allow {
    /// See rows.
    Read,
    /// Change rows, without seeing them.
    Write,
    /// Both, and create and drop the collection. On *: nodes, groups, rights and snapshots.
    Admin,
    /// See status and metrics.
    Monitor,
    /// Nothing.
    None,
}

/// A limit, or none.
#[derive(Clone, Copy, Debug)]
struct Bound(Option<u64>);

pub(super) async fn run(
    client: &Client,
    command: &RoleCommand,
    format: OutputFormat,
) -> Result<String, CommandError> {
    Ok(match command {
        RoleCommand::Put(args) => {
            let changed = match role_change(args)? {
                (change, true) => client.replace_role(&args.name, &change).await,
                (change, false) => client.change_role(&args.name, &change).await,
            };
            render_change(
                &format!("set role {}", args.name),
                &changed.map_err(change_error)?,
                format,
            )
        }
        RoleCommand::Get { name } => role(client.role(name).await.map_err(read_error)?, format),
        RoleCommand::List => roles(&client.roles().await.map_err(read_error)?, format),
        RoleCommand::Delete { name } => {
            let changed = client.delete_role(name).await.map_err(change_error)?;
            render_change(&format!("deleted role {name}"), &changed, format)
        }
    })
}

/// What the flags ask for, and whether it takes the place of all that the role had.
fn role_change(args: &PutArgs) -> Result<(RoleChange, bool), CommandError> {
    let right = |word: &Allow| match word {
        Allow::Read => Some(Permission::Read),
        Allow::Write => Some(Permission::Write),
        Allow::Admin => Some(Permission::Admin),
        Allow::Monitor => Some(Permission::Monitor),
        Allow::None => None,
    };
    let wrong = |why: &str| Err(usage(why.to_owned(), "--help of the verb has examples"));
    let collection = match (&args.on, &args.allow[..]) {
        (_, [_, _, ..]) if args.allow.contains(&Allow::None) => {
            return wrong("--allow none stands alone");
        }
        (Some(collection), _) => Some(collection.clone()),
        (None, [Allow::Monitor]) => Some(EVERYTHING.to_owned()),
        (None, [] | [Allow::None]) => None,
        (None, _) => return wrong("name the collection with --on, or all of them with --on '*'"),
    };
    let replace = collection.is_none() && !args.allow.is_empty();
    let allow = args.allow.iter().filter_map(right).collect();
    let rule = collection.map(|collection| Rule { collection, prefix: args.prefix.clone(), allow });
    let limits = [
        (Limit::RequestsPerSecond, args.requests_per_second),
        (Limit::BytesPerSecond, args.bytes_per_second),
        (Limit::QueuePercent, args.queue_percent),
    ];
    let limits = limits.into_iter().filter_map(|(limit, given)| Some((limit, given?.0))).collect();
    Ok((RoleChange { rules: Vec::from_iter(rule), limits }, replace))
}

fn bound(text: &str) -> Result<Bound, String> {
    match text.parse() {
        _ if text == "none" => Ok(Bound(None)),
        Ok(number @ 1..) => Ok(Bound(Some(number))),
        _ => Err("it is neither a whole number above 0 nor `none`".to_owned()),
    }
}

/// One role.
fn role(role: Named<Role>, format: OutputFormat) -> String {
    if format == OutputFormat::Json { format!("{}\n", json!(role)) } else { roles(&[role], format) }
}

/// A line for each rule.
fn roles(roles: &[Named<Role>], format: OutputFormat) -> String {
    let mut table = Table::new(["ROLE", "ON", "PREFIX", "ALLOW", "LIMITS"]);
    let cell = |text: String| or_dash(Some(text).filter(|text| !text.is_empty()));
    for Named { name, it: Role { rules, limits } } in roles {
        let limits = Vec::from_iter(limits.iter().map(|(limit, most)| format!("{limit}={most}")));
        let lines = rules.iter().map(|rule| {
            let allow = Vec::from_iter(rule.allow.iter().map(|right| right.name())).join(",");
            [rule.collection.clone(), rule.prefix.clone(), allow]
        });
        let nothing = rules.is_empty().then(|| ["", "", "none"].map(str::to_owned));
        for [on, prefix, allow] in lines.chain(nothing) {
            table.add([name.clone(), on, prefix, allow, limits.join(",")].map(cell));
        }
    }
    table.render(format, || objects(roles))
}
