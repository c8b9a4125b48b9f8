//! An rdb cluster with clients for every protocol.

use std::ops::Range;
use std::time::Duration;

use load::Plan;
use tests::{Cluster, Options, process};

use crate::cell::{Way, once};
use crate::fill::fill;
use crate::grpc::{Nodes, Streams};
use crate::rdb_http::RdbHttp;
use crate::row::Stats;

/// The number of clients that write the initial rows.
const FILLERS: u32 = 2_048;

/// A running cluster and its clients. Dropping it stops the cluster.
pub(crate) struct Rdb {
    http: RdbHttp,
    nodes: Nodes,
    streams: Streams,
}

impl Rdb {
    pub(crate) async fn start(options: Options) -> Result<Self, String> {
        Self::of(RdbHttp::start(options).await?, None)
    }

    /// Enables auth, and makes the clients send a token.
    pub(crate) async fn with_auth(mut self) -> Result<Self, String> {
        let token = self.http.enable_auth().await.map_err(|error| error.to_string())?;
        Self::of(self.http, Some(&token))
    }

    fn of(http: RdbHttp, token: Option<&str>) -> Result<Self, String> {
        let (bases, ca) = http.nodes();
        let (nodes, streams) = (Nodes::at(&bases, ca, token)?, Streams::at(&bases, ca, token)?);
        Ok(Self { http, nodes, streams })
    }

    /// Writes each of these rows.
    pub(crate) async fn fill(&self, keys: Range<u32>, value_bytes: usize) -> Result<(), String> {
        fill(&self.streams, keys, value_bytes, FILLERS).await
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        self.http.cluster()
    }

    /// The total CPU time of the nodes since they started.
    pub(crate) fn cpu_time(&self) -> Duration {
        let nodes = self.cluster().nodes.iter();
        nodes.filter_map(|node| node.pid().and_then(process::cpu_time)).sum()
    }

    /// Runs the load of `plan` over the given protocol.
    pub(crate) async fn run_load(&self, way: Way, plan: &Plan) -> Result<Stats, String> {
        match way {
            Way::Https => once(&self.http, plan).await,
            Way::Grpc => once(&self.nodes, plan).await,
            Way::Stream => once(&self.streams, plan).await,
        }
    }
}
