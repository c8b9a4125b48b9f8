//! Tests the container deployment end to end, including the proxy and the start scripts.
//!
//! Most checks share one cluster, because starting one takes longer than they do. Those of backups
//! and upgrades have their own. Tests whose names begin with `soak_` run in `cargo xtask soak`
//! instead of CI.

#![allow(
    clippy::indexing_slicing,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "a test that panics has failed, which is what it is for"
)]
#![allow(unreachable_pub, reason = "pub reads as 'for the test' here")]

#[cfg(test)]
mod backups;
#[cfg(test)]
mod containers;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod proxy;
#[cfg(test)]
mod renewal;
#[cfg(test)]
mod resizing;
#[cfg(test)]
mod single_etcd;
#[cfg(test)]
mod upgrades;

/// How many cases a check covers.
#[cfg(test)]
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    /// The main cases, for CI.
    Short,
    /// All cases.
    Full,
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::os::unix::fs::MetadataExt;
    use std::time::Instant;

    use tests::compose::{Compose, has_engine};

    use crate::{Coverage, containers, faults, proxy, renewal, resizing};

    /// The environment variable that sets how often the most timing-dependent check is repeated.
    const ROUNDS: &str = "RDB_TEST_ROUNDS";

    fn rounds() -> u32 {
        env::var(ROUNDS).map_or(1, |rounds| rounds.parse().unwrap())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_deployment_keeps_its_promises() {
        check_deployment(Coverage::Short).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn soak_the_deployment_survives_all_faults() {
        check_deployment(Coverage::Full).await;
    }

    async fn check_deployment(coverage: Coverage) {
        assert!(has_engine(), "`docker version` fails: this test needs a container engine");
        let start = Instant::now();
        let progress = |what: &str| eprintln!("{:6.1?} {what}", start.elapsed());
        let (compose, printed) = Compose::start();
        progress("serves");
        proxy::the_printed_line_works(&printed);
        proxy::the_manual_is_true(&compose).await;
        containers::lmdb_tools_show_the_newest_row(&compose).await;
        progress("manual");
        proxy::the_printed_etcdctl_line_works(&printed);
        proxy::each_etcd_port_has_its_store(&compose).await;
        proxy::the_page_is_true(&compose);
        progress("readme");
        proxy::the_dialect_is_the_nodes(&compose).await;
        proxy::wrong_trust_is_rejected_with_a_reason(&compose);
        progress("proxy");
        containers::nothing_is_exposed(&compose);
        containers::running_files_can_be_inspected(&compose);
        containers::another_home_replaces_nothing(&compose);
        progress("containers");
        let base = format!("https://localhost:{}", compose.port());
        let ca = compose.certificate("ca.crt");
        let idle = tokio::spawn(proxy::idle_connections_still_serve(base, ca));
        resizing::five_become_seven_and_five(&compose, coverage).await;
        progress("resizing");
        for round in 0..rounds() {
            faults::stops_and_kills_fail_no_request(&compose, coverage, round).await;
            progress("stops and kills");
        }
        if std::fs::metadata("/proc/self").unwrap().uid() == 0 {
            faults::a_leader_without_peers_is_left_behind(&compose).await;
            progress("leader without peers");
        } else {
            progress("NOT TESTED: a leader without peers, because changing its routes needs root");
        }
        idle.await.unwrap();
        progress("idle");
        if coverage == Coverage::Full {
            faults::frozen_and_cut_off_nodes_are_left_behind(&compose).await;
            progress("freezes and cuts");
            renewal::certificates_change_under_load(&compose).await;
            progress("renewal");
        }
        faults::all_die_and_come_back(&compose).await;
        progress("all killed");
        if coverage == Coverage::Full {
            faults::nodes_change_one_by_one_beside_one_that_stays_down(&compose).await;
            progress("changes");
            faults::full_disks_leave_reads_and_deletes(&compose).await;
            progress("full disks");
        }
        containers::the_proxy_stops_for_requests_only(&compose).await;
        proxy::auth_can_be_enabled(&compose).await;
        progress("auth");
        containers::stopped_files_can_be_inspected(compose);
        progress("stopped");
    }
}
