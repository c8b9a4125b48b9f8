//! Reads the keys and leases of a running etcd, at one revision.
//!
//! A lease that expires deletes its keys, which changes the revision even though all writers have
//! stopped. Kubernetes' events do that about once a minute. The import therefore renews the
//! source's leases while it runs. That is safe, because a lease may always last longer than its
//! TTL, and the imported leases start at their full TTL anyway.

mod connection;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::wire::etcd::{KeyValue, RangeRequest, RangeResponse};
use bytes::Bytes;
use cli::progress::Progress;
use client::LeaseId;
use client::load::Row;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::EtcdFlags;
use super::inventory::check_lease_count;
use crate::error::{CommandError, usage};
use crate::exit::Exit;
use connection::{EtcdConnection, is_too_large};

/// The size that a page should have. Its number of keys follows from the previous page.
const PAGE_BYTES: usize = 4 << 20;

/// The number of keys in the first page, which fit a response even at 1.5 MiB each.
const PAGE_KEYS_FIRST: usize = 16;

/// The most keys in a page. etcd builds a page in memory, however large its values turn out to be.
const PAGE_KEYS_MAX: usize = 1_000;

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
    /// The start of the next page, or `None` after the last.
    start: Option<Bytes>,
    limit: usize,
}

/// The error for a source that was written during the import.
pub(super) fn changed(how: &str) -> CommandError {
    CommandError {
        exit: Exit::Conflict,
        message: format!("the source changed during the import: {how}"),
        hint: "stop everything that writes to etcd, such as every kube-apiserver, and run the \
               import again"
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
        ServerPages { server: self, start: Some(ZERO), limit: PAGE_KEYS_FIRST }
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
        let request = RangeRequest { key: ZERO, count_only: true, ..RangeRequest::default() };
        let response = self.connection.range(request).await;
        let response = response.map_err(|status| self.connection.failure(&status))?;
        Ok(response.header.unwrap_or_default().revision)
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
        let Some(start) = self.start.take() else { return Ok(None) };
        let RangeResponse { header, kvs, more, .. } = self.fetch(start).await?;
        self.server.check_revision(header.unwrap_or_default().revision)?;
        self.start = kvs.last().filter(|_| more).map(|last| [&last.key, &[0][..]].concat().into());
        let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let fitting = PAGE_BYTES * kvs.len() / bytes.max(1);
        self.limit = fitting.min(2 * self.limit).clamp(1, PAGE_KEYS_MAX);
        Ok(Some(kvs.into_iter().map(row).collect()))
    }

    /// Reads a page, with fewer keys for as long as the response is too large.
    async fn fetch(&mut self, key: Bytes) -> Result<RangeResponse, CommandError> {
        let Server { connection, revision, .. } = self.server;
        loop {
            let request = RangeRequest {
                key: key.clone(),
                range_end: ZERO,
                limit: i64::try_from(self.limit).unwrap_or(1),
                revision: *revision,
                ..RangeRequest::default()
            };
            match connection.range(request).await {
                Ok(response) => return Ok(response),
                Err(status) if is_too_large(&status) && self.limit > 1 => {
                    self.limit = (self.limit / 8).max(1);
                }
                Err(status) if status.message().contains("has been compacted") => {
                    return Err(changed(&format!("its revision {revision} was compacted")));
                }
                Err(status) => return Err(connection.failure(&status)),
            }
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
