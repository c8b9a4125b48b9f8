//! A cell is one combination of protocol, operation and client count, measured on every system.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use load::target::FailureOf;
use load::{Action, Connection, Mix, Pace, Plan, RunResult, Spread, Target, Watch, Workload};
use tempfile::TempDir;

use crate::echo::Echo;
use crate::etcd::Etcd;
use crate::fill::fill;
use crate::folder;
use crate::grpc::Members;
use crate::rdb::Rdb;
use crate::row::{Row, Stats};
use crate::settings;

/// Clients that fill etcd.
const FILLERS: u32 = 256;
/// The time before measuring starts, in which connections warm up and the previous round drains.
pub(crate) const WARMUP: Duration = Duration::from_millis(500);
const CLIENTS: [u32; 4] = [1, 64, 256, 1_000];
const QUICK_CLIENTS: u32 = 64;
/// These clients share eight connections.
const STREAM_CLIENTS: u32 = 1_024;

/// The protocol that clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// HTTPS and JSON, through a proxy.
    Https,
    /// Unary gRPC calls, directly to the nodes.
    Grpc,
    /// rdb's request streams. etcd has none, and gets unary gRPC calls.
    Stream,
}

impl Way {
    /// The protocol's name in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Grpc => "grpc",
            Self::Stream => "stream",
        }
    }

    fn clients(self, action: Action) -> &'static [u32] {
        match (self, action) {
            (Self::Stream, _) => &[STREAM_CLIENTS],
            (Self::Grpc, Action::Put) => &CLIENTS,
            _ => CLIENTS.split_last().map_or(&[], |(_, fewer)| fewer),
        }
    }
}

/// The cells to measure and the size of the data set.
#[derive(Debug, Args)]
pub(crate) struct Scope {
    /// Run only these cells, such as `https`, `grpc/put` or `stream/put/1024`.
    #[arg(long, value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Run only the cells with these numbers of clients.
    #[arg(long, value_delimiter = ',')]
    pub(crate) clients: Vec<u32>,
    /// Data groups of rdb.
    #[arg(long, default_value_t = 2)]
    pub(crate) groups: u32,
    /// Rows to write before measuring.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    pub(crate) value_bytes: usize,
}

/// A protocol, an operation and a number of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) way: Way,
    pub(crate) action: Action,
    pub(crate) clients: u32,
}

impl Cell {
    /// Returns the cells that `scope` selects.
    pub(crate) fn chosen(scope: &Scope, quick: bool) -> Result<Vec<Self>, String> {
        let Scope { only, clients, .. } = scope;
        let ways = [Way::Https, Way::Grpc, Way::Stream];
        let kinds = ways.into_iter().flat_map(|way| [(way, Action::Put), (way, Action::Get)]);
        let all = kinds.flat_map(|(way, action)| {
            way.clients(action).iter().map(move |&clients| Self { way, action, clients })
        });
        let cells: Vec<_> = all
            .filter(|cell| !quick || [QUICK_CLIENTS, STREAM_CLIENTS].contains(&cell.clients))
            .filter(|cell| only.is_empty() || only.iter().any(|name| cell.is_of(name)))
            .filter(|cell| clients.is_empty() || clients.contains(&cell.clients))
            .collect();
        if cells.is_empty() {
            return Err("no cell matches; try `--only https/put/64`".to_owned());
        }
        Ok(cells)
    }

    /// A closed-loop load without think time, which lasts for `time`.
    pub(crate) fn plan(&self, keys: u32, value_bytes: usize, time: Duration) -> Plan {
        let (mix, spread) = (Mix::only(self.action), Spread::Uniform);
        let workload = Workload { mix, keys, spread, collections: 1, value_bytes };
        Plan { workload, clients: self.clients, pace: Pace::at_once(), warmup: WARMUP, time }
    }

    fn is_of(&self, name: &str) -> bool {
        let op = self.action.name();
        let path = self.way.name();
        [path.to_owned(), format!("{path}/{op}"), format!("{path}/{op}/{}", self.clients)]
            .iter()
            .any(|own| own == name)
    }
}

/// All systems under test. Dropping the rig stops them.
pub(crate) struct Rig {
    rdb: Rdb,
    etcd: Etcd,
    echo: Echo,
    members: Members,
    // Dropped last, because the other fields keep their files in it.
    _folder: TempDir,
}

impl Rig {
    /// Starts all systems. With `etcd_leader`, gRPC calls go only to etcd's leader.
    pub(crate) async fn start(groups: u32, etcd_leader: bool) -> Result<Self, String> {
        let folder = folder::temporary()?;
        let rdb = Rdb::start(settings::defaults().groups(groups).alone()).await?;
        let etcd = Etcd::start(folder.path()).await?;
        let echo = Echo::start(folder.path()).await?;
        let ports =
            if etcd_leader { vec![etcd.members.leader().await?] } else { etcd.members.ports() };
        let members = Members::at(&ports);
        Ok(Self { rdb, etcd, echo, members, _folder: folder })
    }

    /// Writes every row, into both databases.
    pub(crate) async fn fill(&self, keys: u32, value_bytes: usize) -> Result<(), String> {
        self.rdb.fill(0..keys, value_bytes).await?;
        fill(&self.members, 0..keys, value_bytes, FILLERS).await
    }

    /// Measures each system in turn, for `rounds` rounds.
    pub(crate) async fn measure(
        &self,
        cell: &Cell,
        keys: u32,
        value_bytes: usize,
        rounds: u32,
        time: Duration,
    ) -> Result<Row, String> {
        let plan = cell.plan(keys, value_bytes, time);
        let [mut ours, mut etcd, mut echo] = <[Vec<Stats>; 3]>::default();
        for _ in 0..rounds {
            ours.push(self.rdb.run_load(cell.way, &plan).await?);
            etcd.push(match cell.way {
                Way::Https => once(&self.etcd, &plan).await?,
                Way::Grpc | Way::Stream => once(&self.members, &plan).await?,
            });
            match cell.way {
                Way::Https => echo.push(once(&self.echo, &plan).await?),
                Way::Grpc => echo.push(once(&self.echo.node, &plan).await?),
                Way::Stream => {}
            }
        }
        Ok(Row::new(cell, &ours, &etcd, &echo))
    }
}

pub(crate) async fn once<T>(target: &T, plan: &Plan) -> Result<Stats, String>
where
    T: Target,
    T::Connection: Connection<Failure = String>,
{
    let ran: RunResult<FailureOf<T>> = load::run(target, plan, &Arc::new(Watch::default())).await?;
    Ok(Stats::of(&ran))
}
