//! Cluster: shows and changes nodes, groups, shards and the cluster's settings.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! let order = client::cluster::AdminOp::Drain("db3".to_owned());
//! let plan = client.order(&order, false).await?;
//! while !client.overview().await?.has_done(&order, &plan) {
//!     tokio::time::sleep(std::time::Duration::from_millis(200)).await;
//! }
//! # Ok(())
//! # }
//! ```

#[doc(hidden)]
pub use api::cluster::Order;
pub use api::cluster::{
    Action, AdminOp, Group, GroupState, Handover, Map, MapGroup, Moves, Node, NodeState, Overview,
    Plan, Progress, Removed, Replica, Role, Setting, Settings, Stage, Step, Transfer, Warning,
    WarningCode,
};
pub use api::reshard::Size;
pub use api::shard::BadShards;
pub use api::{ShardId, ShardSet};
use reqwest::Method;
use serde_json::{Value, json};

use crate::calls::Client;
use crate::error::Error;
use crate::manage::Request;

impl Client {
    /// Nodes, groups and settings. All endpoints are asked and the newest answer counts,
    /// because a node that is cut off keeps answering with what it knew.
    pub async fn overview(&self) -> Result<Overview, Error> {
        let overviews = self.poll_endpoints(&["cluster"]).await;
        if let Some(newest) = overviews.into_iter().max_by_key(freshness) {
            return Ok(newest);
        }
        self.manage(Request::new("overview", Method::GET, &["cluster"])).await
    }

    /// Has the cluster take an order, or with `dry_run` say what it would do. Returns before the
    /// work is done: [`Overview::has_done`] tells when it is.
    ///
    /// An order may be repeated, but each call with [`AdminOp::AddGroup`] asks for one more group.
    /// To repeat that safely after [`Error::Unknown`], use [`Client::with_idempotency_key`].
    pub async fn order(&self, order: &AdminOp, dry_run: bool) -> Result<Plan, Error> {
        let mut query = Vec::from_iter(dry_run.then_some(("dry_run", "true")));
        if let AdminOp::RemoveGroup { last: Some(id), .. } = order {
            query.extend([("last", "true"), ("confirm", id)]);
        }
        query.extend(matches!(order, AdminOp::Shrink(_)).then_some(("shrink", "true")));
        let (what, method, path): (_, _, &[&str]) = match order {
            AdminOp::Drain(name) | Order::Shrink(name) => {
                ("drain", Method::POST, &["nodes", name, "drain"])
            }
            AdminOp::Undrain(name) => ("undrain", Method::POST, &["nodes", name, "undrain"]),
            AdminOp::Remove(name) => ("remove", Method::DELETE, &["nodes", name]),
            AdminOp::Set(_) => ("set", Method::PATCH, &["cluster", "settings"]),
            AdminOp::AddGroup { .. } => ("add group", Method::POST, &["groups"]),
            AdminOp::RemoveGroup { gid, .. } => {
                ("remove group", Method::DELETE, &["groups", &gid.to_string()])
            }
            AdminOp::KeepGroup(gid) => {
                ("keep group", Method::POST, &["groups", &gid.to_string(), "keep"])
            }
            AdminOp::Pin { .. } => ("move", Method::POST, &["shards", "move"]),
            AdminOp::Unpin(_) => ("unpin", Method::POST, &["shards", "unpin"]),
            AdminOp::BalanceLeaders => ("balance", Method::POST, &["leaders", "balance"]),
        };
        self.manage(Request {
            body: body(order),
            query: &query,
            ..Request::new(what, method, path)
        })
        .await
    }

    /// The configuration with this number. Without one, or with one not reached yet, the latest.
    pub async fn map(&self, number: Option<u64>) -> Result<Map, Error> {
        let number = number.map(|number| number.to_string());
        let query = number.as_deref().map(|number| ("number", number));
        self.manage(Request {
            query: query.as_slice(),
            ..Request::new("map", Method::GET, &["map"])
        })
        .await
    }

    /// The shards that move, as one node knows them.
    pub async fn moves(&self) -> Result<Moves, Error> {
        self.manage(Request::new("moves", Method::GET, &["moves"])).await
    }
}

/// Orders the overviews of several nodes: by the changes that each knows of, those of the map
/// included, then by how many nodes it hears.
#[must_use]
pub fn freshness(overview: &Overview) -> (u64, usize) {
    let changes = overview.version.saturating_add(overview.config);
    (changes, overview.nodes.iter().filter(|node| node.reachable).count())
}

fn body(order: &AdminOp) -> Value {
    let field = |setting: &Setting| match setting {
        Setting::Replicas(replicas) => ("replicas", json!(replicas)),
        Setting::ReplaceAfterMs(millis) => ("replace_after_ms", json!(millis)),
    };
    match order {
        AdminOp::Set(settings) => settings.iter().map(field).collect(),
        AdminOp::AddGroup { replicas } => json!({"replicas": replicas}),
        AdminOp::Pin { shards, to } => json!({"shards": shards, "to": to}),
        AdminOp::Unpin(shards) => json!({"shards": shards}),
        _ => Value::Null,
    }
}
