//! Tests the REST API under `/v1/kv`.

use serde_json::json;

use crate::harness::{start, start_with};

#[tokio::test]
async fn a_row_is_written_read_and_removed_under_conditions() {
    let node = start().await;
    let (is, is_not) = (|tag| Some(("if-match", tag)), |tag| Some(("if-none-match", tag)));
    for (method, header, body, status, etag) in [
        ("DELETE", is("*"), "", 412, None),
        ("GET", None, "", 404, None),
        ("PUT", is("*"), "a", 412, None),
        ("PUT", is_not("*"), "a", 201, Some("\"1\"")),
        ("PUT", is_not("*"), "b", 412, Some("\"1\"")),
        ("GET", is_not("W/\"1\""), "", 304, Some("\"1\"")),
        ("GET", is("\"2\""), "", 412, Some("\"1\"")),
        ("PUT", is("\"7\", \"1\""), "", 204, Some("\"2\"")),
        ("GET", is_not("\"1\""), "", 200, Some("\"2\"")),
        ("DELETE", is("\"1\""), "", 412, Some("\"2\"")),
        ("DELETE", is("\"2\""), "", 204, None),
        ("DELETE", None, "", 404, None),
        ("PATCH", None, "", 405, None),
    ] {
        let response =
            node.send(&format!("{method} /v1/kv/c/k"), header.as_slice(), body.as_ref()).await;
        assert_eq!(
            (response.status, response.header("etag")),
            (status, etag),
            "{method} {header:?}"
        );
        if status >= 400 {
            assert_eq!(response.header("content-type"), Some("application/problem+json"));
            assert_eq!(response.json()["applied"], "no");
        }
    }
    node.fake.plant("c", b"page", b"<script>");
    let head = node.send("HEAD /v1/kv/c/page", &[], b"").await;
    let actual =
        ["content-length", "content-type", "x-content-type-options"].map(|it| head.header(it));
    assert_eq!(actual, ["8", "application/octet-stream", "nosniff"].map(Some));
}

#[tokio::test]
async fn keys_and_values_are_bytes_and_keys_are_decoded_once() {
    let node = start_with(|options| options.value_bytes_max = 1024).await;
    for (path, key) in [
        ("c/a/b%2Fc/", &b"a/b/c/"[..]),
        ("c//", b"/"),
        ("c/%ff%00+%2541", b"\xff\0+%41"),
        ("c?key=..", b".."),
        ("c/?key=a+b%2B%ff", b"a b+\xff"),
    ] {
        assert_eq!(node.send(&format!("PUT /v1/kv/{path}"), &[], b"\xfe\0").await.status, 204);
        assert_eq!(node.fake.value("c", key).as_deref(), Some(&b"\xfe\0"[..]), "{path}");
    }
    node.send("PUT /v1/kv/b%C3%BCcher%2F1/k", &[], b"v").await;
    assert!(node.fake.has_collection("b\u{fc}cher/1"));
    let long = format!("c/{}", "k".repeat(1537));
    for path in ["c", "c/", "/k", "c/%", "c/%4g", "c/a?key=b", "c?key=a&key=b", "c/a?ky=b", &long] {
        let response = node.send(&format!("PUT /v1/kv/{path}"), &[], b"v").await;
        assert_eq!(response.status_and_code(), (400, "bad_request"), "{path}");
    }
    assert_eq!(node.send("PUT /v1/kv/c/k", &[], &[0; 1024]).await.status, 204);
    assert_eq!(
        node.send("PUT /v1/kv/c/k", &[], &[0; 1025]).await.status_and_code(),
        (413, "too_large")
    );
}

#[tokio::test]
async fn appends_and_increments_return_the_new_value_and_run_once_under_a_key() {
    let node = start().await;
    let once = [("idempotency-key", "a")];
    for (query, headers, body, actual) in [
        ("increment", &[][..], "", Ok("1")),
        ("increment&by=-5", &once, "", Ok("-4")),
        ("increment&by=-5", &once, "", Ok("-4")),
        ("increment&by=5", &once, "", Err("idempotency_key_reused")),
        ("increment&by=+5", &[], "", Ok("1")),
        ("increment&by=9223372036854775807", &[], "", Err("overflow")),
        ("increment&by=1.5", &[], "", Err("bad_request")),
        ("increment", &[], "5", Err("bad_request")),
        ("increment", &[("if-match", "*")], "", Err("not_supported")),
        ("append", &[], "x", Ok("1x")),
        ("increment", &[], "", Err("not_a_number")),
        ("prepend", &[], "x", Err("bad_request")),
    ] {
        let response =
            node.send(&format!("POST /v1/kv/c/n?op={query}"), headers, body.as_ref()).await;
        assert_eq!(
            response.header("rdb-error").map_or(Ok(&*response.text), Err),
            actual,
            "{query}"
        );
    }
    let command = r#"{"action":"increment","payload":{"collection":"c","key":"m","by":-2}}"#;
    assert_eq!(node.post(command).await.json()["value"], "-2");
    assert_eq!(node.get("/v1/kv/c/m").await.text, "-2");
}

#[tokio::test]
async fn a_list_says_of_each_row_how_it_is_written() {
    let node = start().await;
    for (key, value) in [(&b"a"[..], &b"1"[..]), (b"b1", b"\xff"), (b"b2", b"\n"), (b"c", b"")] {
        node.fake.plant("c", key, value);
    }
    let first = node.get("/v1/kv/c?prefix=b&start=&end=&limit=1&cursor=").await.json();
    assert_eq!(
        first["rows"],
        json!([{"key": "YjE=", "value": "/w==", "encoding": "base64", "version": 2}])
    );
    let next = format!("GET /v1/kv/c?prefix=b&cursor={}", first["cursor"].as_str().unwrap());
    let rest = node.send(&next, &[("accept", "application/x-ndjson")], b"").await;
    assert_eq!(
        rest.text,
        "{\"key\":\"b2\",\"value\":\"\\n\",\"encoding\":\"text\",\"version\":3}\n"
    );
    assert_eq!(rest.header("rdb-cursor"), None);
    let lines = node.get("/v1/kv/c?start=b&end=c&limit=1&format=ndjson").await;
    assert_eq!((lines.text.lines().count(), lines.header("rdb-cursor")), (1, Some("1")));
    assert_eq!(node.get("/v1/kv/none").await.json(), json!({"rows": []}));
}

#[tokio::test]
async fn a_list_obeys_weights_in_accept_and_has_no_etag_to_match() {
    let node = start().await;
    for (header, status, media_type) in [
        (("accept", "application/x-ndjson;q=0"), 200, Some("application/json")),
        (("accept", "application/json, application/jsonl;q=0.5"), 200, Some("application/json")),
        (
            ("accept", "application/json;q=0.25, application/jsonl;q=0.3"),
            200,
            Some("application/x-ndjson"),
        ),
        (("if-match", "*"), 200, Some("application/json")),
        (("if-match", "\"1\""), 412, Some("application/problem+json")),
        (("if-none-match", "\"1\""), 200, Some("application/json")),
        (("if-none-match", "*"), 304, None),
    ] {
        let list = node.send("GET /v1/kv/c", &[header], b"").await;
        assert_eq!((list.status, list.header("content-type")), (status, media_type), "{header:?}");
    }
}
