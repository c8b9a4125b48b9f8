//! Lists the locks of a collection.

use api::row::LeaseId;
use bytes::Bytes;
use http::Method;
use serde::Deserialize;

use crate::entry::Encoding;
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;

/// A lock or an election that has a holder. [`Client::locks`] returns it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "WireLock")]
#[non_exhaustive]
pub struct HeldLock {
    /// The lock's name.
    pub name: Bytes,
    /// The key of the holder's row, which has the value that the holder published.
    pub key: Bytes,
    /// The holder's lease, or `None` if its row was written directly without one.
    pub lease: Option<LeaseId>,
    /// The holder's fencing token.
    pub token: u64,
    /// The number of waiters.
    pub waiting: u64,
}

#[derive(Deserialize)]
struct LockPage {
    locks: Vec<HeldLock>,
    cursor: Option<String>,
}

#[derive(Deserialize)]
struct WireLock {
    name: String,
    encoding: Encoding,
    holder: WireContender,
    waiting: u64,
}

#[derive(Deserialize)]
struct WireContender {
    key: String,
    encoding: Encoding,
    lease: Option<LeaseId>,
    created: u64,
}

impl TryFrom<WireLock> for HeldLock {
    type Error = base64::DecodeError;

    fn try_from(lock: WireLock) -> Result<Self, Self::Error> {
        Ok(Self {
            name: lock.encoding.decode(lock.name)?,
            key: lock.holder.encoding.decode(lock.holder.key)?,
            lease: lock.holder.lease,
            token: lock.holder.created,
            waiting: lock.waiting,
        })
    }
}

impl Client {
    /// Returns the locks and elections that have a holder, sorted by name.
    ///
    /// A long list is read in several pages, each at its own revision.
    pub async fn locks(&self, collection: &str) -> Result<Vec<HeldLock>, Error> {
        let path = ["locks", collection];
        let mut locks = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let query = cursor.as_deref().map(|cursor| ("cursor", cursor));
            let request = RestRequest::new("list locks", Method::GET, &path).ordered(collection);
            let page: LockPage =
                self.manage(RestRequest { query: query.as_slice(), ..request }).await?;
            locks.extend(page.locks);
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(locks);
            }
        }
    }
}
