//! Uploads a manual backup to S3, in the layout of scheduled backups.

use std::sync::Arc;

use api::backup::Backup;
use archive::{Location, NewBackup, S3Options, StoreOptions};
use backup::Download;
use cli::size::approximate;

use super::{Choices, interruptible, shown, with_cut};
use crate::context::Connection;
use crate::error::CommandError;
use crate::output::{self, Output};

pub(super) async fn take(
    connection: &Connection,
    to: &Location,
    s3: &S3Options,
    choices: &Choices,
) -> Result<Output, CommandError> {
    let destination = to.connect(s3)?;
    // The upload outlives an interrupted copy, so that it can be aborted before the process exits.
    let mut upload = None;
    let copied = with_cut(&connection.client, async |cut: Backup| {
        let recipients = choices.approve(&connection.client, &cut).await?.recipients;
        s3.check_upload(&recipients)?;
        let options = StoreOptions { recipients, scheduled: false };
        let begun = NewBackup::begin(Arc::clone(&destination), &cut, &options).await?;
        copy(connection, &cut, upload.insert(begun)).await
    })
    .await;
    if let Some(failed) = upload.take_if(|_| copied.is_err()) {
        failed.abort().await;
    }
    copied?;
    let upload = upload.expect("a successful copy has begun the upload");
    let mut progress = output::progress(connection.verbosity);
    let report = |bytes| progress.count(|| format!("read back {}", approximate(bytes)));
    let stored = interruptible(async { Ok(upload.finish(report).await?) }).await?;
    let format = connection.format();
    Ok(Output::raw_if_plain(shown(&stored.record.summary, to.join(&stored.key), format), format))
}

async fn copy(
    connection: &Connection,
    cut: &Backup,
    to: &mut NewBackup,
) -> Result<(), CommandError> {
    let id = cut.manifest.id;
    let download =
        Download::new(&cut.spools, |spool, offset| connection.client.frames(id, spool, offset))
            .without_idle_limit();
    let mut progress = output::progress(connection.verbosity);
    let copy = async {
        while let Some(frames) = download.next().await.map_err(super::download_error)? {
            to.add(frames).await?;
            progress.count(|| format!("saved {} rows", to.rows()));
        }
        Ok(())
    };
    download.keep_alive_during(copy).await
}
