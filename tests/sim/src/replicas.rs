//! Verifies the state of every replica, and records digests for comparison.

use std::fmt::Debug;

use disk::Fault;
use oracle::{Digest, Line};
use raft::group::Group;
use xxhash_rust::xxh3::xxh3_64;

use crate::testbed::Testbed;

/// Scrubs every replica and records its digest. All writes must have stopped.
pub fn compare(testbed: &mut Testbed<'_>) {
    let mut violations = Vec::new();
    for node in &testbed.nodes {
        let Some(cluster) = node.running().and_then(|node| node.cluster().ok()) else { continue };
        for group in cluster.view().groups.values() {
            match scrub(group) {
                Ok(scrubbed) => {
                    let described = scrubbed.problems.into_iter();
                    let name = &node.name;
                    violations.extend(
                        described.map(|what| format!("group {} on {name}: {what}", group.gid)),
                    );
                    testbed.stage.record(Line::Digest(Digest {
                        node: name.clone(),
                        group: u64::from(group.gid.0),
                        applied: scrubbed.applied,
                        digest: scrubbed.digest,
                    }));
                }
                Err(fault) => violations.push(format!("{}: {fault}", node.name)),
            }
        }
    }
    testbed.violations.append(&mut violations);
}

struct Scrubbed {
    applied: u64,
    digest: String,
    problems: Vec<String>,
}

fn scrub(group: &Group) -> Result<Scrubbed, Fault> {
    let view = group.store.view()?;
    let report = view.verify()?;
    let meta = group.store.meta().map(|meta| meta.borrow().clone());
    let rows = (report.total, report.dedup_items, view.fences()?, view.owned_shards()?);
    let digest = digest(&(rows, view.group_time_ms()?, meta));
    Ok(Scrubbed { applied: view.applied_index()?, digest, problems: report.described })
}

fn digest(of: &impl Debug) -> String {
    format!("{:016x}", xxh3_64(format!("{of:?}").as_bytes()))
}
