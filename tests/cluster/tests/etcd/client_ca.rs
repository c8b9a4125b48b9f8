//! Tests a CA that is trusted for clients only, at a node and through the proxy.

use serde_json::json;
use tests::ca::{Leaf, Pair, TestCa};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::shell::{self, ShellOutput};
use tests::{Client, Cluster, Credentials, Options, Protocol, etcd};

use super::{WAIT_MAX, b64};
use crate::auth::grant;

async fn wait_for_put(client: &Client, expected: u16) {
    // This fills the proxy's buffer, which must still have space for the certificate.
    let put = json!({"key": b64("k"), "value": b64([0; 50_000])}).to_string();
    until("the status of a put", WAIT_MAX, async || {
        match client.request("POST", "/v3/kv/put", put.clone()).await {
            Ok(response) if response.status == expected => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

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

    for role in [None, Some("admin"), Some("proxy")] {
        let leaf = Leaf { role, ..Leaf::node("apiserver") };
        for pair in [etcd_ca.issue("leaf", &leaf), etcd_ca.issue_chain("chain", &leaf)] {
            for base in [cluster.node(0).client.base(), &proxy.base] {
                let client = connect(base, &pair);
                wait_for_put(&client, 200).await;
                let enable =
                    client.request("POST", "/v1/auth/enable", r#"{"closed":false}"#).await.unwrap();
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

#[tokio::test(flavor = "multi_thread")]
async fn the_client_only_role_admits_unregistered_certificates_of_that_ca_alone() {
    let folder = tempfile::tempdir().unwrap();
    let etcd_ca = TestCa::new(folder.path(), "etcd");
    let options = Options::default().set("https.client_only_ca", etcd_ca.ca.to_str().unwrap());
    let options = options.set("https.client_only_role", "app");
    let cluster = Cluster::start_with(options.groups(1)).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();
    grant(&operator, "app", "etcd", "", &["admin"]).await;
    grant(&operator, "reader", "etcd", "", &["read"]).await;
    operator.put_certificate("limited", "reader").await.unwrap();
    operator.put_certificate("*", "app").await.unwrap();

    let leaf = |name| Leaf { name, role: Some("client"), ..Leaf::node("limited") };
    for (certificate, expected) in [
        (Some(etcd_ca.issue("new", &leaf(Some("new")))), 200),
        (Some(etcd_ca.issue("nameless", &leaf(None))), 200),
        (Some(etcd_ca.issue("limited", &leaf(Some("limited")))), 403),
        (Some(TestCa::of(&cluster).issue("own", &leaf(Some("new")))), 400),
        (None, 400),
    ] {
        let credentials = Credentials { certificate, ..Credentials::default() };
        for base in [cluster.node(0).client.base(), &proxy.etcd] {
            let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &credentials);
            wait_for_put(&client, expected).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_why_a_certificate_that_etcd_accepts_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let request = "openssl req -newkey ec -nodes -pkeyopt ec_paramgen_curve";
    let ca = format!("{request}:P-256 -x509 -subj /CN=etcd -keyout ca.key -out ca.crt");
    ShellOutput::of(&mut shell::command(folder.path(), &ca)).ok();
    let ca = folder.path().join("ca").display().to_string();
    let options = Options::default().set("https.client_only_ca", &format!("{ca}.crt"));
    let cluster = Cluster::start_with(options.nodes(1).groups(1)).await;
    cluster.operator().enable_auth(true, None).await.unwrap();
    let node = cluster.node(0);

    let trust = format!("--cacert {} --cert app.crt --key app.key", cluster.ca.display());
    let curl = format!("curl {trust} -d {{}} {}/v3/kv/range", node.client.base());
    let etcdctl = format!("{} {trust}", etcd::program("etcdctl").display());
    let etcdctl =
        format!("{etcdctl} --endpoints {} --command-timeout 1s get a", node.client.base());
    for (curve, extension, client, reason) in [
        ("P-256", "basicConstraints=CA:TRUE", &curl, "CA:FALSE"),
        ("P-521", "extendedKeyUsage=clientAuth", &curl, "sent no certificate"),
        ("P-521", "extendedKeyUsage=clientAuth", &etcdctl, "has an unsupported key"),
    ] {
        let sign = format!("openssl x509 -req -copy_extensions copy -CA {ca}.crt -CAkey {ca}.key");
        let new = format!("{request}:{curve} -subj /CN=app -addext {extension} -keyout app.key");
        cluster.shell(&format!("{new} | {sign} -out app.crt")).ok();

        // Such lines are throttled, so the client may have to try again.
        until(reason, WAIT_MAX, async || {
            cluster.shell(client);
            node.log().contains(reason).then_some(()).ok_or(node.log())
        })
        .await;
    }
}
