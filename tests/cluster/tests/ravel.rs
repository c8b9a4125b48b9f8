//! Tests that `/put`, `/get` and `/delete` respond as Ravel's manual describes.

use serde_json::json;
use tests::{Cluster, Command, Options};

const OK: &str = r#"{"msg":"ok"}"#;
const OBJECT: &str = r#"{"shape":"round table","colour":"dark green"}"#;
const JSON: &str = "-H 'Content-Type: application/json'";

struct Ravel(Cluster);

impl Ravel {
    async fn start() -> Self {
        Self(Cluster::start_with(Options::default().nodes(1).groups(1)).await)
    }

    /// Returns the status and the body, and asserts that the content type is JSON.
    #[track_caller]
    fn curl(&self, path: &str, flags: &str) -> (u16, String) {
        let (base, ca) = (self.0.nodes.last().unwrap().client.base(), self.0.ca.display());
        let shown = r"-w '\n%{http_code} %{content_type}'";
        let out =
            self.0.shell(&format!("curl -sS --cacert {ca} '{base}{path}' {flags} {shown}")).ok();
        let (body, status) =
            out.strip_suffix(" application/json").unwrap().rsplit_once('\n').unwrap();
        (status.parse().unwrap(), body.trim_end().to_owned())
    }

    #[track_caller]
    fn post(&self, path: &str, body: &str) -> (u16, String) {
        self.curl(path, &format!("-X POST {JSON} -d '{body}'"))
    }

    #[track_caller]
    fn put(&self, key: &str, field: &str, value: &str) {
        let body = format!(r#"{{"key":"{key}","{field}":{value}}}"#);
        assert_eq!(self.post("/put", &body), (200, OK.to_owned()));
        self.has(key, value);
    }

    #[track_caller]
    fn has(&self, key: &str, value: &str) {
        let row = format!(r#"{{"key":"{key}","val":{value}}}"#);
        assert_eq!(self.post("/get", &json!({"key": key}).to_string()), (200, row));
    }

    #[track_caller]
    fn rejects(&self, path: &str, body: &str, status: u16, words: &str) {
        let (got, error) = self.post(path, body);
        let is_error = error.starts_with(r#"{"error":""#) && error.contains(words);
        assert!(got == status && is_error, "{path} {body}: {got} {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_returns_ok_and_other_apis_show_its_row() {
    let ravel = Ravel::start().await;
    ravel.put("the_answer", "val", "42");
    let client = &ravel.0.node(0).client;
    assert_eq!(client.page("/v1/kv/ravel/the_answer").await.unwrap().text(), "42");
    assert_eq!(client.ok(&Command::get_key("ravel", "the_answer")).await.triple().value, "42");
    client.ok(&Command::put_key("ravel", "the_answer", "forty-two")).await;
    ravel.rejects("/get", r#"{"key":"the_answer"}"#, 409, "is not JSON");
}

#[tokio::test(flavor = "multi_thread")]
async fn value_is_an_alias_of_val() {
    let ravel = Ravel::start().await;
    ravel.put("the_answer", "value", "42");
    assert_eq!(ravel.post("/put", r#"{"key":"the_answer","val":42,"value":42}"#).0, 200);
    ravel.rejects("/put", r#"{"key":"the_answer","val":1,"value":2}"#, 400, "differ");
    ravel.has("the_answer", "42");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_stores_an_object() {
    Ravel::start().await.put("furniture", "value", OBJECT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_stores_a_string_and_a_get_returns_it_as_val() {
    let ravel = Ravel::start().await;
    ravel.put("greeting", "value", r#""hello world""#);
    let row = r#"{"key":"greeting","val":"hello world"}"#;
    assert_eq!(ravel.post("/get", r#"{"key":"greeting"}"#), (200, row.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn types_survive_a_restart_of_every_process() {
    let mut ravel = Ravel(Cluster::start_with(Options::default().nodes(3)).await);
    ravel.put("the_answer", "val", "42");
    ravel.put("furniture", "val", OBJECT);
    ravel.0.kill_all();
    ravel.0.resume(&[]).await;
    ravel.has("the_answer", "42");
    ravel.has("furniture", OBJECT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_delete_returns_ok() {
    let ravel = Ravel::start().await;
    ravel.put("greeting", "val", "1");
    for _ in 0..2 {
        assert_eq!(ravel.post("/delete", r#"{"key":"greeting"}"#), (200, OK.to_owned()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_key_is_not_found() {
    let ravel = Ravel::start().await;
    ravel.put("greeting", "val", "1");
    ravel.post("/delete", r#"{"key":"greeting"}"#);
    let not_found = r#"{"error":"Key not found"}"#.to_owned();
    assert_eq!(ravel.post("/get", r#"{"key":"greeting"}"#), (404, not_found));
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_stay_exact() {
    let ravel = Ravel::start().await;
    for value in ["true", "3.5", "9007199254740993", "1.10", "1e400", "-0"] {
        ravel.put("k", "val", value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn null_and_lists_are_values() {
    let ravel = Ravel::start().await;
    ravel.put("k", "val", "null");
    ravel.put("k", "value", "[1,2]");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_without_a_value_is_rejected() {
    Ravel::start().await.rejects("/put", r#"{"key":"k"}"#, 400, "val is missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_or_missing_key_is_rejected() {
    let ravel = Ravel::start().await;
    for path in ["/put", "/get", "/delete"] {
        ravel.rejects(path, r#"{"key":"","val":1}"#, 400, "key is missing or empty");
        ravel.rejects(path, r#"{"val":1}"#, 400, "key is missing or empty");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_parsed_as_json_with_any_content_type() {
    let ravel = Ravel::start().await;
    let row = r#"{"key":"k","val":1}"#;
    assert_eq!(ravel.curl("/put", &format!("-d '{row}'")), (200, OK.to_owned()));
    assert_eq!(ravel.curl("/get", r#"-H Content-Type: -d '{"key":"k"}'"#), (200, row.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_json_is_rejected_in_json() {
    let ravel = Ravel::start().await;
    for body in [r#"{"key":"#, r#"["k",1]"#, r#"{"key":7,"val":1}"#, r#"{"key":"k","val":1}x"#] {
        ravel.rejects("/put", body, 400, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_root_responds_with_a_string() {
    let (status, body) = Ravel::start().await.curl("/", "");
    assert!(status == 200 && serde_json::from_str::<String>(&body).is_ok(), "{status} {body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_http_methods_work_like_post() {
    let ravel = Ravel::start().await;
    let row = r#"{"key":"greeting","val":1}"#;
    for (path, flags) in [("/delete?key=greeting", ""), ("/delete", r#"-d '{"key":"greeting"}'"#)] {
        assert_eq!(ravel.curl("/put", &format!("-X PUT -d '{row}'")), (200, OK.to_owned()));
        assert_eq!(ravel.curl("/get?key=greeting", ""), (200, row.to_owned()));
        assert_eq!(ravel.curl(path, &format!("-X DELETE {flags}")), (200, OK.to_owned()));
        assert_eq!(ravel.curl("/get?key=greeting", "").0, 404);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_before_the_first_group_are_503() {
    let ravel = Ravel::start().await;
    let last = format!("rdbctl group remove 1 --last --confirm {}", ravel.0.cluster_id);
    ravel.0.shell(&last).ok();
    for path in ["/put", "/get", "/delete"] {
        ravel.rejects(path, r#"{"key":"k","val":1}"#, 503, "group");
    }
    ravel.0.shell("rdbctl group add").ok();
    ravel.put("k", "val", "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_under_its_idempotency_key_undoes_no_later_write() {
    let ravel = Ravel::start().await;
    for path in ["/put", "/delete"] {
        let flags = format!(r#"-H 'Idempotency-Key: {path}' -d '{{"key":"k","val":1}}'"#);
        assert_eq!(ravel.curl(path, &flags), (200, OK.to_owned()));
        ravel.put("k", "val", "2");
        assert_eq!(ravel.curl(path, &flags), (200, OK.to_owned()));
        ravel.has("k", "2");
    }
}
