//! Auth: switches rights on, and shows and changes roles, tokens and certificates.

use std::ops::ControlFlow;

use api::rights::EVERYTHING;
use client::auth::{Limit, Right, RoleChange, Rule};
use client::{Client, Error};

use crate::cli::OutputFormat;
use crate::cli::auth::{Allow, AuthVerb, CertVerb, PutRole, RoleVerb, TokenVerb};
use crate::connect::{secret, usage};
use crate::error::{CommandError, RequestKind};
use crate::rights;
use crate::run::{Connection, Output, deliver, read_error};

/// Does what a verb says.
pub(crate) async fn perform(
    connection: &Connection,
    verb: &AuthVerb,
) -> Result<Output, CommandError> {
    let (client, format) = (&connection.client, connection.format_or(OutputFormat::Table));
    match verb {
        AuthVerb::Enable { closed, code_file } => {
            let hint = "--code-file names admin-code in the data directory of an endpoint";
            let code = code_file.as_deref().map(|path| secret(path, hint)).transpose()?;
            let made = client.enable_auth(*closed, code.as_deref()).await.map_err(failure)?;
            let open = "\nrequests without a token keep the rights of the role anonymous; \
                        `rdbctl auth role put anonymous --allow none` takes them";
            let (text, note) = rights::new_token(&made, format);
            let note = format!("rights are on; {note}{}", if *closed { "" } else { open });
            Ok(Output { text, note: Some(note), ..Output::default() })
        }
        AuthVerb::Role(verb) => role(client, verb, format).await.map(Output::from),
        AuthVerb::Token(verb) => token(client, verb, format).await,
        AuthVerb::Cert(verb) => certificate(client, verb, format).await.map(Output::from),
        AuthVerb::Audit { after } => {
            audit(client, *after, connection.format_or(OutputFormat::Ndjson)).await
        }
    }
}

async fn role(
    client: &Client,
    verb: &RoleVerb,
    format: OutputFormat,
) -> Result<String, CommandError> {
    Ok(match verb {
        RoleVerb::Put(args) => {
            let changed = match role_change(args)? {
                (change, true) => client.replace_role(&args.name, &change).await,
                (change, false) => client.change_role(&args.name, &change).await,
            };
            rights::changed(&format!("set role {}", args.name), &changed.map_err(failure)?, format)
        }
        RoleVerb::Get { name } => {
            rights::role(client.role(name).await.map_err(read_error)?, format)
        }
        RoleVerb::List => rights::roles(&client.roles().await.map_err(read_error)?, format),
        RoleVerb::Delete { name } => {
            let changed = client.delete_role(name).await.map_err(failure)?;
            rights::changed(&format!("deleted role {name}"), &changed, format)
        }
    })
}

/// What the flags ask for, and whether it takes the place of all that the role had.
fn role_change(args: &PutRole) -> Result<(RoleChange, bool), CommandError> {
    let right = |word: &Allow| match word {
        Allow::Read => Some(Right::Read),
        Allow::Write => Some(Right::Write),
        Allow::Admin => Some(Right::Admin),
        Allow::Monitor => Some(Right::Monitor),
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

async fn token(
    client: &Client,
    verb: &TokenVerb,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    Ok(match verb {
        TokenVerb::Create { role, ttl, name } => {
            let made = client.create_token(role, name.as_deref(), *ttl).await.map_err(failure)?;
            let (text, note) = rights::new_token(&made, format);
            Output { text, note: Some(note), ..Output::default() }
        }
        TokenVerb::List => {
            rights::tokens(client.tokens().await.map_err(read_error)?, format).into()
        }
        TokenVerb::Revoke { id } => {
            let changed = client.revoke_token(*id).await.map_err(failure)?;
            rights::changed(&format!("revoked token {id}"), &changed, format).into()
        }
    })
}

async fn certificate(
    client: &Client,
    verb: &CertVerb,
    format: OutputFormat,
) -> Result<String, CommandError> {
    let (what, changed) = match verb {
        CertVerb::List => {
            let all = client.certificates().await.map_err(read_error)?;
            return Ok(rights::certificates(&all, format));
        }
        CertVerb::Put { name, role } => (
            format!("certificate {name} has role {role}"),
            client.put_certificate(name, role).await,
        ),
        CertVerb::Delete { name } => {
            (format!("certificate {name} has no role"), client.delete_certificate(name).await)
        }
    };
    Ok(rights::changed(&what, &changed.map_err(failure)?, format))
}

/// Forms without a whole to complete are printed page by page.
async fn audit(
    client: &Client,
    mut after: u64,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let (mut kept, is_whole) =
        (Vec::new(), matches!(format, OutputFormat::Table | OutputFormat::Json));
    loop {
        let records = client.audit(after).await.map_err(read_error)?;
        let Some(last) = records.last() else { return Ok(rights::audit(&kept, format).into()) };
        after = last.number;
        if is_whole {
            kept.extend(records);
        } else if deliver(&rights::audit(&records, format))? == ControlFlow::Break(()) {
            return Ok(Output::default());
        }
    }
}

fn failure(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Admin)
}
