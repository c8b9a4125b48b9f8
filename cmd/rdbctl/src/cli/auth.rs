//! Auth: the verbs below `auth`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use client::auth::TokenId;

use crate::value::duration;

/// What can be done with rights.
#[derive(Debug, Subcommand)]
pub enum AuthVerb {
    /// Switch rights on, and print an administrator's token. Only the operator can.
    #[command(after_help = "Examples:
  rdbctl auth enable --closed --cert admin.crt --key admin.key
  rdbctl auth enable -e http://localhost:8080 --code-file rdb-data/admin-code

Without --closed nothing stops: requests without a token may do what they could before, until
`rdbctl auth role put anonymous --allow none`. Running it again makes one more token, so it also
replaces a lost one.")]
    Enable {
        /// Also take every right from requests without a token.
        #[arg(long)]
        closed: bool,
        /// In place of a certificate: the file admin-code in the data directory of an endpoint
        /// that verifies no certificates.
        #[arg(long, value_name = "FILE")]
        code_file: Option<PathBuf>,
    },
    /// Change and show roles: what may be done.
    #[command(
        subcommand,
        after_help = "Example:
  rdbctl auth role put app --on users --allow read,write"
    )]
    Role(RoleVerb),
    /// Make, list and revoke tokens.
    #[command(
        subcommand,
        after_help = "Example:
  rdbctl auth token create --role app --ttl 30d"
    )]
    Token(TokenVerb),
    /// Give clients' certificates a role.
    #[command(
        subcommand,
        after_help = "Example:
  rdbctl auth cert put billing --role app"
    )]
    Cert(CertVerb),
    /// Print who changed rights, nodes, groups and collections, one JSON line each.
    #[command(after_help = "Examples:
  rdbctl auth audit
  rdbctl auth audit --after 120 >> audit.ndjson
  rdbctl auth audit -o table")]
    Audit {
        /// Only the records behind this number.
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        after: u64,
    },
}

/// What can be done with roles.
#[derive(Debug, Subcommand)]
pub enum RoleVerb {
    /// Make a role, or set one of its rules or its limits. Its other rules stay.
    #[command(after_help = "Examples:
  rdbctl auth role put app --on users --prefix team1/ --allow read,write
  rdbctl auth role put app --on users --prefix team1/ --allow none    removes that rule
  rdbctl auth role put app --requests-per-second 1000
  rdbctl auth role put ops --on '*' --allow admin                     runs the cluster
  rdbctl auth role put prometheus --allow monitor
  rdbctl auth role put anonymous --allow none                         removes all rules and limits

The first rule that anonymous gets takes the place of its right to everything.")]
    Put(PutRole),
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
pub struct PutRole {
    /// The role.
    pub name: String,
    /// The rule's collection, or * for all.
    #[arg(long, value_name = "COLLECTION", requires = "allow")]
    pub on: Option<String>,
    /// Only keys that start so.
    #[arg(long, requires = "on", default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// The rule's rights.
    #[arg(long, value_name = "RIGHTS", value_delimiter = ',', group = "change")]
    pub allow: Vec<Allow>,
    /// For each of its principals at each node, or `none`.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    pub requests_per_second: Option<Bound>,
    /// The same for keys and values, both ways.
    #[arg(long, value_name = "NUMBER", value_parser = bound, group = "change")]
    pub bytes_per_second: Option<Bound>,
    /// How much of each of a node's queues one principal may take; 50 unless set.
    #[arg(long, value_name = "PERCENT", value_parser = bound, group = "change")]
    pub queue_percent: Option<Bound>,
}

/// One word of `--allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Allow {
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
pub struct Bound(pub Option<u64>);

/// What can be done with tokens.
#[derive(Debug, Subcommand)]
pub enum TokenVerb {
    /// Make a token and print it. It cannot be shown again.
    #[command(after_help = "Examples:
  rdbctl auth token create --role app --name web --ttl 30d > web.token
  rdbctl auth token create --role app -o json

To rotate a token, make another of the same --name, hand it out, and revoke the old one.")]
    Create {
        /// Its role.
        #[arg(long)]
        role: String,
        /// How long it lasts, such as 12h or 30d [default: for ever].
        #[arg(long, value_name = "TIME", value_parser = duration)]
        ttl: Option<Duration>,
        /// Tokens of one name share idempotency keys and limits [default: its id].
        #[arg(long)]
        name: Option<String>,
    },
    /// List the tokens, and when each was last used.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth token list"
    )]
    List,
    /// End a token, and name the nodes that have not confirmed it.
    #[command(after_help = "Example:
  rdbctl auth token revoke 3f9c2a61d07b84e5")]
    Revoke {
        /// The token's id, as `rdbctl auth token list` shows it.
        #[arg(value_parser = token_id)]
        id: TokenId,
    },
}

/// What can be done with certificates.
#[derive(Debug, Subcommand)]
pub enum CertVerb {
    /// Give a role to the certificates with this common name (CN) and the unit (OU) `client`.
    #[command(after_help = "Example:
  rdbctl auth cert put billing --role app")]
    Put {
        /// The common name.
        name: String,
        /// The role.
        #[arg(long)]
        role: String,
    },
    /// List the certificates that have a role.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth cert list"
    )]
    List,
    /// Take a certificate's role away.
    #[command(
        visible_alias = "rm",
        after_help = "Example:
  rdbctl auth cert delete billing"
    )]
    Delete {
        /// The common name.
        name: String,
    },
}

fn bound(text: &str) -> Result<Bound, String> {
    match text.parse() {
        _ if text == "none" => Ok(Bound(None)),
        Ok(number @ 1..) => Ok(Bound(Some(number))),
        _ => Err("it is neither a whole number above 0 nor `none`".to_owned()),
    }
}

fn token_id(text: &str) -> Result<TokenId, String> {
    text.parse().map_err(|_| "it is not an id of 16 hex digits".to_owned())
}
