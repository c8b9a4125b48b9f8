//! Tests that names reach the node unchanged when they are part of a URL.

use client::cluster::AdminOp;
use client::{Error, Keys};

use crate::cluster::Cluster;

#[tokio::test]
async fn every_collection_name_and_start_key_reads_its_own_rows() {
    let cluster = Cluster::start(1).await;
    let ascii = (0..128_u8).map(|byte| format!("a{}b", char::from(byte)));
    let others = ["ab", "ab\r", " ab ", ".", "..", "...", ".\t", "%2e", "a%09b", "../ab", "ü"];
    let names = Vec::from_iter(ascii.chain(others.map(str::to_owned)));
    for name in &names {
        cluster.fake.plant(name, b"\0", b"before the start key");
        cluster.fake.plant(name, name.as_bytes(), b"");
    }
    let client = cluster.client();
    for name in names {
        let page = client.kv(&name).scan(Keys::starting_at(&name)).page().await.unwrap();
        let rows = Vec::from_iter(page.rows.into_iter().map(|row| (row.key, row.value)));
        assert_eq!(rows, [(name.into(), "".into())]);
    }
}

#[tokio::test]
async fn a_name_with_a_line_end_does_not_address_another_node() {
    let cluster = Cluster::start(1).await;
    cluster.fake.becomes(api::cluster::NodeState::Draining);
    let error = cluster
        .client()
        .administer(&AdminOp::Remove("n1\r".to_owned()).into(), false)
        .await
        .unwrap_err();
    assert!(matches!(&error, Error::Rejected { code, .. } if code == "no_such_node"), "{error}");
    assert!(cluster.fake.admin_ops.lock().is_empty());
}

#[tokio::test]
async fn a_dot_segment_does_not_address_another_route() {
    let client = Cluster::start(1).await.client();
    for name in [".", ".."] {
        for error in [
            client.role(name).await.unwrap_err(),
            client.delete_certificate(name).await.unwrap_err(),
            client.administer(&AdminOp::Drain(name.to_owned()).into(), false).await.unwrap_err(),
        ] {
            assert!(error.to_string().contains("is not a valid name"), "{error}");
        }
    }
}
