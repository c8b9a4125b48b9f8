//! Reads the manual's table of situations, and compares a node's health signals with one row.

use std::collections::BTreeSet;
use std::fmt::Debug;

use tests::prometheus::Prometheus;
use tests::scrape::scrape;
use tests::{Client, Cluster, Node};

const MANUAL: &str = include_str!("../../../../docs/operations/monitoring.md");

/// The alerts that the table covers. The others depend on rates, or on the test machine.
const ALERTS: &str = r#"ALERTS{alertname=~"Rdb(No(Leader|de.*)|Unavailable|SecondCluster)"}"#;

/// One row of the table.
pub(super) struct Situation {
    pub(super) name: &'static str,
    is_ready: bool,
    is_healthy: bool,
    is_healthy_locally: bool,
    summary: &'static str,
    alerts: BTreeSet<&'static str>,
}

pub(super) fn situations() -> impl Iterator<Item = Situation> {
    let rows = MANUAL.lines().skip_while(|line| !line.starts_with("| Situation |")).skip(2);
    rows.take_while(|line| line.starts_with('|')).map(|row| {
        let cells = Vec::from_iter(row.split('|').skip(1).map(str::trim));
        Situation {
            name: cells[0],
            is_ready: cells[1] == "200",
            is_healthy: cells[2] == "200",
            is_healthy_locally: cells[3] == "200",
            summary: cells[4].trim_matches('`'),
            alerts: cells[5].split('`').skip(1).step_by(2).collect(),
        }
    })
}

impl Situation {
    /// Checks the probes on one of a node's ports.
    pub(super) async fn check_probes(&self, port: &Client) -> Result<(), String> {
        for (path, passes) in [
            ("/livez", true),
            ("/readyz", self.is_ready),
            ("/health?serializable=true", self.is_healthy_locally),
            ("/health", self.is_healthy),
        ] {
            let response = port.request("GET", path, "").await.map_err(|none| none.why)?;
            let signal = format!("{path} ({})", response.text());
            same(&signal, &response.status, &if passes { 200 } else { 503 })?;
            if path.starts_with("/health") {
                same(&signal, &response.json()["health"], &passes.to_string().into())?;
            }
        }
        let response = port.call("grpc.health.v1.Health/Check", &[]).await;
        let message = response.map_err(|none| none.why)?.body;
        let serving_status = if self.is_ready { 1 } else { 2 };
        same("gRPC health", &message.to_vec(), &vec![0, 0, 0, 0, 2, 8, serving_status])
    }

    /// Checks the status, the metrics, the route behind the console, and `rdbctl`.
    pub(super) async fn check_reports(&self, cluster: &Cluster, node: &Node) -> Result<(), String> {
        let status = node.status().await?;
        same(&format!("ready ({:?})", status.reason), &status.ready, &self.is_ready)?;
        let metrics = scrape(node).await;
        let all_pass = metrics.all("rdb_healthcheck").all(|value| value > 0.0);
        same("rdb_healthcheck", &all_pass, &self.is_ready)?;
        if self.summary.starts_with("unavailable") {
            let has_leader = metrics.all("rdb_raft_has_leader").any(|value| value > 0.0);
            same("rdb_raft_has_leader", &has_leader, &false)?;
            same("the leader in the status", &status.leader(0), &None)?;
        }

        let health = node.client.page("/v1/health").await.map_err(|none| none.why)?.json();
        self.check_summary(health["summary"].as_str(), &health["problems"].to_string())?;
        let is_fine = self.summary.starts_with("healthy");
        same("the absence of problems", &health["problems"][0].is_null(), &is_fine)?;

        let rdbctl = format!("rdbctl -e {} -o table", node.client.base());
        let exit_code = |passes| Some(if passes { 0 } else { 10 });
        let shown = cluster.shell_beside(&format!("{rdbctl} status --check")).await;
        self.check_summary(shown.out.lines().nth(1), &shown.out)?;
        same("rdbctl status --check", &shown.code, &exit_code(is_fine))?;
        let probed = cluster.shell_beside(&format!("{rdbctl} health")).await;
        same("rdbctl health", &probed.code, &exit_code(self.is_ready))
    }

    /// Checks which alerts are pending or firing.
    pub(super) async fn check_alerts(&self, prometheus: &Prometheus) -> Result<(), String> {
        same("the number of scraped nodes", &prometheus.query("up").await?.len(), &3)?;
        let active = prometheus.query(ALERTS).await?;
        let names = active.iter().filter_map(|alert| alert["metric"]["alertname"].as_str());
        same("the set of alerts", &names.collect(), &self.alerts)
    }

    /// The table omits the number of problems at the start, and the names at the end.
    fn check_summary(&self, summary: Option<&str>, details: &str) -> Result<(), String> {
        let summary = summary.unwrap_or_default();
        if summary.starts_with(self.summary) || summary.ends_with(&format!("; {}", self.summary)) {
            return Ok(());
        }
        Err(format!("the summary is {summary:?}, not {:?}: {details}", self.summary))
    }
}

fn same<T: PartialEq + Debug>(signal: &str, found: &T, expected: &T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{signal} is {found:?}, not {expected:?}")) }
}
