//! Cluster: shows and changes nodes, groups, shards and the cluster's settings.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! let order = client::cluster::Order::Drain("db3".to_owned());
//! let plan = client.order(&order, false).await?;
//! while !client.overview().await?.has_done(&order, &plan) {
//!     tokio::time::sleep(std::time::Duration::from_millis(200)).await;
//! }
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use api::Applied;
pub use api::cluster::{
    Action, Group, GroupState, Handover, Map, MapGroup, Moves, Node, NodeState, Order, Overview,
    Plan, Progress, Removed, Replica, Role, Setting, Settings, Stage, Step, Transfer, Warning,
    WarningCode,
};
pub use api::reshard::Size;
pub use api::shard::BadShards;
pub use api::{ShardId, ShardSet};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use reqwest::{Method, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::answer::json;
use crate::attempt::{Failed, Received, command, refused, send};
use crate::calls::Client;
use crate::error::Error;
use crate::retry::Trouble;

/// How long other endpoints may take after the first has given its overview.
const STRAGGLERS_MAX: Duration = Duration::from_millis(300);

/// How often a node without these routes is asked. A proxy may pick another node next time.
const OLD_ANSWERS_MAX: u32 = 3;

/// The code with which newer nodes, too, refuse changes while an old one is left.
const UPGRADE_PENDING: &str = "upgrade_pending";

impl Client {
    /// Nodes, groups and settings. All endpoints are asked and the newest answer counts,
    /// because a node that is cut off keeps answering with what it knew.
    pub async fn overview(&self) -> Result<Overview, Error> {
        let shared = &*self.shared;
        let asked = shared.urls.iter().map(|url| async move {
            let request = shared.http.get(at(url.clone(), &["cluster"]));
            json::<Overview>(&send(request, shared.patience()).await.ok()?.body).ok()
        });
        let mut asked: FuturesUnordered<_> = asked.collect();
        while let Some(answer) = asked.next().await {
            let Some(first) = answer else { continue };
            let others: Vec<_> = asked.take_until(sleep(STRAGGLERS_MAX)).collect().await;
            let newer = |a, b| std::cmp::max_by_key(a, b, freshness);
            return Ok(others.into_iter().flatten().fold(first, newer));
        }
        self.manage("overview", Method::GET, &["cluster"], &[], &[]).await
    }

    /// Has the cluster take an order, or with `dry_run` say what it would do. Returns before the
    /// work is done: [`Overview::has_done`] tells when it is.
    ///
    /// An order may be repeated, but each call with [`Order::AddGroup`] asks for one more group.
    /// To repeat that safely after [`Error::Unknown`], use [`Client::with_idempotency_key`].
    pub async fn order(&self, order: &Order, dry_run: bool) -> Result<Plan, Error> {
        let mut query = Vec::from_iter(dry_run.then_some(("dry_run", "true")));
        if let Order::RemoveGroup { last: Some(id), .. } = order {
            query.extend([("last", "true"), ("confirm", id)]);
        }
        let (what, method, path): (_, _, &[&str]) = match order {
            Order::Drain(name) => ("drain", Method::POST, &["nodes", name, "drain"]),
            Order::Undrain(name) => ("undrain", Method::POST, &["nodes", name, "undrain"]),
            Order::Remove(name) => ("remove", Method::DELETE, &["nodes", name]),
            Order::Set(_) => ("set", Method::PATCH, &["cluster", "settings"]),
            Order::AddGroup { .. } => ("add group", Method::POST, &["groups"]),
            Order::RemoveGroup { gid, .. } => {
                ("remove group", Method::DELETE, &["groups", &gid.to_string()])
            }
            Order::KeepGroup(gid) => {
                ("keep group", Method::POST, &["groups", &gid.to_string(), "keep"])
            }
            Order::Pin { .. } => ("move", Method::POST, &["shards", "move"]),
            Order::Unpin(_) => ("unpin", Method::POST, &["shards", "unpin"]),
            Order::BalanceLeaders => ("balance", Method::POST, &["leaders", "balance"]),
        };
        self.manage(what, method, path, &body(order), &query).await
    }

    /// The configuration with this number, or the latest.
    pub async fn map(&self, number: Option<u64>) -> Result<Map, Error> {
        let number = number.map(|number| number.to_string());
        let query = number.as_deref().map(|number| ("number", number));
        self.manage("map", Method::GET, &["map"], &[], query.as_slice()).await
    }

    /// The shards that move, as one node knows them.
    pub async fn moves(&self) -> Result<Moves, Error> {
        self.manage("moves", Method::GET, &["moves"], &[], &[]).await
    }

    /// Retries a request to a route that earlier releases lack, under one idempotency key.
    async fn manage<T: DeserializeOwned>(
        &self,
        what: &str,
        method: Method,
        path: &[&str],
        body: &[u8],
        query: &[(&str, &str)],
    ) -> Result<T, Error> {
        let request = |url, key: &str, patience| {
            let mut url = at(url, path);
            for (name, value) in query {
                url.query_pairs_mut().append_pair(name, value);
            }
            command(self.shared.http.request(method.clone(), url), body, key, patience)
        };
        let mut refusals = Refusals::default();
        let read = |endpoint, it: Received| {
            if !it.status.is_success() {
                return Err(refusals.note(&it));
            }
            self.shared.prefer(endpoint);
            Ok(json(&it.body))
        };
        let reads = query.contains(&("dry_run", "true")) || method.is_safe();
        let result = self.retry(what, reads, self.shared.preferred(), request, read).await;
        match (result, refusals.last) {
            // A node's own reason says more than a dead or old endpoint that came last.
            (Err(Error::NotApplied { .. }), Some(last)) => Err(last.into_error(false)),
            (result, _) => result,
        }
    }
}

/// Orders the overviews of several nodes: by the changes that each knows of, those of the map
/// included, then by how many nodes it hears.
#[must_use]
pub fn freshness(overview: &Overview) -> (u64, usize) {
    let changes = overview.version.saturating_add(overview.config);
    (changes, overview.nodes.iter().filter(|node| node.reachable).count())
}

/// The refusals that one call has met.
#[derive(Default)]
struct Refusals {
    /// How often each node answered that it has no such route.
    old: BTreeMap<String, u32>,
    /// The last other one.
    last: Option<Failed>,
}

impl Refusals {
    fn note(&mut self, it: &Received) -> Failed {
        let is_old = it.status == StatusCode::NOT_FOUND && !it.headers.contains_key("rdb-applied");
        let node = it.headers.get("rdb-served-by").and_then(|name| name.to_str().ok());
        let Some(node) = node.filter(|_| is_old) else {
            return self.last.insert(refused(it.status, &it.headers, &it.body)).clone();
        };
        let answers = self.old.entry(node.to_owned()).or_default();
        *answers += 1;
        let retryable = *answers < OLD_ANSWERS_MAX || self.last.is_some();
        let names = Vec::from_iter(self.old.keys().map(String::as_str)).join(", ");
        let message = format!(
            "an older release runs on {names}, which does not know this request: upgrade every node"
        );
        let trouble = Trouble::refused(Applied::No, false, retryable);
        Failed { status: it.status.as_u16(), ..Failed::new(trouble, UPGRADE_PENDING, &message) }
    }
}

/// The endpoint's URL of a path below `/v1`. Segments are escaped.
fn at(mut url: Url, path: &[&str]) -> Url {
    url.path_segments_mut().expect("an HTTP URL has a path").clear().push("v1").extend(path);
    url
}

fn body(order: &Order) -> Vec<u8> {
    let field = |setting: &Setting| match setting {
        Setting::Replicas(replicas) => ("replicas", json!(replicas)),
        Setting::ReplaceAfterMs(millis) => ("replace_after_ms", json!(millis)),
    };
    let body: Value = match order {
        Order::Set(settings) => settings.iter().map(field).collect(),
        Order::AddGroup { replicas } => json!({"replicas": replicas}),
        Order::Pin { shards, to } => json!({"shards": shards, "to": to}),
        Order::Unpin(shards) => json!({"shards": shards}),
        _ => return Vec::new(),
    };
    body.to_string().into_bytes()
}
