//! Tests whom a cluster serves while auth is disabled, and that no copy of its rows is more open.

use std::fs;
use std::time::Duration;

use tests::ca::{Leaf, TestCa};
use tests::proxy::Proxy;
use tests::{Cluster, Options};

use crate::auth::grant;

const WAIT_MAX: Duration = Duration::from_secs(90);
const REMOTE: &str = "-H 'X-Forwarded-For: 192.0.2.1'";
const OPERATOR: &str = "--cert cluster/certs/admin.crt --key cluster/certs/admin.key";

/// Returns the HTTP status of a request, such as `GET /readyz`, with more arguments for curl.
fn status(cluster: &Cluster, base: &str, request: &str, arguments: &str) -> String {
    let (method, path) = request.split_once(' ').unwrap();
    let curl = format!("curl -s -o /dev/null -w %{{http_code}} --cacert {}", cluster.ca.display());
    cluster.shell(&format!("{curl} -X {method} {arguments} {base}{path}")).ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_machines_need_a_certificate_and_only_the_operator_administers() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let app = Leaf { role: Some("client"), ..Leaf::node("app") };
    let app = TestCa::of(&cluster).issue("app", &app);
    let client = format!("{REMOTE} --cert {} --key {}", app.cert.display(), app.key.display());
    let operator = format!("{REMOTE} {OPERATOR}");
    let ordered = r#"-d '{"layout":"ordered"}'"#;

    for base in [cluster.node(0).client.base(), &proxy.base] {
        for (request, arguments, expected) in [
            ("PUT /v1/collections/c", &*format!("{client} {ordered}"), "201"),
            ("PUT /v1/kv/c/k", &format!("{client} -d 1"), "204"),
            ("GET /v1/kv/c/k", "", "200"),
            ("GET /v1/kv/c/k", REMOTE, "503"),
            ("GET /v1/kv/c/k", "-H 'Forwarded: for=192.0.2.1'", "503"),
            ("GET /v1/kv/c/k", "-H 'X-Forwarded-For: 127.0.0.1'", "503"),
            ("GET /v1/status", REMOTE, "200"),
            ("POST /v1/collections/c/compact", &format!("{client} -d '{{\"revision\":1}}'"), "204"),
            ("POST /v1/backups?format=2", &client, "503"),
            ("DELETE /v1/collections/c", &client, "503"),
            ("DELETE /v1/collections/c", &operator, "204"),
        ] {
            let found = status(&cluster, base, request, arguments);
            assert_eq!(found, expected, "{request} {arguments} at {base}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_never_served_as_anonymous() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let base = cluster.node(0).client.base();
    let put = |token| status(&cluster, base, "PUT /v1/kv/c/k", &format!("--oauth2-bearer {token}"));
    assert_eq!(put("of-an-intermediary"), "204");
    assert_eq!(put("rdb_1234"), "401");
    let login = r#"{"name":"app","password":"rdb_1234"}"#;
    let refused = cluster.node(0).client.request("POST", "/v3/auth/authenticate", login).await;
    assert!(refused.unwrap().text().contains("authentication failed"));

    // Without the meta group, the node cannot know that auth is still disabled.
    cluster.nodes[1..].iter().for_each(tests::Node::kill);
    let stale = "GET /v1/kv/c/k?consistency=stale";
    assert_eq!(status(&cluster, base, stale, "--oauth2-bearer rdb_1234"), "503");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_an_earlier_release_left_open_starts_only_after_a_choice() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.kill_all();
    let node = cluster.node(0);
    let as_if_upgraded = || fs::remove_file(node.data.join("closed-by-default")).unwrap();
    let check = "rdb config check --config cluster/node-0.toml";
    cluster.shell(&format!("{check} --https-listen 0.0.0.0:1")).ok();

    as_if_upgraded();
    cluster.shell(check).ok();
    let exposed = format!("{check} --https-listen 0.0.0.0:1");
    cluster.shell(&exposed).fails(2, "RDB_NODE_OPEN_ACCESS");
    cluster.shell(&format!("RDB_NODE_OPEN_ACCESS=false {exposed}")).ok();

    // Outside `rdb dev`, the CA for clients may mean that there is a proxy.
    fs::remove_file(cluster.directory().join("made-by-rdb-dev.json")).unwrap();
    let ended = node.run_to_end(&[], WAIT_MAX).await;
    assert!(ended.code == Some(2) && ended.output.contains("behind a proxy"), "{ended:?}");

    let with_choice = ["env", "RDB_NODE_OPEN_ACCESS=true", "XDG_STATE_HOME=/dev/null"];
    node.start_through(&with_choice.map(str::to_owned));
    node.wait_ready(WAIT_MAX).await;
    assert_eq!(status(&cluster, node.client.base(), "PUT /v1/kv/c/k", REMOTE), "204");

    cluster.operator().enable_auth(true, None).await.unwrap();
    node.terminate();
    as_if_upgraded();
    cluster.shell(&exposed).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_collection_is_restored_only_where_anonymous_cannot_reach_it() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let operator = cluster.operator();
    operator.kv("c").put("k", "secret").await.unwrap();
    operator.enable_auth(true, None).await.unwrap();
    cluster.shell(&format!("rdbctl {OPERATOR} backup closed.backup")).ok();

    grant(&operator, "anonymous", "public", "some/", &["read"]).await;
    grant(&operator, "tenant", "private", "", &["admin"]).await;
    let token = operator.create_token("tenant", None, None).await.unwrap().token;
    let restore = "rdbctl collections restore c --from closed.backup --into";
    cluster.shell(&format!("RDBCTL_TOKEN={token} {restore} private")).ok();
    cluster.shell(&format!("{restore} public {OPERATOR}")).fails(2, "the role anonymous");
    cluster.shell(&format!("{restore} public {OPERATOR} --allow-open")).ok();
}
