//! `rdbctl auth cert`: maps the common names of client certificates to roles.

use api::auth::audit::time_text;
use clap::Subcommand;
use client::Client;
use client::auth::{Binding, Named};

use super::{change_error, objects, render_change};
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output;
use crate::table::Table;

/// Assign roles to client certificates.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:
  rdbctl auth cert put billing --role app")]
pub(crate) enum CertCommand {
    /// Assign a role to the certificates with this common name (CN). They need `OU=client`, unless
    /// their CA is in the nodes' `https.client_only_ca`.
    #[command(after_help = "Example:
  rdbctl auth cert put billing --role app")]
    Put {
        /// Common name of the certificate.
        name: String,
        /// Role to assign.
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
    /// Remove a certificate's role. It may still have the nodes' `https.client_only_role`.
    #[command(
        visible_alias = "rm",
        after_help = "Example:
  rdbctl auth cert delete billing"
    )]
    Delete {
        /// Common name of the certificate.
        name: String,
    },
}

pub(super) async fn run(
    client: &Client,
    command: &CertCommand,
    format: OutputFormat,
) -> Result<String, CommandError> {
    let (what, changed) = match command {
        CertCommand::List => {
            let all = client.certificates().await.map_err(read_error)?;
            return Ok(certificates(&all, format));
        }
        CertCommand::Put { name, role } => {
            if name.contains('*') {
                output::note(
                    "warning: * is no wildcard here, and matches only itself; \
                     https.client_only_role gives a role to all certificates of a CA",
                );
            }
            let changed = client.put_certificate(name, role).await;
            (format!("certificate {name} has role {role}"), changed)
        }
        CertCommand::Delete { name } => (
            format!("certificate {name} has no role of its own"),
            client.delete_certificate(name).await,
        ),
    };
    Ok(render_change(&what, &changed.map_err(change_error)?, format))
}

/// Formats one row per common name.
fn certificates(all: &[Named<Binding>], format: OutputFormat) -> String {
    let mut table = Table::new(["NAME", "ROLE", "SINCE"]);
    for Named { name, it: binding } in all {
        table.add([name.clone(), binding.role.clone(), time_text(binding.since_ms)]);
    }
    table.render(format, || objects(all))
}
