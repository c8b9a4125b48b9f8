//! Tests which clients of a port without TLS count as local while auth is disabled.

use api::status::BeforeAuth;

use crate::harness::{start, start_with};

#[tokio::test]
async fn a_page_that_points_its_own_name_at_loopback_is_not_local() {
    let node = start().await;
    let open = start_with(|options| options.before_auth = BeforeAuth::Everyone).await;
    for (host, status) in [
        ("localhost:8080", 200),
        ("db.LOCALHOST", 200),
        ("127.0.0.1:8080", 200),
        ("[::1]:8080", 200),
        ("evil.example:8080", 503),
        ("localhost.evil.example", 503),
    ] {
        let headers = [("host", host)];
        assert_eq!(node.send("GET /v1/collections", &headers, b"").await.status, status, "{host}");
        assert_eq!(open.send("GET /v1/collections", &headers, b"").await.status, 200, "{host}");
    }
}
