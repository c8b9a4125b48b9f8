//! Checks the metrics, alerts and dashboard against a real cluster and the documentation.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tests::deadline::until;
use tests::prometheus::{Prometheus, deployed, promtool};
use tests::scrape::{Page, scrape};
use tests::{Cluster, Command, NODES, readme};

const SETTLE_MAX: Duration = Duration::from_secs(60);
const SCRAPED_MAX: Duration = Duration::from_secs(30);
const PUTS: usize = 20;
const DAY: f64 = 86_400.0;

/// Returns the client port's metric names in docs/reference/metrics.md, in order.
fn documented() -> Vec<String> {
    let text = readme::page("docs/reference/metrics.md");
    let (text, _) = text.split_once("## Metrics of an etcd port").unwrap();
    let cells = text.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    cells.map(|(name, _)| name.to_owned()).collect()
}

/// Returns the error codes in docs/reference/errors.md that are not the client's fault.
fn server_errors() -> BTreeSet<String> {
    let text = readme::page("docs/reference/errors.md");
    let rows = text.lines().filter_map(|line| {
        let mut cells = line.strip_prefix("| ")?.split(" | ");
        let status: u16 = cells.next()?.parse().ok()?;
        let codes = cells.next()?;
        // The other codes with status 429 mean that the client exceeded its own limits.
        let is_ours = codes == "`busy`" || status >= 500;
        // Only the proxy and the gateway send `no_node`, so no node counts it.
        (is_ours && codes != "`no_node`").then_some(codes)
    });
    rows.flat_map(|codes| codes.split(", ")).map(|code| code.replace('`', "")).collect()
}

#[test]
fn alerts_and_dashboard_count_every_server_error() {
    let expected = server_errors();
    assert!(expected.contains("map_full"), "{expected:?}");
    for path in ["prometheus/alerts.yml", "grafana/rdb.json"] {
        let text = fs::read_to_string(deployed(path)).unwrap();
        assert!(text.contains("code=~"), "{path}");
        for rest in text.split("code=~").skip(1) {
            let codes = rest.trim_start_matches(['\\', '"']).split(['\\', '"']).next().unwrap();
            let codes: BTreeSet<String> = codes.split('|').map(str::to_owned).collect();
            assert_eq!(codes, expected, "{path}");
        }
    }
}

async fn pages(cluster: &Cluster) -> Vec<Page> {
    futures::future::join_all(cluster.nodes.iter().map(scrape)).await
}

fn sum(pages: &[Page], series: &str) -> f64 {
    pages.iter().map(|page| page.value(series)).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_of_five_nodes_add_up_to_the_requests_sent() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes {
        for number in 0..PUTS {
            let key = format!("{}-{number}", node.name);
            node.client.ok(&Command::put_key("confidential", &key, "classified")).await;
        }
        node.client.ok(&Command::get_key("confidential", "absent")).await;
        assert_eq!(node.client.response_to(&Command::new("fly", &Value::Null)).await.status, 400);
    }
    let pages = pages(&cluster).await;
    let count = |op: &str, code: &str| {
        let labels = format!("{{api=\"command\",op=\"{op}\",code=\"{code}\"}}");
        sum(&pages, &format!("rdb_requests_total{labels}"))
    };
    assert_eq!(count("put", "ok"), (NODES * PUTS) as f64);
    assert_eq!(count("get", "ok"), NODES as f64);
    assert_eq!(count("none", "unknown_action"), NODES as f64);
    let took = r#"rdb_request_duration_seconds_count{api="command",op="put"}"#;
    assert_eq!(sum(&pages, took), (NODES * PUTS) as f64);
    let forwarded: f64 =
        pages.iter().flat_map(|page| page.all("rdb_requests_forwarded_total")).sum();
    assert!(forwarded > 0.0, "no request was forwarded to a leader");

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    for (node, page) in cluster.nodes.iter().zip(&pages) {
        assert_eq!(page.names, documented(), "{}", node.name);
        assert!(page.value("rdb_wal_fsync_duration_seconds_count") > 0.0);
        assert_eq!(page.all("rdb_cluster_nodes").sum::<f64>(), NODES as f64);
        // A node may apply an entry before its own log has synced it.
        let applied: f64 = page.all("rdb_raft_applied_index").sum();
        until(&format!("{applied} durable entries on {}", node.name), SETTLE_MAX, async || {
            let entries = scrape(node).await.value("rdb_wal_batch_entries_sum");
            if entries >= applied { Ok(()) } else { Err(format!("{entries} are durable")) }
        })
        .await;
        assert_eq!(page.all("rdb_healthcheck").product::<f64>(), 1.0, "{:?}", page.samples);
        for role in ["https", "peer"] {
            let expiry =
                page.value(&format!("rdb_tls_cert_expiry_timestamp_seconds{{role=\"{role}\"}}"));
            assert!(expiry > now + DAY, "{role}: {expiry}");
        }
        for part in ["log", "state"] {
            let used = page.value(&format!("rdb_storage_used_bytes{{part=\"{part}\"}}"));
            assert!(used > 0.0, "{part}: {used}");
        }
        let resident = page.value("process_resident_memory_bytes");
        assert!((1e6..1e9).contains(&resident), "{resident}");
        let shown = page.samples.keys().find(|series| {
            ["confidential", "classified", "absent"].iter().any(|word| series.contains(word))
        });
        assert_eq!(shown, None, "a client's data is a label");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_group_has_one_leader_and_a_new_one_after_its_death() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader(1).await;
    leader.kill();
    let others: Vec<_> = cluster.running().collect();
    until("one leader of each group, seen by all", SETTLE_MAX, async || {
        let pages = futures::future::join_all(others.iter().map(|node| scrape(node))).await;
        // One value for each node that holds the group.
        let of = |name: &str, gid: u32| -> Vec<f64> {
            let series = format!("{name}{{group=\"{gid}\"}}");
            pages.iter().filter_map(|page| page.samples.get(&series).copied()).collect()
        };
        let one = cluster.groups().into_iter().all(|gid| {
            of("rdb_raft_is_leader", gid).iter().sum::<f64>() == 1.0
                && !of("rdb_raft_has_leader", gid).contains(&0.0)
        });
        let changed = of("rdb_raft_leader_changes_total", 1).iter().all(|seen| *seen >= 2.0);
        let gone = format!("rdb_peer_reachable{{peer=\"{}\"}}", leader.name);
        let noticed = sum(&pages, &gone) == 0.0;
        if one && changed && noticed { Ok(()) } else { Err(format!("{pages:#?}")) }
    })
    .await;
}

/// Runs the shipped scrape configuration, rules and dashboard queries in a real Prometheus that
/// monitors a real cluster.
#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_five_nodes_and_understands_every_query() {
    let cluster = Cluster::start().await;
    let prometheus = Prometheus::start(&cluster);
    until("five scraped nodes", SCRAPED_MAX, async || {
        let up = prometheus.query("up{job=\"rdb\"} == 1").await?;
        if up.len() == NODES { Ok(()) } else { Err(format!("{up:?}")) }
    })
    .await;
    until("a rate of writes", SCRAPED_MAX, async || {
        cluster.node(0).client.ok(&Command::put("rows", "value")).await;
        let writes = "sum(rate(rdb_requests_total{op=\"put\",code=\"ok\"}[10s])) > 0";
        let rate = prometheus.query(writes).await?;
        let syncs = "sum(rate(rdb_wal_fsync_duration_seconds_count[10s])) > 0";
        let synced = prometheus.query(syncs).await?;
        if rate.len() == 1 && synced.len() == 1 { Ok(()) } else { Err(format!("{rate:?}")) }
    })
    .await;
    for (panel, expression) in dashboard_queries() {
        let mut concrete = expression.replace("$__rate_interval", "10s").replace("$instance", ".+");
        // Grafana leaves a variable empty if no series has its label.
        for variable in ["$cluster", "$namespace", "$service"] {
            concrete = concrete.replace(variable, "");
        }
        // A new cluster has taken no snapshots or backups, and rejected no requests.
        let may_be_empty =
            ["snapshot", "backup_last", "code!="].iter().any(|word| concrete.contains(word));
        until(&format!("something to see in {panel}: {concrete}"), SCRAPED_MAX, async || {
            let shown = prometheus.query(&concrete).await?;
            if may_be_empty || !shown.is_empty() { Ok(()) } else { Err("nothing".to_owned()) }
        })
        .await;
    }
    let page = cluster.node(0).client.page("/metrics").await.unwrap();
    promtool(&["check", "metrics"], &page.text());
    until("evaluated rules", SCRAPED_MAX, async || {
        let rules = prometheus.rules().await?;
        let well = rules.iter().all(|rule| rule["health"] == "ok");
        if !rules.is_empty() && well { Ok(()) } else { Err(format!("{rules:#?}")) }
    })
    .await;
    let firing: Vec<_> = prometheus
        .rules()
        .await
        .unwrap()
        .into_iter()
        .filter(|rule| rule["state"] == "firing")
        // This alert depends on the free space of the test machine.
        .filter(|rule| rule["name"] != "RdbDiskNearlyFull")
        .collect();
    assert_eq!(firing, [Value::Null; 0], "a new cluster raises alerts");
}

#[test]
fn promtool_accepts_the_rules_and_their_tests_pass() {
    promtool(&["check", "config", "prometheus.yml"], "");
    promtool(&["check", "rules", "alerts.yml"], "");
    promtool(&["test", "rules", "alerts_test.yml"], "");
}

/// A link would break every copy of the chart's folder.
#[test]
fn the_chart_has_a_current_copy_of_the_rules() {
    let [rules, copy] = ["prometheus/alerts.yml", "helm/rdb/files/alerts.yml"]
        .map(|path| fs::read_to_string(deployed(path)).unwrap());
    assert!(rules == copy, "run `cp deploy/prometheus/alerts.yml deploy/helm/rdb/files`");
}

#[test]
fn every_rule_has_a_test_and_a_section_to_follow() {
    let rules = fs::read_to_string(deployed("prometheus/alerts.yml")).unwrap();
    let tests = fs::read_to_string(deployed("prometheus/alerts_test.yml")).unwrap();
    let after = |line: &str, label: &str| line.trim().strip_prefix(label).map(str::to_owned);
    let names: Vec<_> = rules.lines().filter_map(|line| after(line, "- alert: ")).collect();
    assert!(names.len() > 10, "{names:?}");
    for name in names {
        let fires = format!("alertname: {name}\n        exp_alerts:");
        assert!(tests.contains(&fires), "no test sees {name} fire");
    }
    for link in rules.lines().filter_map(|line| after(line, "runbook: ")) {
        let (path, anchor) = link.split_once('#').unwrap();
        let sections: BTreeSet<String> = readme::page(path)
            .lines()
            .filter_map(|line| line.strip_prefix("##")?.trim_start_matches('#').strip_prefix(' '))
            .map(|title| title.to_lowercase().replace(' ', "-").replace(['?', '`', ','], ""))
            .collect();
        assert!(sections.contains(anchor), "{link}: {sections:?}");
    }
}

#[test]
fn dashboard_and_rules_name_existing_metrics_only() {
    let known = documented();
    let is_known = |name: &str| {
        let series = ["", "_bucket", "_sum", "_count"].iter();
        let mut families = series.filter_map(|suffix| name.strip_suffix(suffix));
        families.any(|family| known.iter().any(|it| it == family))
    };
    let rules = fs::read_to_string(deployed("prometheus/alerts.yml")).unwrap();
    let tests = fs::read_to_string(deployed("prometheus/alerts_test.yml")).unwrap();
    let queries = dashboard_queries().into_iter().map(|(_, query)| query);
    let mut seen = BTreeSet::new();
    for text in queries.chain([rules, tests]) {
        for word in text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
            if !word.starts_with("rdb_") && !word.starts_with("process_") {
                continue;
            }
            assert!(is_known(word), "no metric {word}");
            seen.insert(word.to_owned());
        }
    }
    assert!(seen.len() > 30, "{seen:?}");
}

/// Returns every query in the dashboard, with the title of its panel.
fn dashboard_queries() -> Vec<(String, String)> {
    let text = fs::read_to_string(deployed("grafana/rdb.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        let title = panel["title"].as_str().unwrap().to_owned();
        for target in panel["targets"].as_array().into_iter().flatten() {
            queries.push((title.clone(), target["expr"].as_str().unwrap().to_owned()));
        }
    }
    assert!(queries.len() > 20, "{queries:?}");
    queries
}
