//! Reads the keys, leases and changes of a running etcd.
//!
//! A lease that expires deletes its keys, which changes the revision even though all writers have
//! stopped. Kubernetes' events do that about once a minute. The import therefore renews the
//! source's leases while it runs. That is safe, because a lease may always last longer than its
//! TTL, and the imported leases start at their full TTL anyway.

mod connection;
mod pager;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::wire::etcd::{KeyValue, RangeRequest, RangeResponse, ResponseHeader};
use bytes::Bytes;
use cli::progress::Progress;
use client::LeaseId;
use client::load::Row;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::EtcdFlags;
use super::inventory::check_lease_count;
use crate::error::{CommandError, usage};
use crate::exit::Exit;
use connection::{EtcdConnection, is_too_large};
pub(super) use pager::Pager;
pub(super) use watch::Changes;

/// The number of concurrent requests for the TTLs of leases.
const LOOKUPS_MAX: usize = 32;

/// The time between two checks for leases to renew. It is a small part of the shortest TTL.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(200);

/// In a range request, the first possible key, and also the end that stands for no end.
const ZERO: Bytes = Bytes::from_static(&[0]);

/// A running etcd.
pub(super) struct Server {
    connection: Arc<EtcdConnection>,
    revision: i64,
    leases: BTreeMap<LeaseId, Duration>,
    /// Whether writers may continue, so that a store in use can be validated.
    is_dry_run: bool,
    /// The task that renews the leases. Dropping the set aborts it.
    renewals: JoinSet<()>,
}

/// One pass over the keys.
pub(super) struct ServerPages<'s> {
    server: &'s Server,
    pager: Pager,
}

/// The result of reading a page.
pub(super) enum Page {
    /// The rows, which may be none, and the header of the response.
    Rows(Vec<Row>, ResponseHeader),
    /// The revision is gone.
    Compacted,
    /// The previous page was the last.
    End,
}

/// The error for a source that was written during the import.
pub(super) fn changed(how: &str) -> CommandError {
    CommandError {
        exit: Exit::Conflict,
        message: format!("the source changed during the import: {how}"),
        hint: "stop everything that writes to etcd, such as every kube-apiserver, and run the \
               import again, or copy it while it is written, with --follow"
            .to_owned(),
    }
}

impl Server {
    pub(super) async fn connect(
        url: &str,
        flags: &EtcdFlags,
        timeout: Duration,
    ) -> Result<Self, CommandError> {
        if flags.lease_ttl.is_some() {
            let hint = "remove it, because a running etcd reports the TTL of each lease";
            return Err(usage("--lease-ttl only applies to a dump".to_owned(), hint));
        }
        let connection = Arc::new(EtcdConnection::open(url, flags, timeout).await?);
        Ok(Self {
            connection,
            revision: 0,
            leases: BTreeMap::new(),
            is_dry_run: false,
            renewals: JoinSet::new(),
        })
    }

    /// Reads the leases, starts renewing them, and then picks the revision to copy.
    pub(super) async fn start(
        &mut self,
        is_dry_run: bool,
        progress: &mut Progress,
    ) -> Result<(), CommandError> {
        self.is_dry_run = is_dry_run;
        // This read comes first because its errors best explain missing credentials.
        self.revision = self.current_revision().await?;

        let ids = self.lease_ids().await?;
        check_lease_count(ids.len())?;
        if is_dry_run {
            self.leases = self.look_up(ids).await?;
            return Ok(());
        }

        match self.connection.renew(&ids).await {
            Ok(leases) => {
                self.renewals.spawn(keep_renewing(Arc::clone(&self.connection), leases.clone()));
                self.leases = leases;
            }
            Err(status) => {
                let cause = status.message();
                progress.note(&format!(
                    "note: cannot renew etcd's leases ({cause}); the import fails if one expires"
                ));
                self.leases = self.look_up(ids).await?;
            }
        }

        self.revision = self.current_revision().await?;
        Ok(())
    }

    /// The leases, with the TTLs that they were granted.
    pub(super) fn leases(&self) -> &BTreeMap<LeaseId, Duration> {
        &self.leases
    }

    pub(super) fn pages(&self) -> ServerPages<'_> {
        ServerPages { server: self, pager: Pager::new() }
    }

    /// Reads the next page as of `revision`, with fewer keys for as long as it is too large.
    pub(super) async fn page(
        &self,
        pager: &mut Pager,
        revision: i64,
    ) -> Result<Page, CommandError> {
        loop {
            let Some(request) = pager.request(revision) else { return Ok(Page::End) };
            match self.connection.range(request).await {
                Ok(response) => {
                    pager.advance(&response);
                    let rows = response.kvs.into_iter().map(row).collect();
                    return Ok(Page::Rows(rows, response.header.unwrap_or_default()));
                }
                Err(status) if is_too_large(&status) && pager.shrink() => {}
                Err(status) if is_compacted(&status) => return Ok(Page::Compacted),
                Err(status) => return Err(self.connection.failure(&status)),
            }
        }
    }

    /// Returns the changes after the revision in `header`, of that same cluster.
    pub(super) fn changes(&self, header: &ResponseHeader) -> Changes {
        Changes::new(Arc::clone(&self.connection), header)
    }

    /// Counts all keys, and returns the revision at which etcd had that many.
    pub(super) async fn count(&self) -> Result<(u64, i64), CommandError> {
        let response = self.count_range(ZERO).await?;
        Ok((response.count.cast_unsigned(), response.header.unwrap_or_default().revision))
    }

    /// Returns the current revision, and the id of etcd's cluster.
    pub(super) async fn header(&self) -> Result<ResponseHeader, CommandError> {
        Ok(self.count_range(Bytes::new()).await?.header.unwrap_or_default())
    }

    async fn count_range(&self, range_end: Bytes) -> Result<RangeResponse, CommandError> {
        let request = RangeRequest { key: ZERO, range_end, count_only: true, ..<_>::default() };
        self.connection.range(request).await.map_err(|status| self.connection.failure(&status))
    }

    /// Forgets the leases that have ended since [`Self::start`], and returns one that it has not
    /// found alive. Neither change need have raised the revision.
    pub(super) async fn unknown_lease(&mut self) -> Result<Option<LeaseId>, CommandError> {
        let ids = BTreeSet::from_iter(self.lease_ids().await?);
        self.leases.retain(|id, _| ids.contains(id));
        Ok(ids.into_iter().find(|id| !self.leases.contains_key(id)))
    }

    pub(super) fn stop_renewing(&mut self) {
        self.renewals.abort_all();
    }

    async fn lease_ids(&self) -> Result<Vec<LeaseId>, CommandError> {
        self.connection.lease_ids().await.map_err(|status| self.connection.failure(&status))
    }

    async fn look_up(
        &self,
        ids: Vec<LeaseId>,
    ) -> Result<BTreeMap<LeaseId, Duration>, CommandError> {
        let each = stream::iter(ids)
            .map(|id| async move { self.connection.granted_ttl(id).await.map(|ttl| (id, ttl)) });
        let all = each.buffer_unordered(LOOKUPS_MAX).try_collect().await;
        all.map_err(|status| self.connection.failure(&status))
    }

    async fn current_revision(&self) -> Result<i64, CommandError> {
        Ok(self.header().await?.revision)
    }

    fn check_revision(&self, now: i64) -> Result<(), CommandError> {
        if now == self.revision || self.is_dry_run {
            return Ok(());
        }
        Err(changed(&format!("its revision went from {} to {now}", self.revision)))
    }
}

impl ServerPages<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Row>>, CommandError> {
        let revision = self.server.revision;
        match self.server.page(&mut self.pager, revision).await? {
            Page::Rows(rows, header) => {
                self.server.check_revision(header.revision).map(|()| Some(rows))
            }
            Page::Compacted => Err(changed(&format!("its revision {revision} was compacted"))),
            Page::End => Ok(None),
        }
    }

    /// Checks that the source is unchanged, and returns its revision.
    pub(super) async fn finish(self) -> Result<u64, CommandError> {
        let server = self.server;
        server.check_revision(server.current_revision().await?)?;
        // Granting a lease does not change the revision.
        let new = server.lease_ids().await?.into_iter().find(|id| !server.leases.contains_key(id));
        match new.filter(|_| !server.is_dry_run) {
            Some(id) => Err(changed(&format!("the lease {id} is new"))),
            None => Ok(server.revision.cast_unsigned()),
        }
    }
}

fn is_compacted(status: &Status) -> bool {
    status.message().contains("has been compacted")
}

pub(super) fn row(from: KeyValue) -> Row {
    let mut row = Row::new(from.key, from.value, from.mod_revision.cast_unsigned());
    row.created = from.create_revision.cast_unsigned();
    row.writes = from.version.cast_unsigned();
    row.lease = LeaseId::new(from.lease.cast_unsigned());
    row
}

/// Renews each lease after a third of its TTL. A failed renewal is repeated in the next round; if
/// the lease expires meanwhile, the import notices the new revision.
async fn keep_renewing(connection: Arc<EtcdConnection>, leases: BTreeMap<LeaseId, Duration>) {
    let mut renewed: BTreeMap<_, _> = leases.keys().map(|id| (*id, Instant::now())).collect();
    loop {
        sleep(RENEWAL_INTERVAL).await;
        let now = Instant::now();
        let due =
            renewed.iter().zip(leases.values()).filter(|((_, at), ttl)| now - **at > **ttl / 3);
        let due: Vec<_> = due.map(|((id, _), _)| *id).collect();
        if connection.renew(&due).await.is_ok() {
            renewed.extend(due.into_iter().map(|id| (id, now)));
        }
    }
}
