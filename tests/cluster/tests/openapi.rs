//! Tests with Schemathesis that a cluster's responses conform to its OpenAPI document.

use std::process::Command;

use tests::compose::root;
use tests::{Cluster, Options};

#[tokio::test(flavor = "multi_thread")]
async fn schemathesis_finds_nothing() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    cluster.operator().enable_auth(true, None).await.unwrap();

    // The document has `int64` for client generators, but nodes accept any unsigned 64-bit number.
    let node = &cluster.node(0).client;
    let document = node.page("/v1/openapi.json").await.unwrap().text();
    std::fs::write(cluster.root().join("openapi.json"), document.replace("int64", "wide")).unwrap();

    let mut run = Command::new(root().join("target/tools/schemathesis/bin/schemathesis"));
    run.current_dir(cluster.root()).env("NO_PROXY", "*").env("no_proxy", "*");
    run.arg("--config-file").arg(root().join("tests/cluster/schemathesis/schemathesis.toml"));
    run.args(["run", "openapi.json", "--url", node.base()]);
    // Authenticate with the operator's certificate, because Schemathesis would revoke a token.
    for (flag, file) in [
        ("--tls-verify", "ca.crt"),
        ("--request-cert", "admin.crt"),
        ("--request-cert-key", "admin.key"),
    ] {
        run.arg(flag).arg(cluster.ca.with_file_name(file));
    }
    let ran =
        tokio::task::block_in_place(|| run.output()).expect("`cargo xtask setup` installs it");
    let output = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{output}");
}
