//! The key-value requests that a router serves.

use tokio::time::Instant;

use api::collection::Layout;
use api::meta::BeginDrop;
use api::service::{
    Ack, Call, Consistency, Found, Get, Page, Range, RequestError, Scan, Write, WriteResult,
    Written,
};
use api::{GroupId, Unavailable, Verdict};

use super::{Executed, Router};
use crate::request::LocalNode;

impl<N: LocalNode> Router<N> {
    /// Changes one row.
    pub async fn write(&self, call: Call, write: Write) -> Result<Written, RequestError> {
        let (executed, _) = self.submit(call, write.collection(), write.action()).await?;
        let Executed { outcome, replay, route } = executed;
        let result = WriteResult::decode(write.operation(), outcome)?;
        Ok(Written { result, replay, route: Some(route) })
    }

    /// Reads one row.
    pub async fn get(&self, call: Call, get: Get) -> Result<Found, RequestError> {
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);
        match get.revision {
            None => self.read_row(cluster, &get, attempts).await,
            Some(_) => Box::pin(self.read_past_row(cluster, &get, attempts)).await,
        }
    }

    /// Reads one page of rows.
    pub async fn scan(&self, call: Call, scan: Scan) -> Result<Page, RequestError> {
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);

        let name = &scan.collection;
        // An empty page would pass for the end of a list that has begun.
        let has_begun = scan.cursor.is_some() || scan.revision.is_some();
        let lookup = if has_begun { Consistency::Linearizable } else { scan.consistency };
        loop {
            let target = match scan.revision {
                None => self.collection(cluster, name, lookup, attempts).await?,
                Some(_) => self.existing_ordered_or_fresh(cluster, name, attempts).await?,
            };
            let Some(target) = target else {
                return if has_begun { Err(RequestError::Dropped) } else { Ok(Page::default()) };
            };

            let page = match (&scan.range, target.layout(), scan.revision) {
                (Range::Keys(bounds), Layout::Ordered, _) => {
                    Box::pin(self.ordered_page(cluster, target, (&scan, bounds), attempts)).await?
                }
                (_, Layout::Hashed, Some(_)) => return Err(target.needs_ordered()),
                (_, Layout::Ordered, Some(_)) => {
                    let why = "only a list by key can read a past revision";
                    return Err(RequestError::ChangeRefused(why.to_owned()));
                }
                (range, _, None) => {
                    if range.is_by_value() {
                        self.index_values(cluster, name, target.id, attempts).await?;
                    }
                    self.page(cluster, target, &scan, attempts).await?
                }
            };

            if let Some(page) = page {
                return Ok(page);
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Drops a collection, and waits until no group serves it.
    pub async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let cluster = self.node.cluster()?;
        let started = Instant::now();
        let timeout = call.timeout;
        let operation = BeginDrop(name);
        let (outcome, replay) = self.meta_write(&cluster, call, operation).await?;
        if outcome.verdict == Verdict::NotFound {
            return Ok(Ack { replay });
        }

        // From here on, the drop continues whatever happens to this request.
        let dropping = outcome.collection;
        let unknown = || Unavailable::Unknown { group: GroupId::META, waited: started.elapsed() };
        let left = timeout.saturating_sub(started.elapsed());
        let mut attempts = self.attempts(Call::within(left));
        // This node may not have seen the drop begin yet.
        let meta = &cluster.access(GroupId::META)?;
        self.linearize(meta, &mut attempts).await.map_err(|_| unknown())?;

        let meta = cluster.group(GroupId::META).map_err(|_| unknown())?;
        let mut views = meta.store.meta().ok_or_else(unknown)?;
        let gone = views.wait_for(|view| !view.is_collection_dropping(dropping));
        let gone = tokio::time::timeout(attempts.left(), gone);
        tokio::select! {
            biased;
            gone = gone => match gone {
                Ok(Ok(_)) => Ok(Ack { replay }),
                Ok(Err(_)) | Err(_) => Err(unknown().into()),
            },
            () = meta.stopped() => Err(unknown().into()),
        }
    }

    /// Whether the cluster has a data group, as far as this node knows.
    pub fn has_groups(&self) -> bool {
        self.node
            .cluster()
            .and_then(|cluster| cluster.meta())
            .is_ok_and(|meta| !meta.groups.is_empty())
    }
}
