//! Tests a CA that is trusted for clients only, at a node and through the proxy.

use serde_json::json;
use tests::ca::{Leaf, Pair, TestCa};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Credentials, Options, Protocol};

use super::{WAIT_MAX, b64};
use crate::auth::grant;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_only_ca_identifies_clients_and_never_an_operator() {
    let folder = tempfile::tempdir().unwrap();
    let etcd_ca = TestCa::new(folder.path(), "etcd");
    let options = Options::default().set("https.client_only_ca", etcd_ca.ca.to_str().unwrap());
    let cluster = Cluster::start_with(options.groups(1)).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();
    grant(&operator, "kube", "etcd", "", &["admin"]).await;
    operator.put_certificate("apiserver", "kube").await.unwrap();
    let connect = |base: &str, pair: &Pair| {
        let credentials = Credentials { certificate: Some(pair.clone()), ..Credentials::default() };
        Client::with_credentials(base, &cluster.ca, Protocol::Http2, &credentials)
    };
    // This fills the proxy's buffer, which must still have space for the certificate.
    let put = json!({"key": b64("k"), "value": b64([0; 50_000])}).to_string();
    let wait_for_put = async |client: &Client, expected: u16| {
        until("the status of a put", WAIT_MAX, async || {
            match client.request("POST", "/v3/kv/put", put.clone()).await {
                Ok(response) if response.status == expected => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    };

    for role in [None, Some("admin"), Some("proxy")] {
        let leaf = Leaf { role, ..Leaf::node("apiserver") };
        for pair in [etcd_ca.issue("leaf", &leaf), etcd_ca.issue_chain("chain", &leaf)] {
            for base in [cluster.node(0).client.base(), &proxy.base] {
                let client = connect(base, &pair);
                wait_for_put(&client, 200).await;
                let enable = client.request("POST", "/v1/auth/enable", "{}").await.unwrap();
                assert_eq!(enable.status, 403, "{role:?} at {base}");
            }
        }
    }

    let leaf = Leaf { role: None, ..Leaf::node("apiserver") };
    let old = connect(&proxy.etcd, &etcd_ca.issue("old", &leaf));
    wait_for_put(&old, 200).await;
    let replacement = TestCa::new(folder.path(), "etcd");
    wait_for_put(&connect(&proxy.etcd, &replacement.issue("new", &leaf)), 200).await;
    wait_for_put(&old, 400).await;
}
