//! Lets the nodes that share a destination see each other's retention and encryption.
//!
//! Each node keeps a file `.policy-NODE` in its cluster's folder. Only the destination can show who
//! shares it, because equal paths may be different disks. It also speaks for nodes that are down.

use std::collections::{BTreeMap, BTreeSet};

use api::ClusterId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::destination::{join_key, read_small, step};
use crate::store::put;
use crate::{Destination, Error, ErrorKind, Recipient, Retention};

const FILE_PREFIX: &str = ".policy-";

/// The settings of one node that affect the backups of all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// `None` if the node deletes nothing.
    retention: Option<Retention>,
    /// The SHA-256 of each recipient. The keys themselves would let a reader forge backups.
    recipients: BTreeSet<String>,
}

/// The policies of all nodes that use one destination.
#[derive(Debug)]
pub struct Policies {
    node: String,
    own: Policy,
    /// By node. A policy is `None` if its file cannot be read.
    stored: BTreeMap<String, Option<Policy>>,
}

impl Policy {
    /// Describes a node's settings.
    pub fn new(retention: Option<Retention>, recipients: &[Recipient]) -> Self {
        let hashes = recipients.iter().map(|key| hex::encode(Sha256::digest(key.to_string())));
        Self { retention, recipients: hashes.collect() }
    }

    /// Stores this as the policy of `node`, and returns those of the cluster's `members`. The files
    /// of removed nodes do not count.
    pub async fn exchange(
        self,
        to: &dyn Destination,
        cluster: ClusterId,
        node: &str,
        members: &BTreeSet<String>,
    ) -> Result<Policies, Error> {
        let folder = cluster.to_string();
        let files = step("list", to, &folder, to.list(&folder)).await?.files;
        let key = |node: &str| join_key(&folder, &file_name(node));

        let mut stored = BTreeMap::new();
        for member in members {
            let name = file_name(member);
            if files.iter().any(|file| file.name == name) {
                let policy = match read(to, &key(member)).await {
                    Err(error)
                        if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Damaged) =>
                    {
                        None
                    }
                    result => Some(result?),
                };
                stored.insert(member.clone(), policy);
            }
        }

        let old = stored.get(node).cloned().flatten();
        if old.as_ref() != Some(&self) {
            let json = serde_json::to_string_pretty(&self).expect("a policy is valid JSON") + "\n";
            match put(to, &key(node), json.into()).await {
                // A store that forbids overwriting must still get backups. The old file disagrees.
                Err(_) if old.is_some() => {}
                result => result?,
            }
            // This also fails before a whole backup is sent to a store that denies reads.
            stored.insert(node.to_owned(), Some(read(to, &key(node)).await?));
        }
        Ok(Policies { node: node.to_owned(), own: self, stored })
    }
}

impl Policies {
    /// Returns the retention that deletes only what every node would delete (Y6), or `None` if one
    /// of them may want to keep everything.
    pub fn retention(&self) -> Option<Retention> {
        // On a full disk, this node's file may still have the retention that filled it.
        let mut others = self.stored.iter().filter(|(node, _)| **node != self.node);
        others.try_fold(self.own.retention?, |joint, (_, policy)| {
            let other = policy.as_ref()?.retention?;
            Some(Retention {
                keep_last: joint.keep_last.max(other.keep_last),
                keep_daily: joint.keep_daily.max(other.keep_daily),
            })
        })
    }

    /// Returns a node that encrypts its backups, if this one does not.
    pub fn missing_encryption(&self) -> Option<&str> {
        let mut encrypting = self.stored.iter().filter(|(_, policy)| {
            policy.as_ref().is_some_and(|policy| !policy.recipients.is_empty())
        });
        encrypting.next().filter(|_| self.own.recipients.is_empty()).map(|(node, _)| node.as_str())
    }

    /// Describes how each other policy differs from this node's.
    pub fn conflicts(&self) -> Vec<String> {
        let mut conflicts = Vec::new();
        for (node, policy) in &self.stored {
            let Some(policy) = policy else {
                conflicts.push(format!("{node} has an unreadable {}", file_name(node)));
                continue;
            };

            if policy.retention != self.own.retention {
                conflicts.push(match policy.retention {
                    None => format!("{node} has backup.prune = false"),
                    Some(Retention { keep_last, keep_daily }) => format!(
                        "{node} prunes to backup.keep_last = {keep_last} and keep_daily = \
                         {keep_daily}"
                    ),
                });
            }

            if policy.recipients != self.own.recipients {
                let which = if policy.recipients.is_empty() { "no" } else { "other" };
                conflicts.push(format!("{node} has {which} backup.recipients"));
            }
        }
        conflicts
    }
}

fn file_name(node: &str) -> String {
    format!("{FILE_PREFIX}{}", node.replace('/', "_"))
}

async fn read(from: &dyn Destination, key: &str) -> Result<Policy, Error> {
    serde_json::from_slice(&read_small(from, key).await?).map_err(|_| {
        let error = Error::new(ErrorKind::Damaged, "the file differs from what was written");
        error.during("read", from.location().join(key))
    })
}
