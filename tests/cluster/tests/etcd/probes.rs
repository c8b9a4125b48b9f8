//! Tests the version, checks and metrics that programs for etcd 3.6 read.

use serde_json::json;
use tests::{Client, Cluster, Node, Options};

use super::link::{Link, Protocol};
use super::{b64, number, one_node};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_etcd_3_6_and_counts_its_operations() {
    let (cluster, url) = one_node().await;
    let client = Client::plain(&url, tests::Protocol::Http1);
    let status = client.request("POST", "/v3/maintenance/status", "{}").await.unwrap().json();
    assert_eq!([&status["version"], &status["storageVersion"]], ["3.6.0"; 2]);
    assert_eq!(status["downgradeInfo"], json!({}));
    assert!(number(&status["dbSizeQuota"]) > 0);

    let link = Link::connect(Protocol::Grpc, &url, &cluster.ca).await;
    let key = json!({"key": b64("a")});
    let mut watch = link.open("Watch", &json!({"create_request": key}), &[]).await;
    watch.next().await;
    for method in ["Put", "Range", "RangeStream", "DeleteRange"] {
        link.call(method, &key).await;
    }
    link.call("Txn", &json!({"success": [{"request_put": key}, {"request_range": key}]})).await;

    let page = client.page("/metrics").await.unwrap().text();
    for sample in [
        r#"etcd_server_version{server_version="3.6.0"} 1"#,
        r#"etcd_cluster_version{cluster_version="3.6"} 1"#,
        "etcd_mvcc_put_total 2",
        "etcd_mvcc_range_total 3",
        "etcd_mvcc_delete_total 1",
        "etcd_mvcc_txn_total 1",
        "etcd_debugging_mvcc_watcher_total 1",
    ] {
        assert!(page.lines().any(|line| line == sample), "{sample}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_overrides_the_version_and_only_one_check_needs_a_majority() {
    let options = Options::default().nodes(3).groups(1).set("etcd.version", "3.7.1");
    let cluster = Cluster::start_with(options).await;
    let page = async |path: &str| cluster.node(0).client.page(path).await.unwrap();
    let version = json!({"etcdserver": "3.7.1", "etcdcluster": "3.7.0", "storage": "3.7.0"});
    assert_eq!(page("/version").await.json(), version);
    let verbose = page("/readyz/linearizable_read?verbose").await;
    assert_eq!(verbose.text(), "[+]linearizable_read ok\nok\n");

    cluster.nodes[1..].iter().for_each(Node::kill);

    assert_eq!(page("/readyz/linearizable_read").await.status, 503);
    assert_eq!(page("/readyz").await.status, 200);
    for path in [
        "/readyz/linearizable_read?exclude=linearizable_read",
        "/readyz/serializable_read",
        "/readyz/non_learner",
        "/readyz/data_corruption",
        "/livez/serializable_read",
    ] {
        assert_eq!(page(path).await.text(), "ok\n", "{path}");
    }
}
