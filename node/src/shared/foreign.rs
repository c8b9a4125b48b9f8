//! Tracks the nodes of other clusters that exchange hellos with this node.
//!
//! A wiped node that is its own only seed bootstraps a second cluster if no member reaches it in
//! time. Both clusters report the conflict. A node stops serving only if a working cluster claims
//! it with more nodes than its own cluster has, so one stray node can never stop another node.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::ClusterId;

/// How long a hello counts. It covers a few rounds of hellos, even if they wait for timeouts.
const HELLO_KEPT: Duration = Duration::from_secs(5);

/// The nodes of other clusters that were heard from recently.
#[derive(Default)]
pub(crate) struct ForeignNodes {
    /// Written by incoming and outgoing hellos. The names come from node certificates.
    seen: Mutex<RecentHellos>,
    /// Those nodes whose cluster works, and has a member with this node's name.
    claimants: Mutex<RecentHellos>,
    /// It stays set, because an outage of the other cluster must not put this node back in service.
    stray_reason: OnceLock<String>,
}

impl ForeignNodes {
    /// Records a hello, or a response to one, from a node of another cluster.
    pub(crate) fn record(&self, name: &str, cluster: ClusterId) {
        let is_new = self.seen.lock().insert(name, cluster);
        if is_new {
            tracing::warn!(peer = name, %cluster, "{name} belongs to another cluster");
        }
    }

    /// Records that a node counts this one as a member of another cluster. `own_nodes` is the size
    /// of this node's cluster.
    pub(crate) fn record_claim(&self, name: &str, cluster: ClusterId, own_nodes: usize) {
        let mut claimants = self.claimants.lock();
        claimants.insert(name, cluster);

        let same_cluster = claimants.iter().filter(|(_, other)| *other == cluster);
        let names: Vec<_> = same_cluster.map(|(name, _)| name).collect();
        if names.len() > own_nodes {
            self.stray_reason.get_or_init(|| {
                let reason = format!(
                    "this node runs a second cluster: {} know it as a member of cluster {cluster}. \
                     To rejoin them, stop it, keep its data directory elsewhere, add them to \
                     peer.seeds, and start it",
                    names.join(", ")
                );
                tracing::error!("{reason}");
                reason
            });
        }
    }

    /// Returns each foreign node's cluster id, by name.
    pub(crate) fn clusters(&self) -> BTreeMap<String, String> {
        self.seen.lock().iter().map(|(name, id)| (name.to_owned(), id.to_string())).collect()
    }

    /// Returns why this node must not serve, if a larger cluster has claimed it.
    pub(crate) fn stray_reason(&self) -> Option<&str> {
        self.stray_reason.get().map(String::as_str)
    }
}

/// The cluster and the time of each node's last hello.
#[derive(Default)]
struct RecentHellos(BTreeMap<String, (ClusterId, Instant)>);

impl RecentHellos {
    /// Returns whether the node had no recent hello.
    fn insert(&mut self, name: &str, cluster: ClusterId) -> bool {
        self.0.retain(|_, (_, at)| at.elapsed() < HELLO_KEPT);
        self.0.insert(name.to_owned(), (cluster, Instant::now())).is_none()
    }

    fn iter(&self) -> impl Iterator<Item = (&str, ClusterId)> {
        let recent = self.0.iter().filter(|(_, (_, at))| at.elapsed() < HELLO_KEPT);
        recent.map(|(name, (cluster, _))| (name.as_str(), *cluster))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: ClusterId = ClusterId([1; 16]);

    #[tokio::test(start_paused = true)]
    async fn node_stops_serving_only_if_claimants_outnumber_its_cluster() {
        for (own_nodes, claimants, stops) in
            [(1, 1, false), (1, 2, true), (3, 3, false), (2, 3, true)]
        {
            let foreign = ForeignNodes::default();
            for number in (0..claimants).cycle().take(10) {
                foreign.record_claim(&format!("n{number}"), OTHER, own_nodes);
            }
            tokio::time::advance(HELLO_KEPT).await;
            assert_eq!(foreign.stray_reason().is_some(), stops, "{claimants} against {own_nodes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn old_claims_and_claims_of_different_clusters_do_not_add_up() {
        let foreign = ForeignNodes::default();
        foreign.record_claim("a", OTHER, 1);
        tokio::time::advance(HELLO_KEPT).await;
        foreign.record_claim("b", OTHER, 1);
        foreign.record_claim("c", ClusterId([2; 16]), 1);
        assert_eq!(foreign.stray_reason(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn foreign_nodes_without_a_claim_are_only_reported_until_they_fall_silent() {
        let foreign = ForeignNodes::default();
        foreign.record("a", OTHER);
        foreign.record("b", OTHER);
        assert_eq!(foreign.clusters().len(), 2);
        assert_eq!(foreign.stray_reason(), None);
        tokio::time::advance(HELLO_KEPT).await;
        assert!(foreign.clusters().is_empty());
    }
}
