//! A cluster of three rdb nodes without a proxy, and what a piece of work costs its nodes.

use std::fmt::Debug;
use std::pin::pin;
use std::time::{Duration, Instant};

use api::wire::kv;
use load::RunResult;
use tests::{Cluster, Options, process};
use tokio::time::timeout;

use crate::grpc::{CONNECTIONS_PER_NODE, Nodes, port};
use crate::pool::Pool;
use crate::server::Server;
use crate::settings;

/// The number of nodes, and of etcd members beside them.
pub(crate) const NODES: u16 = 3;

/// How often memory is sampled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running cluster. Dropping it stops the nodes.
pub(crate) struct ThreeNodes {
    pub(crate) cluster: Cluster,
    pub(crate) servers: Vec<Server>,
    pub(crate) pool: Pool,
    pids: Vec<u32>,
}

/// What the nodes used during a piece of work.
pub(crate) struct Cost {
    pub(crate) wall: Duration,
    /// The sum over all nodes.
    pub(crate) cpu: Duration,
    /// Each node's anonymous memory.
    pub(crate) memory: Vec<NodeMemory>,
}

/// A node's anonymous memory, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct NodeMemory {
    pub(crate) before: u64,
    pub(crate) peak: u64,
}

impl ThreeNodes {
    /// Starts the nodes with default settings.
    pub(crate) async fn start() -> Result<Self, String> {
        Self::start_with(settings::defaults()).await
    }

    pub(crate) async fn start_with(options: Options) -> Result<Self, String> {
        let cluster = Cluster::start_with(options.nodes(NODES.into())).await;
        let server =
            |node: &tests::Node| Server::secure(port(node.client.base())?, &cluster.ca, "h2");
        let servers = cluster.nodes.iter().map(server).collect::<Result<Vec<_>, _>>()?;
        let pids = cluster.nodes.iter().map(tests::Node::pid).collect::<Option<_>>();
        let pool = Pool::to(&servers, CONNECTIONS_PER_NODE);
        Ok(Self { cluster, servers, pool, pids: pids.ok_or("a node has stopped")? })
    }

    /// The nodes as a target for plain puts and gets.
    pub(crate) fn nodes(&self) -> Result<Nodes, String> {
        Nodes::of(&self.cluster)
    }

    /// Creates an ordered collection, which keeps up to `max_bytes` of history.
    pub(crate) async fn create(&self, name: &str, max_bytes: u64) -> Result<(), String> {
        let request = kv::CreateCollectionRequest {
            collection: name.to_owned(),
            layout: kv::Layout::Ordered.into(),
            history: Some(kv::History { max_bytes: Some(max_bytes), ..Default::default() }),
        };
        let path = "/rdb.v1.Collections/Create";
        self.pool.call::<kv::CreateCollectionResponse>(0, path, &request).await.map(drop)
    }

    pub(crate) async fn describe(
        &self,
        name: &str,
    ) -> Result<kv::DescribeCollectionResponse, String> {
        let request = kv::DescribeCollectionRequest { collection: name.to_owned() };
        self.pool.call(0, "/rdb.v1.Collections/Describe", &request).await
    }

    /// The CPU time that all nodes have used so far.
    pub(crate) fn cpu_time(&self) -> Duration {
        self.pids.iter().filter_map(|pid| process::cpu_time(*pid)).sum()
    }

    /// Runs `work`, and samples the nodes meanwhile.
    pub(crate) async fn measure<T>(
        &self,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<(T, Cost), String> {
        let sample = || self.pids.iter().map(|pid| process::anonymous_bytes(*pid).unwrap_or(0));
        let mut memory = Vec::from_iter(sample().map(|before| NodeMemory { before, peak: before }));
        let (start, cpu_before, mut work) = (Instant::now(), self.cpu_time(), pin!(work));
        loop {
            let ended = timeout(POLL_INTERVAL, &mut work).await;
            memory.iter_mut().zip(sample()).for_each(|(it, now)| it.peak = it.peak.max(now));
            if let Ok(result) = ended {
                let (wall, cpu) = (start.elapsed(), self.cpu_time().saturating_sub(cpu_before));
                return Ok((result?, Cost { wall, cpu, memory }));
            }
        }
    }
}

/// Fails unless a result is as expected.
pub(crate) fn verify<T: PartialEq + Debug>(what: &str, found: T, wanted: T) -> Result<(), String> {
    if found == wanted { Ok(()) } else { Err(format!("{what}: {found:?} instead of {wanted:?}")) }
}

/// Fails if any call of the run failed.
pub(crate) fn verify_calls(ran: &RunResult<String>) -> Result<(), String> {
    match &ran.tally.example {
        Some(why) => Err(format!("{} calls failed, the first with: {why}", ran.tally.failed())),
        None => Ok(()),
    }
}
