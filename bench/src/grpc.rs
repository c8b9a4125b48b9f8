//! Sends gRPC calls directly to rdb nodes and etcd members, with the same client for both.
//!
//! Clients share a few connections per server, and route calls as each system's client library
//! does: to the leader that rdb's responses name, and round-robin for etcd. Connections to rdb use
//! TLS. Those to etcd do not, as is its default.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api::ShardId;
use api::wire::etcd::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use api::wire::kv;
use bytes::Bytes;
use client::leaders::Leaders;
use client::stream::Stream;
use hyper::{HeaderMap, Uri};
use load::{Action, Connection, Operation, Target};
use tests::Cluster;

use crate::call::GrpcConnection;
use crate::rdb_http::COLLECTION;
use crate::server::Server;

/// Connections to each node.
const CONNECTIONS_PER_NODE: u32 = 8;

/// The total number of client library streams.
const STREAMS: usize = 8;

/// Connections that are handed out round-robin.
#[derive(Debug)]
struct Turns<L> {
    connections: Vec<L>,
    next: AtomicUsize,
}

impl<L: Clone> Turns<L> {
    fn of(connections: Vec<L>) -> Self {
        Self { connections, next: AtomicUsize::new(0) }
    }

    fn next(&self) -> L {
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % self.connections.len().max(1);
        self.connections.get(turn).expect("there are connections").clone()
    }
}

/// rdb nodes as a target of unary calls.
pub(crate) struct Nodes {
    nodes: Vec<Turns<Arc<GrpcConnection>>>,
    leaders: Arc<Leaders>,
}

/// etcd members as a target of unary calls.
pub(crate) struct Members(Turns<Arc<GrpcConnection>>);

/// rdb nodes as a target of request streams.
pub(crate) struct Streams(Turns<Stream>);

pub(crate) struct ToNode {
    /// A connection to each node.
    nodes: Vec<Arc<GrpcConnection>>,
    leaders: Arc<Leaders>,
}
pub(crate) struct ToMember(Arc<GrpcConnection>);
pub(crate) struct ToStream(Stream);

impl Nodes {
    /// Uses all nodes of the cluster, without a token.
    pub(crate) fn of(cluster: &Cluster) -> Result<Self, String> {
        let bases = cluster.nodes.iter().map(|node| node.client.base().to_owned());
        Self::at(&Vec::from_iter(bases), &cluster.ca, None)
    }

    pub(crate) fn at(bases: &[String], ca: &Path, token: Option<&str>) -> Result<Self, String> {
        let node =
            |base: &String| Ok(connections(&Server::secure(port(base)?, ca, "h2")?.with(token)));
        let nodes = bases.iter().map(node).collect::<Result<_, String>>()?;
        Ok(Self { nodes, leaders: Arc::new(Leaders::among(bases.len())) })
    }
}

impl Members {
    /// Uses the members on these ports round-robin.
    pub(crate) fn at(ports: &[u16]) -> Self {
        let servers = Vec::from_iter(ports.iter().copied().map(Server::plain));
        let turns = (0..CONNECTIONS_PER_NODE).flat_map(|_| &servers).cloned();
        Self(Turns::of(turns.map(GrpcConnection::to).map(Arc::new).collect()))
    }
}

impl Streams {
    /// Opens the streams as an application would. Must run inside a Tokio runtime.
    pub(crate) fn at(bases: &[String], ca: &Path, token: Option<&str>) -> Result<Self, String> {
        let pem = std::fs::read(ca).map_err(|error| error.to_string())?;
        let one = |_| {
            let builder = client::Client::builder().endpoints(bases).ca_pem(&pem);
            token
                .into_iter()
                .fold(builder, client::Builder::token)
                .stream()
                .map_err(|error| error.to_string())
        };
        Ok(Self(Turns::of((0..STREAMS).map(one).collect::<Result<_, _>>()?)))
    }
}

fn connections(server: &Server) -> Turns<Arc<GrpcConnection>> {
    Turns::of(
        (0..CONNECTIONS_PER_NODE).map(|_| Arc::new(GrpcConnection::to(server.clone()))).collect(),
    )
}

pub(crate) fn port(base: &str) -> Result<u16, String> {
    let port = base.parse().ok().and_then(|base: Uri| base.port_u16());
    port.ok_or_else(|| format!("{base} has no port"))
}

impl Target for Nodes {
    type Connection = ToNode;

    async fn connect(&self) -> Result<ToNode, String> {
        let nodes = self.nodes.iter().map(Turns::next).collect();
        Ok(ToNode { nodes, leaders: Arc::clone(&self.leaders) })
    }
}

impl Target for Members {
    type Connection = ToMember;

    async fn connect(&self) -> Result<ToMember, String> {
        Ok(ToMember(self.0.next()))
    }
}

impl Target for Streams {
    type Connection = ToStream;

    async fn connect(&self) -> Result<ToStream, String> {
        Ok(ToStream(self.0.next()))
    }
}

impl ToNode {
    /// Remembers the leader that a response from `node` names.
    fn remember_leader(&self, node: usize, headers: &HeaderMap) {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let shard = text("rdb-shard").and_then(|shard| shard.parse().ok());
        if let (Some(shard), Some(name), Some(leader)) =
            (shard, text("rdb-served-by"), text("rdb-leader"))
        {
            self.leaders.told(node, name, ShardId(shard), leader);
        }
    }

    /// Sends the operation to the row's leader.
    pub(crate) async fn send(&self, operation: &Operation) -> Result<(), String> {
        let (collection, key) = (COLLECTION.to_owned(), Bytes::from(operation.key()));
        let node = self.leaders.endpoint(&collection, &key).unwrap_or(0);
        let connection = self.nodes.get(node).ok_or("there is no such node")?;
        match operation.action {
            Action::Put => {
                let value = operation.value().into();
                let put = kv::PutRequest { collection, key, value, ..Default::default() };
                let response = connection.call::<kv::WriteResponse>("/rdb.v1.Kv/Put", &put).await?;
                self.remember_leader(node, &response.headers);
                Ok(())
            }
            Action::Get => {
                let get = kv::GetRequest { collection, key, ..Default::default() };
                let response = connection.call::<kv::GetResponse>("/rdb.v1.Kv/Get", &get).await?;
                self.remember_leader(node, &response.headers);
                checked(operation, response.message.row.map(|row| row.value))
            }
            Action::Append | Action::Range => Err(not_compared()),
        }
    }
}

impl Connection for ToNode {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        self.send(operation).await
    }
}

impl Connection for ToStream {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let describe = |error: client::Error| error.to_string();
        match operation.action {
            Action::Put => {
                let put = self.0.put(COLLECTION, operation.key(), operation.value());
                put.await.map(drop).map_err(describe)
            }
            Action::Get => {
                let row = self.0.get(COLLECTION, operation.key()).await.map_err(describe)?;
                checked(operation, row.map(|row| row.value))
            }
            Action::Append | Action::Range => Err(not_compared()),
        }
    }
}

impl Connection for ToMember {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let key = operation.key().into();
        match operation.action {
            Action::Put => {
                let put = PutRequest { key, value: operation.value().into(), ..Default::default() };
                self.0.call::<PutResponse>("/etcdserverpb.KV/Put", &put).await.map(drop)
            }
            Action::Get => {
                let range = RangeRequest { key, ..Default::default() };
                let found = self.0.call::<RangeResponse>("/etcdserverpb.KV/Range", &range).await?;
                checked(operation, found.message.kvs.into_iter().next().map(|row| row.value))
            }
            Action::Append | Action::Range => Err(not_compared()),
        }
    }
}

/// A read counts only with the right value.
fn checked(operation: &Operation, value: Option<Bytes>) -> Result<(), String> {
    let value = value.as_deref().map(str::from_utf8);
    match value {
        Some(Ok(value)) if operation.is_value(value) && !value.is_empty() => Ok(()),
        _ => Err("wrong value".to_owned()),
    }
}

pub(crate) fn not_compared() -> String {
    "only puts and gets are compared".to_owned()
}
