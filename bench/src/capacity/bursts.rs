//! Sends requests in bursts at a fixed interval.
//!
//! Clients that send one by one would make batches depend on how nodes share the cores: the more
//! nodes, the smaller the batches. A burst reaches each node in one piece, like the queue that a
//! busy node finds, so batches have about the same size in a cluster of any size.

use std::time::Duration;

use futures::future::try_join_all;
use load::{Action, Operation, Target};
use tokio::task::unconstrained;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::grpc::{Nodes, ToNode};

/// A prime above any number of rows. Its multiples visit all rows in a scattered order.
const STRIDE: u64 = 2_654_435_761;

/// A load of bursts. A burst begins only after the one before it has ended.
#[derive(Clone, Copy)]
pub(super) struct Bursts {
    pub(super) action: Action,
    /// The requests of one burst, to all nodes together.
    pub(super) size: u32,
    pub(super) interval: Duration,
    pub(super) time: Duration,
    pub(super) keys: u32,
    pub(super) value_bytes: usize,
}

impl Bursts {
    /// Sends each request to its leader, over one connection to each node. Returns their number.
    pub(super) async fn run(self, nodes: &Nodes) -> Result<u32, String> {
        // On the runtime's only worker, and without yielding, a burst is complete before any of
        // its connections writes.
        let sending = tokio::spawn(unconstrained(self.send(nodes.connect().await?)));
        sending.await.map_err(|error| error.to_string())?
    }

    async fn send(self, client: ToNode) -> Result<u32, String> {
        let (ends, mut ticks, mut sent) = (Instant::now() + self.time, interval(self.interval), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while ticks.tick().await < ends {
            let operations = Vec::from_iter((sent..sent + self.size).map(|n| self.operation(n)));
            try_join_all(Vec::from_iter(operations.iter().map(|it| client.send(it)))).await?;
            sent += self.size;
        }
        Ok(sent)
    }

    fn operation(&self, number: u32) -> Operation {
        let Self { action, value_bytes, keys, .. } = *self;
        let row = u64::from(number) * STRIDE % u64::from(keys);
        let row = row.try_into().expect("a row number is below `keys`");
        Operation { action, collection: 0, row, value_bytes, draft: number + 1 }
    }
}
