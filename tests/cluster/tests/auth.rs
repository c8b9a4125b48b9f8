//! Tests that access control holds while nodes pause, restart, or lose their data or meta group.

use std::time::Duration;

use serde_json::json;
use tests::ca::Pair;
use tests::deadline::until;
use tests::{Client, Cluster, Command, Credentials, Node, Options, Protocol};

const WAIT_MAX: Duration = Duration::from_secs(90);
const ROW: &str = "/v1/kv/c/hidden-key";

pub(crate) fn token(secret: impl Into<String>) -> Credentials {
    Credentials { token: Some(secret.into()), ..Credentials::default() }
}

pub(crate) async fn grant(
    admin: &client::Client,
    role: &str,
    on: &str,
    prefix: &str,
    allow: &[&str],
) {
    let change = json!({"rules": [{"collection": on, "prefix": prefix, "allow": allow}]});
    admin.change_role(role, &serde_json::from_value(change).unwrap()).await.unwrap();
}

fn at(cluster: &Cluster, node: &Node, secret: &str) -> Client {
    Client::with_credentials(node.client.base(), &cluster.ca, Protocol::Http2, &token(secret))
}

/// Returns the HTTP status, or 0 if there is no response.
async fn status(client: &Client, path: &str) -> u16 {
    client.page(path).await.map_or(0, |response| response.status)
}

/// Waits for a 401. Until then, the node must not serve the request.
pub(crate) async fn wait_unauthorized(client: &Client) {
    until("a 401", WAIT_MAX, async || {
        match status(client, &format!("{ROW}?consistency=stale")).await {
            401 => Ok(()),
            status @ (0 | 503) => Err(status.to_string()),
            status => panic!("{status} at {}", client.base()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_token_stays_rejected_and_no_secret_is_logged() {
    let cluster = Cluster::start_with(Options::default().nodes(3).small_snapshots()).await;
    let (operator, away) = (cluster.operator(), cluster.node(2));
    let admin = operator.enable_auth(true, None).await.unwrap().token;
    let new = async || operator.create_token("admin", Some("app"), None).await.unwrap();
    let (first, second) = (new().await, new().await);
    // Idempotency keys are scoped by token name: a rotated token replays, another name does not.
    let append = Command::append("c", "hidden-key", "hidden-value").id("k");
    for (secret, is_replay) in [(&first.token, false), (&second.token, true), (&admin, false)] {
        assert_eq!(at(&cluster, away, secret).ok(&append).await.is_replay(), is_replay);
    }
    until("the last use to be recorded", WAIT_MAX, async || {
        let tokens = operator.tokens().await.unwrap();
        tokens.iter().all(|it| it.last_used_ms.is_some()).then_some(()).ok_or(format!("{tokens:?}"))
    })
    .await;
    let unconfirmed = operator.revoke_token(first.id).await.unwrap().unconfirmed;
    for node in cluster.nodes.iter().filter(|node| !unconfirmed.contains(&node.name)) {
        assert_eq!(status(&at(&cluster, node, &first.token), ROW).await, 401);
    }
    away.kill();
    assert!(operator.revoke_token(second.id).await.unwrap().unconfirmed.contains(&away.name));
    away.wipe();
    away.start();
    tokio::join!(wait_unauthorized(&away.client), async {
        wait_unauthorized(&at(&cluster, away, &second.token)).await
    });
    cluster.nodes.iter().for_each(Node::kill);
    cluster.nodes.iter().for_each(Node::start);
    futures::future::join_all(cluster.nodes.iter().map(|node| wait_unauthorized(&node.client)))
        .await;

    let audit = until("the audit log", WAIT_MAX, async || {
        operator.audit(0).await.map_err(|it| it.to_string())
    })
    .await;
    let actions =
        Vec::from_iter(audit.iter().map(|it| format!("{} {}", it.actor.principal, it.action)));
    let expected = "operator:admin enable,operator:admin create_token,operator:admin create_token,\
                    token:app create_collection,operator:admin revoke_token,\
                    operator:admin revoke_token";
    assert!(actions.join(",").starts_with(expected), "{actions:?}");
    let written = cluster.nodes.iter().map(Node::log).collect::<String>() + &format!("{audit:?}");
    for secret in [&admin[4..], &first.token[4..], &second.token[4..], "hidden-"] {
        assert!(!written.contains(secret), "{secret}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_meta_group_rows_are_served_but_stale_reads_end() {
    let cluster = Cluster::start_with(Options::default().replicas(1).groups(3)).await;
    let meta = cluster.voters(0).await;
    let mut holders = Vec::new();
    for gid in 1..=3 {
        holders.push((gid, cluster.voters(gid).await[0]));
    }
    let is_voter = |node: &Node| meta.iter().any(|it| it.name == node.name);
    let (gid, holder) = holders.into_iter().min_by_key(|(_, node)| is_voter(node)).unwrap();
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    let client = at(&cluster, holder, &admin);
    let mut keys = (0..).map(|n: u32| n.to_string());
    let key = loop {
        let key = keys.next().unwrap();
        if client.ok(&Command::put_key("c", &key, "v")).await.group() == Some(gid) {
            break key;
        }
    };
    let (row, stale) = (format!("/v1/kv/c/{key}"), format!("/v1/kv/c/{key}?consistency=stale"));
    let voters = Vec::from_iter(meta.iter().filter(|node| node.name != holder.name));
    voters.iter().for_each(|node| node.pause());
    let stale_gets = async |wanted: &str| {
        let response = client.page(&stale).await.map_err(|none| none.why)?;
        (response.header("rdb-error") == wanted).then_some(()).ok_or(response.text())
    };
    until("stale reads to end", WAIT_MAX, async || stale_gets("rights_old").await).await;
    assert!(client.status().await.unwrap().auth.unwrap().may_be_old);
    client.ok(&Command::put_key("c", &key, "w")).await;
    assert_eq!((status(&client, &row).await, status(&holder.client, &row).await), (200, 401));
    voters.iter().for_each(|node| node.resume());
    until("stale reads", WAIT_MAX, async || stale_gets("").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_finds_its_first_attempt_after_its_certificate_has_got_a_role() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let [cert, key] = ["client.crt", "client.key"].map(|file| cluster.ca.with_file_name(file));
    let credentials =
        Credentials { certificate: Some(Pair { cert, key }), ..Credentials::default() };
    let (anonymous, operator) = (&cluster.node(0).client, cluster.operator());
    let client =
        Client::with_credentials(anonymous.base(), &cluster.ca, Protocol::Http2, &credentials);
    let append = |value, id| Command::append("c", "k", value).id(id);
    client.ok(&append("a", "own")).await;
    anonymous.ok(&append("b", "another's")).await;
    operator.enable_auth(false, None).await.unwrap();
    assert!(client.ok(&append("a", "own")).await.is_replay());
    operator.put_certificate("client", "admin").await.unwrap();
    assert!(client.ok(&append("a", "own")).await.is_replay());
    for is_replay in [false, true] {
        let response = client.ok(&append("c", "another's")).await;
        assert_eq!((&*response.triple().value, response.is_replay()), ("abc", is_replay));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_api_revokes_a_lease_with_a_row_that_the_role_may_not_write() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();
    grant(&operator, "app", "etcd", "a/", &["read", "write"]).await;
    let secret = operator.create_token("app", None, None).await.unwrap().token;
    let app = at(&cluster, cluster.node(0), &secret);
    let granted = app.request("POST", "/v3/lease/grant", r#"{"ID":7,"TTL":3600}"#).await;
    assert_eq!(granted.unwrap().status, 200);
    let leased = operator.with_lease(client::LeaseId::new(7).unwrap());
    for key in ["a/row", "b/row"] {
        leased.kv("etcd").put(key, "1").await.unwrap();
    }

    let revoke = async || app.request("DELETE", "/v1/leases/etcd/7", "").await.unwrap().status;
    assert_eq!(revoke().await, 403);
    let etcd = app.request("POST", "/v3/lease/revoke", r#"{"ID":7}"#).await.unwrap();
    assert!(etcd.text().contains("etcdserver: permission denied"), "{etcd:?}");
    let request = api::wire::kv::LeaseRequest { collection: "etcd".into(), lease: 7 };
    let grpc = app.call("rdb.v1.Lease/Revoke", &prost::Message::encode_to_vec(&request)).await;
    assert_eq!(grpc.unwrap().header("grpc-status"), "7");
    assert_eq!(operator.leases("etcd").await.unwrap()[0].rows, 2);

    operator.kv("etcd").put("b/row", "unbound").await.unwrap();
    assert_eq!(revoke().await, 204);
    assert_eq!(operator.kv("etcd").get("a/row").await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_lock_request_that_leaves_the_queue_keeps_the_other_rows_of_its_lease() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    let _held = client.lock("c", "job", WAIT_MAX).await.unwrap();
    let contend = |wait: bool| {
        let ca = cluster.ca.display();
        let url = format!("{}/v1/locks/c/job?ttl_ms=600000", cluster.node(0).client.base());
        let curl = format!("curl -s --cacert {ca} -XPOST -H 'Idempotency-Key: k'");
        cluster.shell(&format!("{curl} '{url}&wait={wait}'")).json::<serde_json::Value>()
    };
    let lease = serde_json::from_value(contend(true)["lease"].take()).unwrap();
    client.with_lease(lease).kv("c").put("row", "1").await.unwrap();
    assert_eq!(contend(false)["code"], "locked");
    assert_eq!(client.lease_details("c", lease).await.unwrap().keys, ["row"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_requires_auth_serves_only_the_operator_until_it_is_enabled() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.kill_all();
    cluster.nodes[0].command.push("--node-require-auth=true".to_owned());
    let node = cluster.node(0);
    node.start_ready(WAIT_MAX).await;
    for client in [&node.client, &at(&cluster, node, "guess")] {
        for path in [ROW, "/v1/collections", "/v1/auth/tokens"] {
            let response = client.page(path).await.unwrap();
            assert_eq!(response.header("rdb-error"), "not_ready", "{path}");
            assert!(response.text().contains("rdbctl auth enable"), "{path}");
        }
    }
    for path in ["/readyz", "/metrics", "/v1/status"] {
        assert_eq!(status(&node.client, path).await, 200, "{path}");
    }
    let operator = cluster.operator();
    operator.kv("c").put("hidden-key", "v").await.unwrap();

    let admin = operator.enable_auth(true, None).await.unwrap().token;
    wait_unauthorized(&node.client).await;
    assert_eq!(status(&at(&cluster, node, &admin), ROW).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_auth_if_needed_leaves_no_token_and_keeps_later_changes() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let auth = "rdbctl --cert cluster/certs/admin.crt --key cluster/certs/admin.key auth";
    let enable = format!("{auth} enable --closed --if-needed");
    assert_eq!(cluster.shell(&enable).ok(), "");
    assert_eq!(cluster.shell("rdbctl node list").code, Some(7));
    cluster.shell(&format!("{auth} role put anonymous --allow monitor")).ok();
    assert_eq!(cluster.shell(&enable).ok(), "");
    cluster.shell("rdbctl node list").ok();
    assert!(cluster.operator().tokens().await.unwrap().is_empty());
}
