//! Fair locks with fencing tokens, and leader elections, in an ordered collection.
//!
//! A lock is held under a [`Lease`], so a holder that crashes releases it after the TTL. A holder
//! that is paused may not notice in time that it lost the lock. Pass [`Lock::token`] to the
//! protected resource, and let the resource reject tokens below the highest that it has seen.
//!
//! ```no_run
//! # async fn work(token: u64) {}
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! let lock = client.lock("locks", "migration", std::time::Duration::from_secs(10)).await?;
//! tokio::select! {
//!     () = work(lock.token()) => {}
//!     loss = lock.lost() => println!("stopped: {loss}"),
//! }
//! lock.release().await?;
//! # Ok(())
//! # }
//! ```

mod list;

use std::fmt;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use api::row::LeaseId;
use bytes::Bytes;
use futures::future::{Either, select};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use http::Method;
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::entry::Encoding;
use crate::error::{Error, absent};
use crate::feed::Feed;
use crate::handle::Client;
use crate::lease::{Lease, Loss, RETRY_PAUSE, State};
use crate::manage::RestRequest;

pub use list::HeldLock;

/// A lock that this client holds. Create it with [`Client::lock`] or [`Client::campaign`].
///
/// Dropping it releases the lock in the background. If the runtime stops first, the lock is
/// released when its lease expires, so call [`Self::release`] before the program exits.
#[derive(Debug)]
pub struct Lock {
    claim: Claim,
    acquired: Acquired,
}

/// The holder of a lock, which in an election is the leader.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "WireHolder")]
#[non_exhaustive]
pub struct Holder {
    /// The key of the holder's row.
    pub key: Bytes,
    /// The value that the holder campaigned with.
    pub value: Bytes,
    /// The holder's lease, or `None` if its row was written directly without one.
    pub lease: Option<LeaseId>,
    /// The holder's fencing token.
    pub token: u64,
}

/// A stream of a lock's holders. Create it with [`Client::observe`].
///
/// It yields the current holder, or `None` if there is none, and then each change that it sees. It
/// may miss a holder that is quickly replaced. It resumes and ends like a
/// [`Watch`](crate::watch::Watch).
pub struct Observer(BoxStream<'static, Result<Option<Holder>, Error>>);

/// The lease of a holder or a waiter. Dropping it revokes the lease, which frees its place.
#[derive(Debug)]
struct Claim(Option<Lease>);

#[derive(Debug)]
struct Acquired {
    key: Bytes,
    token: u64,
}

#[derive(Deserialize)]
struct WireHolder {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    encoding: Encoding,
    lease: Option<LeaseId>,
    token: u64,
}

impl TryFrom<WireHolder> for Holder {
    type Error = base64::DecodeError;

    fn try_from(holder: WireHolder) -> Result<Self, Self::Error> {
        let WireHolder { key, value, encoding, lease, token } = holder;
        Ok(Self { key: encoding.decode(key)?, value: encoding.decode(value)?, lease, token })
    }
}

impl Lock {
    /// Returns the fencing token. Every later holder of this lock gets a higher one.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.acquired.token
    }

    /// Returns the key of the lock's row. A transaction can require that the lock is still held, by
    /// comparing the row's `created` revision with [`Self::token`].
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.acquired.key
    }

    /// Returns the lease under which the lock is held.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.claim.lease().id()
    }

    /// Returns why the lock is lost, or `None` while it is held.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.claim.lease().loss()
    }

    /// Returns the time before which the lock cannot expire, or why it is lost. Each renewal moves
    /// that time, so work that is slow to stop can use it to stop early.
    pub fn valid_until(&self) -> Result<Instant, Loss> {
        self.claim.lease().state.borrow().deadline().map(Into::into)
    }

    /// Waits until the lock is lost.
    ///
    /// An expiry is reported before another client can get the lock. If another client forcibly
    /// releases the lock or revokes its lease, that is reported about a third of the TTL later.
    pub async fn lost(&self) -> Loss {
        self.claim.lease().lost().await
    }

    /// Releases the lock, and revokes its lease.
    pub async fn release(self) -> Result<(), Error> {
        self.claim.revoke().await
    }

    /// Starts checking that the lock's row still exists, which renewals do not reveal.
    fn new(mut claim: Claim, name: &str, acquired: Acquired) -> Self {
        if let Some(lease) = &mut claim.0 {
            let client = lease.client.clone();
            let state = lease.state.clone();
            let collection = lease.collection.clone();
            let name = name.to_owned();
            let interval = lease.ttl() / 3;
            let token = acquired.token;
            lease.tasks.spawn(async move {
                loop {
                    sleep(interval).await;
                    let holder = client.holder(&collection, &name).await;
                    if holder.is_ok_and(|holder| holder.is_none_or(|holder| holder.token != token))
                    {
                        return state
                            .send_modify(|state| state.advance(State::Lost(Loss::Released)));
                    }
                }
            });
        }
        Self { claim, acquired }
    }
}

impl Claim {
    fn lease(&self) -> &Lease {
        self.0.as_ref().expect("a claim has its lease until it is consumed")
    }

    async fn revoke(mut self) -> Result<(), Error> {
        self.0.take().expect("a claim has its lease until it is consumed").revoke().await
    }

    /// Requests the lock once. Returns `None` if this claim is still waiting in the queue.
    async fn request(
        &self,
        name: &str,
        value: &[u8],
        wait: bool,
    ) -> Result<Option<Acquired>, Error> {
        #[derive(Deserialize)]
        struct Queued {
            key: String,
            #[serde(default)]
            encoding: Encoding,
            token: Option<u64>,
        }
        let Lease { client, collection, .. } = self.lease();
        let path = ["locks", collection, name];
        let id = self.lease().id().to_string();
        let mut query = vec![("lease", id.as_str())];
        query.extend(wait.then_some(("wait", "true")));
        let request = RestRequest::new("lock", Method::POST, &path).ordered(collection);
        let request = RestRequest { query: &query, raw: value, is_repeatable: true, ..request };
        let Queued { key, encoding, token } = client.manage(request).await?;
        let key =
            encoding.decode(key).map_err(|error| Error::Garbled { message: error.to_string() })?;
        Ok(token.map(|token| Acquired { key, token }))
    }

    /// Waits in the queue until the lock is acquired or the lease is lost.
    async fn wait(&self, name: &str, value: &[u8]) -> Result<Acquired, Error> {
        let acquired = pin!(async {
            loop {
                match self.request(name, value, true).await {
                    Ok(Some(acquired)) => return Ok(acquired),
                    Ok(None) => {}
                    Err(Error::NotApplied { .. }) => sleep(RETRY_PAUSE).await,
                    Err(error) => return Err(error),
                }
            }
        });
        match select(pin!(self.lease().lost()), acquired).await {
            Either::Left((Loss::Rejected(error), _)) => Err(error),
            Either::Left((loss, _)) => {
                Err(Error::NotApplied { code: "lease_lost".to_owned(), message: loss.to_string() })
            }
            Either::Right((result, _)) => result,
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let (Some(lease), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(lease.revoke());
        }
    }
}

impl Client {
    /// Waits for the lock `name`, without a timeout. Waiters get it in the order of their arrival.
    ///
    /// The lock is held under a new lease with this `ttl`. Dropping the future leaves the queue.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::grant_lease`], or with the code `lease_lost` or `no_such_lease` if the
    /// lease is lost during the wait.
    pub async fn lock(&self, collection: &str, name: &str, ttl: Duration) -> Result<Lock, Error> {
        self.campaign(collection, name, b"", ttl).await
    }

    /// Takes the lock `name` if it is free, and otherwise returns `None`.
    pub async fn try_lock(
        &self,
        collection: &str,
        name: &str,
        ttl: Duration,
    ) -> Result<Option<Lock>, Error> {
        self.try_campaign(collection, name, b"", ttl).await
    }

    /// Takes the lock `name` and publishes `value` if it is free, and otherwise returns `None`.
    pub async fn try_campaign(
        &self,
        collection: &str,
        name: &str,
        value: &[u8],
        ttl: Duration,
    ) -> Result<Option<Lock>, Error> {
        let claim = Claim(Some(self.lease(collection, ttl).await?));
        match claim.request(name, value, false).await {
            Ok(Some(acquired)) => Ok(Some(Lock::new(claim, name, acquired))),
            Err(error) if error.code() != Some("locked") => Err(error),
            Ok(None) | Err(_) => claim.revoke().await.map(|()| None),
        }
    }

    /// Waits to become the leader of the election `name`, and publishes `value` to its observers.
    ///
    /// An election is a lock with a value: see [`Self::lock`]. Release the lock to resign.
    pub async fn campaign(
        &self,
        collection: &str,
        name: &str,
        value: &[u8],
        ttl: Duration,
    ) -> Result<Lock, Error> {
        let claim = Claim(Some(self.lease(collection, ttl).await?));
        let acquired = claim.wait(name, value).await?;
        Ok(Lock::new(claim, name, acquired))
    }

    /// Campaigns like [`Self::campaign`] until `cancel` completes, which may be a timer or a
    /// signal. In that case it leaves the queue before it returns `None`.
    pub async fn campaign_until(
        &self,
        collection: &str,
        name: &str,
        value: &[u8],
        ttl: Duration,
        cancel: impl Future,
    ) -> Result<Option<Lock>, Error> {
        let claim = Claim(Some(self.lease(collection, ttl).await?));
        let acquired = match select(pin!(cancel), pin!(claim.wait(name, value))).await {
            Either::Left(_) => None,
            Either::Right((acquired, _)) => Some(acquired?),
        };
        match acquired {
            Some(acquired) => Ok(Some(Lock::new(claim, name, acquired))),
            None => claim.revoke().await.map(|()| None),
        }
    }

    /// Returns the holder of a lock or the leader of an election, if there is one.
    pub async fn holder(&self, collection: &str, name: &str) -> Result<Option<Holder>, Error> {
        let path = ["locks", collection, name];
        absent(
            self.manage(RestRequest::new("holder", Method::GET, &path).ordered(collection)).await,
        )
    }

    /// Follows the holder of a lock or the leader of an election.
    pub async fn observe(&self, collection: &str, name: &str) -> Result<Observer, Error> {
        #[derive(Deserialize)]
        struct Message {
            holder: Option<Holder>,
        }
        let mut feed = Feed::new(self, &["locks", collection, name], &[("watch", "true".into())])?;
        let first = feed.next::<Message>().await?.holder;
        let rest = stream::try_unfold((feed, first.clone()), |(mut feed, known)| async move {
            loop {
                let holder = feed.next::<Message>().await?.holder;
                if holder != known {
                    return Ok(Some((holder.clone(), (feed, holder))));
                }
            }
        });
        Ok(Observer(stream::iter([Ok(first)]).chain(rest).fuse().boxed()))
    }
}

impl Stream for Observer {
    type Item = Result<Option<Holder>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}
