//! Tests serving the web console, and that nothing else can run as a page in its origin.

use api::auth::{Change, TokenHash};

use crate::harness::{Node, start, start_with};

async fn with_console() -> Node {
    let files = &[("index.html", "<p>"), ("views/a.js", "a"), ("b.css", "b"), ("c.svg", "c")];
    start_with(|options| options.console = files).await
}

#[tokio::test]
async fn files_are_public_on_a_node_that_is_closed_and_not_ready() {
    let node = with_console().await;
    node.fake.grant(&Change::Enable { hash: TokenHash::of("admin"), closed: true }).unwrap();
    *node.fake.unready.lock() = Some("no cluster".to_owned());
    for (path, media_type, text) in [
        ("/console", "text/html; charset=utf-8", "<p>"),
        ("/console/?x=1", "text/html; charset=utf-8", "<p>"),
        ("/console/views/a.js", "text/javascript; charset=utf-8", "a"),
        ("/console/b.css", "text/css; charset=utf-8", "b"),
        ("/console/c.svg", "image/svg+xml", "c"),
    ] {
        let file = node.get(path).await;
        assert_eq!((file.status, &*file.text), (200, text), "{path}");
        assert_eq!(file.header("content-type"), Some(media_type));
        assert_eq!(file.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(file.header("referrer-policy"), Some("no-referrer"));
        let policy = Vec::from_iter(file.header("content-security-policy").unwrap().split("; "));
        for rule in ["script-src 'self'", "frame-ancestors 'none'", "trusted-types 'none'"] {
            assert!(policy.contains(&rule), "{policy:?}");
        }
    }
    // The code tells the gateway that no other node has the file either.
    for path in ["/console/views", "/console/views/", "/console/..%2fCargo.toml"] {
        assert_eq!(node.get(path).await.status_and_code(), (404, "not_found"), "{path}");
    }
    assert_eq!(node.send("POST /console/", &[], b"").await.status, 405);
}

#[tokio::test]
async fn a_browser_revalidates_each_file_by_its_content() {
    let node = with_console().await;
    let file = node.get("/console/b.css").await;
    assert_eq!(file.header("cache-control"), Some("no-cache"));
    let tag = file.header("etag").unwrap();
    for given in [tag, &format!("\"other\", W/{tag}")] {
        let cached = node.send("GET /console/b.css", &[("if-none-match", given)], b"").await;
        assert_eq!((cached.status, &*cached.text, cached.header("etag")), (304, "", Some(tag)));
    }
    assert_eq!(node.send("GET /console/c.svg", &[("if-none-match", tag)], b"").await.status, 200);
}

#[tokio::test]
async fn a_stored_value_is_never_served_as_a_page_or_a_script() {
    let node = start().await;
    // Ravel's values must be JSON.
    for collection in ["c", "ravel", "dkv"] {
        node.fake.plant(collection, b"a.html", br#""<script>alert(1)</script>""#);
    }
    for (path, media_type) in [
        ("/v1/kv/c/a.html", "application/octet-stream"),
        ("/v1/kv/c?key=a.html", "application/octet-stream"),
        ("/v1/kv/c", "application/json"),
        ("/v1/kv/c?format=ndjson", "application/x-ndjson"),
        ("/get?key=a.html", "application/json"),
        ("/v0/kv/key/YS5odG1s", "application/json"),
    ] {
        let response = node.send(&format!("GET {path}"), &[("accept", "text/html")], b"").await;
        assert_eq!((response.status, response.header("content-type")), (200, Some(media_type)));
        // A browser may guess the type of anything but JSON.
        let is_fixed = response.header("x-content-type-options") == Some("nosniff");
        assert!(is_fixed || media_type == "application/json", "{path}");
    }
}
