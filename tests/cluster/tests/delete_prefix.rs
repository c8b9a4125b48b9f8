//! Tests `rdbctl del --prefix`.

use api::limits::KEY_BYTES_MAX;
use client::collections::Layout;
use futures::future::try_join_all;
use tests::{Cluster, Options};

use crate::auth::grant;

#[tokio::test(flavor = "multi_thread")]
async fn a_role_with_one_prefix_deletes_exactly_its_long_binary_keys_in_both_layouts() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let operator = cluster.operator();
    let admin = operator.enable_auth(true, None).await.unwrap().token;
    let inside = (156..=255).map(|byte| [&b"p/"[..], &[byte; KEY_BYTES_MAX - 2]].concat());
    let keys = Vec::from_iter(inside.chain(["p", "p/", "p0"].map(Vec::from)));
    for layout in [Layout::Hashed, Layout::Ordered] {
        let name = layout.name();
        operator.create_collection_with(name, layout, None).await.unwrap();
        try_join_all(keys.iter().map(|key| operator.kv(name).put(key, "v").into_future()))
            .await
            .unwrap();
        grant(&operator, name, name, "p/", &["read", "write"]).await;
        let narrow = operator.create_token(name, None, None).await.unwrap().token;
        let delete = |token: &str, words: &str| {
            cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl del --prefix {name} {words}"))
        };
        assert_ne!(delete(&narrow, "p").code, Some(0));
        assert_eq!(delete(&narrow, "p/ -o json").ok(), "{\"deleted\":101}\n");
        assert_eq!(delete(&narrow, "p/").ok(), "0\n");
        delete(&admin, "''").fails(2, "--yes");
        assert_eq!(delete(&admin, "'' --yes").ok(), "2\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_revisions_undo_a_delete_of_several_steps() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    client.create_collection_with("jobs", Layout::Ordered, None).await.unwrap();
    let keys = Vec::from_iter((0..100).map(|n| format!("p/{n}")));
    try_join_all(keys.iter().map(|key| client.kv("jobs").put(key, "v").into_future()))
        .await
        .unwrap();

    let deleted = cluster.shell("rdbctl del --prefix jobs p/");
    let (_, rest) = deleted.err.split_once("--revision ").unwrap();
    let range = rest.split(' ').next().unwrap();
    assert!(range.contains('-'), "{deleted:?}");
    cluster.shell(&format!("rdbctl undo jobs --revision {range} --prefix p/ --yes")).ok();
    assert_eq!(cluster.shell("rdbctl count jobs").ok(), "100\n");
}
