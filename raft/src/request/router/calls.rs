//! The key-value requests that a router serves.

use tokio::time::Instant;

use api::meta::{BeginDrop, CreateCollection};
use api::service::{
    Ack, Call, Consistency, Found, Get, Kv, Page, RequestError, Scan, Write, Written,
};
use api::{GroupId, Unavailable, Verdict};

use super::{Router, too_many_collections};

impl Kv for Router {
    async fn write(&self, call: Call, write: Write) -> Result<Written, RequestError> {
        let cluster = self.node.cluster()?;
        let mut attempts = self.attempts(call);
        let version = write.operation().cluster_version();
        if version > 0 {
            Box::pin(self.require_version(&cluster, version, attempts.left())).await?;
        }
        self.run(&cluster, &write, &mut attempts).await
    }

    async fn get(&self, call: Call, get: Get) -> Result<Found, RequestError> {
        let cluster = self.node.cluster()?;
        self.read_row(&cluster, &get, &mut self.attempts(call)).await
    }

    async fn scan(&self, call: Call, scan: Scan) -> Result<Page, RequestError> {
        let cluster = self.node.cluster()?;
        let mut attempts = self.attempts(call);
        loop {
            let stale = scan.consistency == Consistency::Stale;
            let collection = if stale {
                cluster.meta()?.active(&scan.collection)
            } else {
                self.collection(&cluster, &scan.collection, &mut attempts).await?
            };
            let Some(collection) = collection else { return Ok(Page::default()) };
            if scan.range.is_by_value() {
                self.index_values(&cluster, &scan.collection, collection, &mut attempts).await?;
            }
            if let Some(page) = self.page(&cluster, collection, &scan, &mut attempts).await? {
                return Ok(page);
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    async fn create_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let cluster = self.node.cluster()?;
        let operation = CreateCollection(name);
        let (outcome, replay) = self.meta_write(&cluster, call, operation).await?;
        match outcome.verdict {
            Verdict::TooLarge => Err(too_many_collections()),
            _ => Ok(Ack { replay }),
        }
    }

    async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, RequestError> {
        let cluster = self.node.cluster()?;
        let (started, timeout) = (Instant::now(), call.timeout);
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

    async fn list_collections(&self, call: Call) -> Result<Vec<String>, RequestError> {
        let cluster = self.node.cluster()?;
        let view = self.fresh_meta_view(&cluster, &mut self.attempts(call)).await?;
        Ok(view.collection_names())
    }

    fn has_groups(&self) -> bool {
        self.node.cluster().and_then(|it| it.meta()).is_ok_and(|meta| !meta.groups.is_empty())
    }
}
