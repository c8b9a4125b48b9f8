//! `rdbctl backups list`: shows the complete backups in a destination, and the periods of its logs.

use std::path::PathBuf;

use api::ClusterId;
use api::auth::audit::time_text;
use archive::log::{Catalogue, Period};
use archive::{Destination, Location, S3Options, Stored};
use clap::Args;
use cli::backup::{S3Args, parse_cluster};
use serde_json::{Value, json};

use crate::context::Context;
use crate::error::CommandError;
use crate::output::{self, Output};
use crate::table::Table;

/// List the backups in a directory or in S3, oldest first. This needs no cluster and no key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl backups list /var/backups/rdb
  rdbctl backups list s3://bucket/prod --s3-region eu-west-1 -o json

To restore one of them, pass its time to --at. A row of the kind `continuous` is a period, of which
you can pass any instant.")]
pub(crate) struct ListArgs {
    /// A directory or `s3://BUCKET/PREFIX`, as in the setting `backup.to`.
    destination: PathBuf,
    /// List only the backups of this cluster.
    #[arg(long, value_name = "ID", value_parser = parse_cluster)]
    cluster: Option<ClusterId>,
    #[command(flatten)]
    pub(super) s3: S3Args,
}

pub(super) async fn run(context: &Context, args: &ListArgs) -> Result<Output, CommandError> {
    let location = Location::from_path(&args.destination)?;
    let destination = location.connect(&args.s3.apply_to(S3Options::default())?)?;
    let listing = archive::list(&*destination, args.cluster).await?;
    let newest_ms = listing.backups.last().map(Stored::taken_ms);
    let missing = listing.missing.iter().filter(|backup| Some(backup.taken_ms) > newest_ms);
    for damaged in listing.damaged.iter().chain(missing) {
        let file = location.join(&damaged.key);
        output::note(format_args!("warning: {file} is not listed: {}", damaged.reason));
    }
    for file in &listing.unrecorded {
        if file.has_backup_suffix() && file.named_ms.or(Some(file.modified_ms)) > newest_ms {
            let file = location.join(&file.key);
            output::note(format_args!(
                "note: {file} has no .json file, but a restore may choose it"
            ));
        }
    }

    let mut table = Table::new(["CLUSTER", "TAKEN", "ROWS", "SIZE", "KIND", "ENCRYPTED"]);
    for backup in &listing.backups {
        table.add(cells(backup));
    }
    let periods = periods(&*destination, args.cluster).await?;
    for (cluster, Period { from_ms, to_ms }) in &periods {
        let taken = format!("{}/{}", time_text(*from_ms), time_text(*to_ms));
        table.add([&cluster.to_string(), &taken, "-", "-", "continuous", "-"].map(str::to_owned));
    }

    let objects = || {
        let backups = listing.backups.iter().map(|backup| object(&location, backup));
        let periods = periods.iter().map(|(id, it)| json!({"cluster": id, "continuous": it}));
        backups.chain(periods).collect()
    };
    let note = table.is_empty().then(|| format!("no complete backup was found in {location}"));
    Ok(Output { note, ..table.render(context.format(), objects).into() })
}

/// Returns the periods in which the continuous backups can restore any instant.
async fn periods(
    from: &dyn Destination,
    wanted: Option<ClusterId>,
) -> Result<Vec<(ClusterId, Period)>, archive::Error> {
    let clusters = match wanted {
        Some(cluster) => vec![cluster],
        None => archive::clusters(from).await?,
    };

    let mut all = Vec::new();
    for cluster in clusters {
        let periods = Catalogue::list(from, cluster).await?.periods();
        all.extend(periods.into_iter().map(|period| (cluster, period)));
    }
    all.sort_by_key(|(_, period)| period.from_ms);
    Ok(all)
}

fn cells(backup: &Stored) -> [String; 6] {
    [
        backup.cluster().to_string(),
        time_text(backup.taken_ms()),
        backup.record.summary.rows.to_string(),
        cli::size::approximate(backup.record.file_bytes),
        if backup.record.scheduled { "scheduled" } else { "manual" }.to_owned(),
        if backup.is_encrypted() { "yes" } else { "no" }.to_owned(),
    ]
}

/// `file` and `backup` are the same as in the output of `rdbctl backup`.
fn object(location: &Location, backup: &Stored) -> Value {
    json!({
        "file": location.join(&backup.key).to_string(),
        "backup": backup.record.summary,
        "file_bytes": backup.record.file_bytes,
        "sha256": backup.record.sha256,
        "scheduled": backup.record.scheduled,
        "encrypted": backup.is_encrypted(),
    })
}
