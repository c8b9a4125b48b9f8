//! Finishes a load that follows etcd, once etcd has stayed unchanged for a second.
//!
//! # Invariants
//!
//! * LOAD-3: after a switch, no lease ends earlier than etcd could have ended it.

use std::time::Duration;

use bytes::Bytes;
use records::quoted_key;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Failure, Follower, Orders, RETRY_PAUSE};
use crate::commands::import::etcd::Imported;
use crate::commands::import::etcd::inventory::loaded_ttl;
use crate::error::{CommandError, with_state};
use crate::exit::Exit;

/// How long etcd must stay unchanged. Most clients that were not stopped write within this time.
const QUIET: Duration = Duration::from_secs(1);

/// How long etcd may take to delete the leases that had expired before they could be renewed.
const EXPIRY_WAIT_MAX: Duration = Duration::from_secs(3);

/// How often the last read of etcd is tried.
const LAST_READS: u32 = 20;

impl Follower<'_> {
    /// Executes an order, up to the last step of the load. If etcd is still written, it says so,
    /// and the command follows again. After an outage, the order stays.
    pub(super) async fn try_switch(
        &mut self,
        orders: &mut Orders,
    ) -> Result<Option<Imported>, Failure> {
        self.progress.update("switching");
        let quiet = self.wait_until_quiet().await;
        if !matches!(quiet, Ok(Ok(_))) {
            // A dead holder's lock must end as it would without the import.
            self.server.stop_renewing();
        }

        match quiet? {
            Ok(rows) => self.complete(rows).await.map(Some),
            Err(change) => {
                let message = format!("not switched, because etcd is still in use: {change}");
                let hint = "stop all of its clients, and then press Enter again".to_owned();
                self.say(&format!("warning: {message}; {hint}"));
                orders.reject(CommandError { exit: Exit::Conflict, message, hint });
                Ok(None)
            }
        }
    }

    /// Renews the leases, and catches up. Returns the number of keys, or what has changed since.
    async fn wait_until_quiet(&mut self) -> Result<Result<u64, String>, Failure> {
        // The lag must be gone first, or the leases would be renewed for as long as it lasts.
        let revision = self.server.header().await?.revision;
        self.catch_up(revision).await?;

        self.server.start(false, &mut self.progress).await?;
        let deadline = Instant::now() + EXPIRY_WAIT_MAX;
        while self.server.unknown_lease().await?.is_some() && Instant::now() < deadline {
            sleep(RETRY_PAUSE).await;
        }

        let quiet_until = Instant::now() + QUIET;
        let (rows, revision) = self.server.count().await?;
        let mut changed = self.catch_up(revision).await?;
        sleep_until(quiet_until).await;

        let unknown_lease = self.server.unknown_lease().await?;
        let header = self.server.header().await?;
        self.changes.check(&header)?;
        if header.revision > revision {
            changed = self.catch_up(header.revision).await?.or(changed);
            return Ok(Err(format!(
                "the key {} has changed",
                quoted_key(&changed.unwrap_or_default())
            )));
        }
        Ok(unknown_lease.map_or(Ok(rows), |id| Err(format!("the lease {id} is new"))))
    }

    /// Applies all changes up to a revision, and returns one of the last keys that have changed.
    async fn catch_up(&mut self, revision: i64) -> Result<Option<Bytes>, Failure> {
        let mut changed = None;
        while self.changes.position < revision {
            changed = self.round().await?.or(changed);
        }
        Ok(changed)
    }

    /// Sends the final revision and the leases.
    async fn complete(&mut self, rows: u64) -> Result<Imported, Failure> {
        self.update(&[], &[]).await?;
        let leases = self.server.leases().iter().map(|(id, ttl)| (*id, loaded_ttl(*ttl)));
        let leases: Vec<_> = leases.collect();
        self.target.set_leases(&leases).await.map_err(Failure::Fatal)?;

        let revision = self.changes.position.cast_unsigned();
        Ok(Imported { revision, rows, bytes: None, leases: leases.len() as u64 })
    }

    /// Opens the collection, and then checks that etcd has not changed meanwhile.
    pub(super) async fn finish(mut self, imported: Imported) -> Result<Imported, CommandError> {
        self.target.finish(imported.rows, imported.leases).await?;

        let mut reads = 1;
        let change = loop {
            match self.late_change().await {
                Ok(None) => return Ok(imported),
                Ok(Some(change)) => break change,
                Err(_) if reads < LAST_READS => reads += 1,
                Err(error) => {
                    let state = "rdb serves the copy, but it may lack writes of the last moment";
                    return Err(with_state(error, state));
                }
            }
            sleep(RETRY_PAUSE).await;
        };
        Err(CommandError {
            exit: Exit::Conflict,
            message: format!("rdb serves the copy, but etcd was still in use: {change}"),
            hint: "stop all of etcd's clients, drop the collection, and run the import again"
                .to_owned(),
        })
    }

    async fn late_change(&mut self) -> Result<Option<String>, CommandError> {
        let unknown_lease = self.server.unknown_lease().await?;
        let header = self.server.header().await?;
        self.changes.check(&header)?;

        let first = self.changes.position + 1;
        if header.revision >= first {
            return Ok(Some(format!(
                "its revisions {first} to {} are not copied",
                header.revision
            )));
        }
        Ok(unknown_lease.map(|id| format!("its lease {id} is not copied")))
    }
}
