//! Grants, renews and revokes leases. When a lease ends, the rows that are bound to it are deleted.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! let lease = client.lease("workers", std::time::Duration::from_secs(10)).await?;
//! client.kv("workers").put("worker-1", "10.0.0.7").lease(lease.id()).await?;
//! println!("no longer registered: {}", lease.lost().await);
//! # Ok(())
//! # }
//! ```

use std::sync::LazyLock;
use std::time::Duration;

use api::row::LeaseId;
use bytes::Bytes;
use http::Method;
use serde::{Deserialize, Serialize};
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::endpoint::Lane;
use crate::entry::{Encoding, millis};
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;
use crate::response::json;

/// The pause after a call has failed for a temporary reason, before a background task repeats it.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs the renewals of all leases on one thread, so that a busy application does not delay them.
static RENEWALS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let mut runtime = runtime::Builder::new_multi_thread();
    runtime.worker_threads(1).thread_name("rdb-renewals").enable_all().build()
});

/// A lease that was granted or renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grant {
    /// The lease's id.
    pub lease: LeaseId,
    /// How long the lease lives after each renewal, in milliseconds.
    pub ttl_ms: u64,
}

/// The state of a lease in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The lease's id.
    pub lease: LeaseId,
    /// How long the lease lives after each renewal, in milliseconds.
    pub ttl_ms: u64,
    /// An estimate of the time until it expires, in milliseconds.
    pub remaining_ms: u64,
    /// The number of rows that are bound to it.
    pub rows: u64,
}

/// The state of a lease, and the keys of its rows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Details {
    /// The lease's state.
    pub status: Status,
    /// The keys of the rows that are bound to it.
    pub keys: Vec<Bytes>,
}

/// Why a lease or a lock can no longer be relied on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// The TTL has passed since the last acknowledged renewal was sent.
    #[error("no renewal of the lease was acknowledged within its TTL")]
    Unconfirmed,
    /// The cluster rejected a renewal, usually because the lease has expired or was revoked.
    #[error("the lease cannot be renewed: {0}")]
    Rejected(Error),
    /// Another client released the lock or deleted its row.
    #[error("another client released the lock")]
    Released,
}

/// A lease that a background task renews three times per TTL. Create it with [`Client::lease`].
///
/// The lease counts as lost once its TTL has passed since the last acknowledged renewal was sent,
/// measured on the monotonic clock. The cluster never expires it earlier. A loss is final.
///
/// Renewals have their own thread and connections, so they go on while the application is busy.
///
/// Dropping it stops the renewals, so the lease expires. [`Self::revoke`] ends it at once.
#[derive(Debug)]
pub struct Lease {
    pub(crate) client: Client,
    pub(crate) collection: String,
    grant: Grant,
    pub(crate) state: watch::Sender<State>,
    /// Dropping the set aborts its tasks.
    pub(crate) tasks: JoinSet<()>,
}

#[derive(Clone, Debug)]
pub(crate) enum State {
    ValidUntil(Instant),
    Lost(Loss),
}

impl State {
    pub(crate) fn deadline(&self) -> Result<Instant, Loss> {
        match self {
            Self::ValidUntil(deadline) if Instant::now() < *deadline => Ok(*deadline),
            Self::ValidUntil(_) => Err(Loss::Unconfirmed),
            Self::Lost(loss) => Err(loss.clone()),
        }
    }

    /// Moves to `next`, unless the lease is already lost.
    pub(crate) fn advance(&mut self, next: Self) {
        *self = self.deadline().map_or_else(Self::Lost, |_| next);
    }
}

impl Lease {
    /// Starts renewing a lease whose last acknowledged renewal was sent at `sent`.
    fn start(client: &Client, collection: &str, grant: Grant, sent: Instant) -> Self {
        let ttl = Duration::from_millis(grant.ttl_ms);
        let state = watch::Sender::new(State::ValidUntil(sent + ttl));
        let client = client.without_key();
        let collection = collection.to_owned();
        // A node that hangs must leave time to renew at another.
        let renewer = Client { attempt_max: ttl / 3, lane: Lane::Renewals, ..client.clone() };
        let renewals = keep_renewing(renewer, collection.clone(), grant, sent, state.clone());

        let runtime =
            RENEWALS.as_ref().map_or_else(|_| Handle::current(), |own| own.handle().clone());
        let mut tasks = JoinSet::new();
        tasks.spawn_on(renewals, &runtime);
        Self { client, collection, grant, state, tasks }
    }

    /// Returns the id, which [`Client::with_lease`] takes.
    #[must_use]
    pub fn id(&self) -> LeaseId {
        self.grant.lease
    }

    /// Returns how long the lease lives after each renewal.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        Duration::from_millis(self.grant.ttl_ms)
    }

    /// Returns why the lease is lost, or `None` while it is valid.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.state.borrow().deadline().err()
    }

    /// Waits until the lease is lost.
    pub async fn lost(&self) -> Loss {
        let mut state = self.state.subscribe();
        loop {
            let deadline = match state.borrow_and_update().deadline() {
                Ok(deadline) => deadline,
                Err(loss) => return loss,
            };
            let _changed_or_due = tokio::time::timeout_at(deadline, state.changed()).await;
        }
    }

    /// Stops renewing the lease and revokes it. Succeeds if the lease has already ended.
    pub async fn revoke(mut self) -> Result<(), Error> {
        self.tasks.abort_all();
        match self.client.revoke_lease(&self.collection, self.id()).await {
            Err(error) if error.code() == Some("no_such_lease") => Ok(()),
            result => result,
        }
    }
}

async fn keep_renewing(
    client: Client,
    collection: String,
    grant: Grant,
    mut sent: Instant,
    state: watch::Sender<State>,
) {
    let ttl = Duration::from_millis(grant.ttl_ms);
    // By the first renewal, the holder's work may have congested the link too much for a handshake.
    client.shared.connect(client.lane, sent + ttl / 3).await;

    loop {
        sleep_until(sent + ttl / 3).await;
        let Ok(deadline) = state.borrow().deadline() else { return };
        let renewal = tokio::time::timeout_at(deadline, client.renew(&collection, grant.lease));
        match renewal.await {
            Ok(Ok((_, at))) => {
                sent = at;
                state.send_modify(|state| state.advance(State::ValidUntil(sent + ttl)));
            }
            Ok(Err(error @ Error::Rejected { .. })) => {
                state.send_modify(|state| state.advance(State::Lost(Loss::Rejected(error))));
            }
            Ok(Err(_)) => sleep(RETRY_PAUSE).await,
            Err(_) => return,
        }
    }
}

impl Client {
    /// Grants a lease that renews itself until it is dropped. Fails like [`Self::grant_lease`].
    pub async fn lease(&self, collection: &str, ttl: Duration) -> Result<Lease, Error> {
        // A grant may be a replay, so it counts from the start of the call.
        let sent = Instant::now();
        let grant = self.without_key().grant_lease(collection, ttl).await?;
        if sent.elapsed() > ttl / 3 {
            return self.keep_alive(collection, grant.lease).await;
        }
        Ok(Lease::start(self, collection, grant, sent))
    }

    /// Renews an existing lease, and keeps renewing it until the result is dropped.
    pub async fn keep_alive(&self, collection: &str, lease: LeaseId) -> Result<Lease, Error> {
        let (grant, sent) = self.renew(collection, lease).await?;
        Ok(Lease::start(self, collection, grant, sent))
    }

    /// Grants a lease that the caller must renew. A missing collection is created as ordered.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] if `ttl` is less than two seconds, or with the code
    /// `needs_ordered` if the collection is hashed.
    pub async fn grant_lease(&self, collection: &str, ttl: Duration) -> Result<Grant, Error> {
        let path = ["leases", collection];
        let ttl_ms = millis(ttl).to_string();
        let request = RestRequest::new("grant lease", Method::POST, &path).ordered(collection);
        self.manage(RestRequest { query: &[("ttl_ms", &ttl_ms)], ..request }).await
    }

    /// Renews a lease once, so that it lives for its whole TTL again.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `no_such_lease` if the lease has ended.
    pub async fn renew_lease(&self, collection: &str, lease: LeaseId) -> Result<Grant, Error> {
        Ok(self.renew(collection, lease).await?.0)
    }

    /// Revokes a lease and deletes its rows. Fails like [`Self::renew_lease`].
    pub async fn revoke_lease(&self, collection: &str, lease: LeaseId) -> Result<(), Error> {
        let path = ["leases", collection, &lease.to_string()];
        let request = RestRequest::new("revoke lease", Method::DELETE, &path);
        self.send(request.ordered(collection)).await.map(drop)
    }

    /// Returns the leases of a collection.
    pub async fn leases(&self, collection: &str) -> Result<Vec<Status>, Error> {
        #[derive(Deserialize)]
        struct Listed {
            leases: Vec<Status>,
        }
        let path = ["leases", collection];
        let request = RestRequest::new("list leases", Method::GET, &path).ordered(collection);
        Ok(self.manage::<Listed>(request).await?.leases)
    }

    /// Returns a lease with the keys of its rows. Fails like [`Self::renew_lease`].
    pub async fn lease_details(&self, collection: &str, lease: LeaseId) -> Result<Details, Error> {
        #[derive(Deserialize)]
        struct Shown {
            #[serde(flatten)]
            status: Status,
            keys: Vec<String>,
            #[serde(default)]
            encoding: Encoding,
        }
        let path = ["leases", collection, &lease.to_string()];
        let request = RestRequest::new("show lease", Method::GET, &path).ordered(collection);
        let Shown { status, keys, encoding } = self.manage(request).await?;
        let keys: Result<_, _> = keys.into_iter().map(|key| encoding.decode(key)).collect();
        Ok(Details {
            status,
            keys: keys.map_err(|error| Error::Garbled { message: error.to_string() })?,
        })
    }

    /// Renews a lease, and returns when the acknowledged attempt was sent. The cluster never
    /// replays a renewal, so that attempt renewed the lease itself.
    async fn renew(&self, collection: &str, lease: LeaseId) -> Result<(Grant, Instant), Error> {
        let path = ["leases", collection, &lease.to_string(), "renew"];
        let request = RestRequest::new("renew lease", Method::POST, &path).ordered(collection);
        let received = self.exchange(RestRequest { is_repeatable: true, ..request }).await?;
        Ok((json(&received.body)?, received.sent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_acknowledgement_does_not_revive_a_lease() {
        let mut state = State::ValidUntil(Instant::now());
        state.advance(State::ValidUntil(Instant::now() + Duration::from_hours(1)));
        assert_eq!(state.deadline(), Err(Loss::Unconfirmed));
    }
}
