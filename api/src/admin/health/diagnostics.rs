//! Merges the nodes' diagnostics into a report.

use std::collections::{BTreeMap, BTreeSet};

use super::plaintext::Plaintext;
use super::report::Report;
use crate::schedule::Backups;
use crate::status::{Diagnostics, Repair};

impl Report {
    /// Adds the diagnostics of the endpoints that belong to this cluster.
    pub(super) fn add_diagnostics(&mut self, diagnostics: impl Iterator<Item = Diagnostics>) {
        let mut plaintext = Plaintext::default();
        let mut short_histories = BTreeSet::new();
        let mut low_space_histories = BTreeSet::new();
        let mut single_copies = BTreeSet::new();
        let mut waiting_leases = BTreeSet::new();
        // Several endpoints may lead to one node.
        let mut repairs_by_node = BTreeMap::new();
        let mut backups = Vec::new();

        for (endpoint, mut diagnostics) in self.endpoints.iter().zip(diagnostics) {
            if endpoint.removed || endpoint.cluster_id != self.cluster_id {
                continue;
            }

            for node in &mut self.nodes {
                node.controller |= diagnostics.controllers.contains(&node.name);
                node.dial_error =
                    diagnostics.dial_errors.remove(&node.name).or(node.dial_error.take());
                if endpoint.node.as_ref() == Some(&node.name) {
                    plaintext.add(&node.name, &diagnostics);
                    repairs_by_node.insert(node.name.clone(), diagnostics.repairs.clone());
                    if !diagnostics.waiting_for_space.is_empty() {
                        self.waiting_for_space.insert(node.name.clone());
                    }
                    node.release = diagnostics.release.take();
                    node.configured_zone = diagnostics.zone.take();
                    node.peers = std::mem::take(&mut diagnostics.peers);
                    node.etcd_ports = std::mem::take(&mut diagnostics.etcd_ports);
                    node.expiring_certificates.clone_from(&diagnostics.expiring_certificates);
                }
            }

            for group in &mut self.groups {
                let seen = diagnostics.recent_elections.get(&group.gid).copied().unwrap_or(0);
                group.recent_elections = group.recent_elections.max(seen);
            }

            self.hashed_etcd_stores.append(&mut diagnostics.hashed_etcd_stores);
            self.foreign_nodes.append(&mut diagnostics.foreign_nodes);
            for (name, usage) in diagnostics.quotas {
                // A node whose replica lags must not hide a warning.
                if self.quotas.get(&name).is_none_or(|known| known.used_bytes < usage.used_bytes) {
                    self.quotas.insert(name, usage);
                }
            }
            short_histories.append(&mut diagnostics.short_histories);
            low_space_histories.append(&mut diagnostics.low_space_histories);
            single_copies.append(&mut diagnostics.single_copies);
            waiting_leases.append(&mut diagnostics.waiting_leases);
            backups.extend(diagnostics.backups);
        }

        self.snapshot_warnings = single_copies.into_iter().map(single_copy_warning).collect();
        self.lease_warnings = waiting_leases.iter().map(|lease| lease_warning(lease)).collect();
        for (node, repairs) in &repairs_by_node {
            self.repair_warnings.extend(repairs.iter().map(|repair| repair_warning(node, repair)));
        }
        self.backups = Backups::of(backups);
        self.auth_warnings.extend(plaintext.warning());
        self.history_warnings =
            short_histories.iter().map(|name| short_history_warning(name)).collect();
        self.history_warnings.extend(low_space_histories.iter().map(|name| {
            format!(
                "the history of the collection {name:?} is trimmed early because a disk or a map \
                 is low on space, so slow watches fail; delete data, add disk space, or raise \
                 storage.map_size"
            )
        }));
    }
}

fn short_history_warning(name: &str) -> String {
    format!(
        "the collection {name:?} keeps less than ten minutes of history, so slow watches fail; \
         raise its limit with `rdbctl collections set NAME --max-bytes SIZE`, and its quota if it \
         has one"
    )
}

fn single_copy_warning(gid: u32) -> String {
    format!(
        "group {gid} has one replica and no current snapshot, so only a backup can repair it; \
         its node takes a snapshot once its disk has the space"
    )
}

fn lease_warning(lease: &str) -> String {
    format!(
        "the lease {lease:?} has waited for disk space to expire; if it stays, free disk space, or \
         delete its rows with `rdbctl del --prefix`"
    )
}

fn repair_warning(node: &str, repair: &Repair) -> String {
    let Repair { part, cause, finished, .. } = repair;
    let verb = if *finished { "has repaired" } else { "is repairing" };
    format!(
        "{node} {verb} damage to {part} ({cause}); check its disk and its memory, because it stops \
         at the third damage within 24 hours"
    )
}
