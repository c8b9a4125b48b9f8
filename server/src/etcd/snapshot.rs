//! Implements `Maintenance.Snapshot`, which streams the store in etcd's file format.

use std::sync::Arc;

use api::service::EtcdSnapshot;
use api::wire::etcd::SnapshotResponse;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;

use super::error::Error;
use super::output::Output;
use super::session::Session;
use crate::call::Access;

/// As in etcd, the SHA-256 has a message of its own, after the one without remaining bytes.
pub(super) async fn snapshot(session: &Arc<Session>) -> Result<Output, Error> {
    let started = session.run_creating(Access::Read, |session, call, name| async move {
        session.guard.etcd_snapshot(call, name).await
    });
    let EtcdSnapshot { revision, file_bytes, blobs } = started.await?;
    let header = session.store.header(revision);
    let version = session.store.state.options.etcd_version;
    let messages = stream::try_unfold(Some((blobs, file_bytes)), move |rest| async move {
        let Some((mut blobs, unsent_bytes)) = rest else { return Ok::<_, Error>(None) };
        let blob = blobs.try_next().await?.ok_or_else(Error::stopping)?;
        let remaining_bytes = unsent_bytes.saturating_sub(blob.len() as u64);
        let message = SnapshotResponse { header, remaining_bytes, blob, version: version.series() };
        let rest = (unsent_bytes > 0).then_some((blobs, remaining_bytes));
        Ok(Some((message.encode_to_vec().into(), rest)))
    });
    Ok(Output::Stream(messages.boxed()))
}
