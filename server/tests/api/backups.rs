//! Tests the request that starts a backup.

use crate::harness::start;

#[tokio::test]
async fn a_backup_requires_a_client_that_can_write_format_2() {
    let node = start().await;

    for query in ["", "?format=0", "?format=1", "?format=256"] {
        let response = node.send(&format!("POST /v1/backups{query}"), &[], b"").await;
        assert_eq!(response.status_and_code(), (400, "bad_request"), "{query}");
        assert!(response.text.contains("send POST /v1/backups?format=2"), "{}", response.text);
    }

    // The fake node rejects every backup that reaches it with this code.
    for query in ["?format=2", "?format=255"] {
        let response = node.send(&format!("POST /v1/backups{query}"), &[], b"").await;
        assert_eq!(response.header("rdb-error"), Some("no_groups"), "{query}");
    }
}
