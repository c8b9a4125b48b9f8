//! Tracks the highest memory and disk use of any node during a phase.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use tests::process;
use tokio::time::sleep;

use crate::cgroup::Cgroup;
use crate::etcd_api::member::Member;
use crate::table::{NO_VALUE, mib};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The highest samples, in MiB. A phase in which no node runs has none.
pub(super) struct Peaks {
    pub(super) anonymous: f64,
    pub(super) with_page_cache: f64,
    pub(super) disk: f64,
}

impl Default for Peaks {
    fn default() -> Self {
        Self { anonymous: NO_VALUE, with_page_cache: NO_VALUE, disk: NO_VALUE }
    }
}

impl Peaks {
    /// Samples the nodes and prints progress, until the future is dropped.
    pub(super) async fn follow(&mut self, members: &[Member], cgroups: &[Cgroup]) -> Infallible {
        let start = Instant::now();
        let mut progress_at = PROGRESS_INTERVAL;
        loop {
            for (member, cgroup) in members.iter().zip(cgroups) {
                let used_bytes = cgroup.used_bytes().unwrap_or(0);
                self.anonymous = self.anonymous.max(anonymous_mib(member));
                self.with_page_cache = self.with_page_cache.max(mib(used_bytes));
                self.disk = self.disk.max(mib(member.disk_usage().total));
            }
            if start.elapsed() >= progress_at {
                print_usage(&format!("after {progress_at:?}"), members);
                progress_at += PROGRESS_INTERVAL;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Prints what each node uses now.
pub(super) fn print_usage(when: &str, members: &[Member]) {
    for (index, member) in members.iter().enumerate() {
        let disk = member.disk_usage();
        eprintln!(
            "bench: MiB of node {index} {when}: memory {:.0}, log {:.0}, state {:.0}, \
             snapshots {:.0}",
            anonymous_mib(member),
            mib(disk.log),
            mib(disk.state),
            mib(disk.snapshots),
        );
    }
}

fn anonymous_mib(member: &Member) -> f64 {
    member.pid().and_then(process::anonymous_bytes).map_or(0.0, mib)
}
