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

/// Create, change, show and delete roles.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:
  rdbctl auth role put app --on users --allow read,write")]
pub(crate) enum RoleCommand {
    /// Create a role, or set one of its rules or limits. Its other rules are kept.
    #[command(after_help = "Examples:
  rdbctl auth role put app --on users --prefix team1/ --allow read,write
  rdbctl auth role put app --on users --prefix team1/ --allow none    remove that rule
  rdbctl auth role put app --on 'tenant-*' --allow read               all names with this start
  rdbctl auth role put app --requests-per-second 1000
  rdbctl auth role put ops --on '*' --allow admin                     administer the cluster
  rdbctl auth role put prometheus --allow monitor
  rdbctl auth role put anonymous --allow none                         remove all rules and limits

The role anonymous starts with full access. Its first rule replaces that access.")]
    Put(PutRoleArgs),
    /// Show a role.
    #[command(after_help = "Example:
  rdbctl auth role get anonymous")]
    Get {
        /// Role name.
        name: String,
    },
    /// List the roles with their rules.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth role list -o json"
    )]
    List,
    /// Delete a role. No token, user or certificate may still have it.
    #[command(
        visible_alias = "rm",
        after_help = "Example:
  rdbctl auth role delete app"
    )]
    Delete {
        /// Role name.
        name: String,
    },
}

/// The arguments of `auth role put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct PutRoleArgs {
    /// Role name.
    name: String,
    /// Collection that the rule applies to, the start of names followed by `*`, or `*` for all.
    #[arg(long, value_name = "COLLECTION", requires = "allow")]
    on: Option<String>,
    /// Restrict the rule to keys with this prefix.
    #[arg(long, requires = "on", default_value = "", hide_default_value = true)]
    prefix: String,
    /// Comma-separated permissions that the rule grants.
    #[arg(long, value_name = "PERMISSIONS", value_delimiter = ',', group = "change")]
    allow: Vec<Allow>,
    /// Request rate limit per principal and node, or `none`.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    requests_per_second: Option<Bound>,
    /// Limit on the key and value bytes sent and received, per principal and node, or `none`.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    bytes_per_second: Option<Bound>,
    /// Share of each of a node's queues that one principal may use; 50 unless set.
    #[arg(long, value_name = "PERCENT", value_parser = bound, group = "change")]
    queue_percent: Option<Bound>,
}

/// One value of `--allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Allow {
    /// Read rows.
    Read,
    /// Write rows, without reading them.
    Write,
    /// Read, write, create and drop the collection. On `*`, also manage nodes, groups, access
    /// control and snapshots.
    Admin,
    /// Read status and metrics.
    Monitor,
    /// Monitor, and take backups.
    Backup,
    /// Monitor, and read the audit log, access control and the settings of collections.
    Audit,
    /// Grant nothing.
    None,
}

/// The value of a limit flag. `None` removes the limit.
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

/// Returns the change that the flags describe, and whether it replaces the whole role.
fn role_change(args: &PutRoleArgs) -> Result<(RoleChange, bool), CommandError> {
    let permission = |word: &Allow| match word {
        Allow::Read => Some(Permission::Read),
        Allow::Write => Some(Permission::Write),
        Allow::Admin => Some(Permission::Admin),
        Allow::Monitor => Some(Permission::Monitor),
        Allow::Backup => Some(Permission::Backup),
        Allow::Audit => Some(Permission::Audit),
        Allow::None => None,
    };
    let wrong = |why: &str| Err(usage(why.to_owned(), "the command's --help has examples"));
    let collection = match (&args.on, &args.allow[..]) {
        (_, [_, _, ..]) if args.allow.contains(&Allow::None) => {
            return wrong("--allow none cannot be combined with other permissions");
        }
        (Some(collection), _) => Some(collection.clone()),
        (None, [] | [Allow::None]) => None,
        (None, all) if all.iter().filter_map(permission).all(Permission::is_cluster_wide) => {
            Some(EVERYTHING.to_owned())
        }
        (None, _) => return wrong("choose a collection with --on, or all of them with --on '*'"),
    };
    let replace = collection.is_none() && !args.allow.is_empty();
    let allow = args.allow.iter().filter_map(permission).collect();
    let rule = collection.map(|collection| Rule { collection, prefix: args.prefix.clone(), allow });
    let limits = [
        (Limit::RequestsPerSecond, args.requests_per_second),
        (Limit::BytesPerSecond, args.bytes_per_second),
        (Limit::QueuePercent, args.queue_percent),
    ];
    let limits = limits.into_iter().filter_map(|(limit, given)| Some((limit, given?.0))).collect();
    Ok((RoleChange { rules: rule.into_iter().collect(), limits }, replace))
}

fn bound(text: &str) -> Result<Bound, String> {
    match text.parse() {
        _ if text == "none" => Ok(Bound(None)),
        Ok(number @ 1..) => Ok(Bound(Some(number))),
        _ => Err("expected a positive integer or `none`".to_owned()),
    }
}

/// Formats one role. In JSON it is an object instead of an array.
fn role(role: Named<Role>, format: OutputFormat) -> String {
    if format == OutputFormat::Json { format!("{}\n", json!(role)) } else { roles(&[role], format) }
}

fn roles(roles: &[Named<Role>], format: OutputFormat) -> String {
    table(roles).render(format, || objects(roles))
}

/// Lists one row per rule.
pub(super) fn table(roles: &[Named<Role>]) -> Table {
    let mut table = Table::new(["ROLE", "ON", "PREFIX", "ALLOW", "LIMITS"]);
    let cell = |text: String| or_dash(Some(text).filter(|text| !text.is_empty()));
    for Named { name, it: Role { rules, limits } } in roles {
        let limits: Vec<_> = limits.iter().map(|(limit, most)| format!("{limit}={most}")).collect();
        let lines = rules.iter().map(|rule| {
            let allow =
                rule.allow.iter().map(|permission| permission.name()).collect::<Vec<_>>().join(",");
            [rule.collection.clone(), rule.prefix.clone(), allow]
        });
        let nothing = rules.is_empty().then(|| ["", "", "none"].map(str::to_owned));
        for [on, prefix, allow] in lines.chain(nothing) {
            table.add([name.clone(), on, prefix, allow, limits.join(",")].map(cell));
        }
    }
    table
}
