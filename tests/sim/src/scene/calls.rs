//! Direct calls to a node's router. They are not recorded in the history.

use std::time::Duration;

use api::service::{
    Call, Collections, Consistency, Get, Kv, Range, RequestError, Row, Scan, Write, Written,
};
use api::{Condition, Operation};
use rand::distr::{Alphanumeric, SampleString};
use tokio::sync::oneshot::Receiver;

use crate::node::Task;
use crate::scene::members::CHANGE_MAX;
use crate::scene::{Checked, Scene};

/// A call with a long timeout, for requests that should succeed.
pub const LONG_CALL: Call = Call::within(Duration::from_secs(5));

/// A call with a short timeout, for requests that should fail.
pub const SHORT_CALL: Call = Call::within(Duration::from_millis(300));

const PAGE_ROWS: usize = 16;

/// A node's response. The outer error means that the call never returned.
pub type CallResult<T> = Checked<Result<T, RequestError>>;

/// A put.
pub fn put(collection: &str, key: &str, value: &str, condition: Condition) -> Write {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    crate::frontend::valid_write(collection, Operation::Put { key, value, condition })
}

/// A linearizable get.
pub fn get(collection: &str, key: &str) -> Get {
    let (collection, key) = (collection.to_owned(), key.to_owned().into());
    Get { collection, key, revision: None, consistency: Consistency::Linearizable }
}

impl Scene<'_, '_> {
    /// Waits for the result of a call.
    pub fn wait_for<T>(&mut self, mut sent: Receiver<T>) -> Checked<T> {
        self.until(CHANGE_MAX, "a call ends", |_| !sent.is_empty())?;
        Ok(sent.try_recv().or(Err("a call ended without a result"))?)
    }

    /// Runs a task on node `n`, and waits for its result.
    pub fn call<T: Send + 'static>(&mut self, n: usize, task: impl Task<T>) -> Checked<T> {
        self.wait_for(self.testbed.node(n).call(task))
    }

    /// Writes through node `n`.
    pub fn write(&mut self, n: usize, call: Call, write: Write) -> CallResult<Written> {
        self.call(n, async move |it| it.write(call, write).await)
    }

    /// Makes all writes at once, through the nodes in turn.
    pub fn write_all(&mut self, writes: Vec<Write>) -> Checked<Vec<Written>> {
        let nodes = self.connected().into_iter().cycle();
        let sent = Vec::from_iter(nodes.zip(writes).map(|(n, write)| {
            self.testbed.node(n).call(async move |it| it.write(LONG_CALL, write).await)
        }));
        sent.into_iter().map(|sent| Ok(self.wait_for(sent)??)).collect()
    }

    /// Gives each row a value of so many random letters.
    pub fn fill(&mut self, collection: &str, rows: &[String], bytes: usize) -> Checked {
        let writes = Vec::from_iter(rows.iter().map(|row| {
            put(
                collection,
                row,
                &Alphanumeric.sample_string(&mut self.rng, bytes),
                Condition::Always,
            )
        }));
        self.write_all(writes).map(drop)
    }

    /// Reads through node `n`.
    pub fn read(&mut self, n: usize, call: Call, get: Get) -> CallResult<Option<Row>> {
        self.call(n, async move |it| Ok(it.get(call, get).await?.row))
    }

    /// Reads a range through node `n`, page by page.
    pub fn scan(
        &mut self,
        n: usize,
        call: Call,
        collection: &str,
        range: Range,
    ) -> CallResult<Vec<Row>> {
        let (collection, consistency) = (collection.to_owned(), Consistency::Linearizable);
        let mut scan = Scan {
            collection,
            range,
            projection: Default::default(),
            limit: PAGE_ROWS,
            cursor: None,
            revision: None,
            consistency,
        };
        self.call(n, async move |it| {
            let mut rows = Vec::new();
            loop {
                let page = it.scan(call.clone(), scan.clone()).await?;
                rows.extend(page.rows);
                scan.cursor = page.cursor;
                if scan.cursor.is_none() {
                    return Ok(rows);
                }
            }
        })
    }

    /// Drops a collection through node `n`.
    pub fn drop_collection(&mut self, n: usize, call: Call, name: &'static str) -> CallResult<()> {
        self.call(n, async move |it| it.drop_collection(call, name.to_owned()).await.map(drop))
    }
}
