//! Tests that dkv's commands, REST routes and gRPC calls work as dkv's manual describes them.

use std::cell::Cell;
use std::fs;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::compose::root;
use tests::deadline::until;
use tests::legacy::{Machine, WAIT_MAX};
use tests::{Protocol, binary};

const PUT: &str = r#"curl -X POST localhost:7071/v0/kv -d '{"key":"aGVsbG8=","value":"d29ybGQ="}'"#;
const GET: &str = "curl -X GET localhost:9091/v0/kv/key/aGVsbG8=";
const ROW: &str = r#"{"key":"aGVsbG8=","value":"d29ybGQ="}"#;
const SUCCESS: &str = r#"{"message":"success"}"#;

/// Node ids and gRPC ports. A node's REST port is its gRPC port plus one.
const NODES: [(&str, u16); 3] = [("a", 7070), ("b", 8080), ("c", 9090)];

struct Dkv {
    machine: Machine,
    pids: [u32; 3],
}

fn line(node: usize) -> String {
    let (id, rpc) = NODES[node];
    format!(
        "DKV_LOG_LEVEL=info DKV_RPC_PORT={rpc} DKV_REST_PORT={} DKV_DB_PATH=\"{id}.db\" \
         DKV_NODE_ID={id} DKV_CLUSTER=\"a@127.0.0.1:7070,b@127.0.0.1:8080,c@127.0.0.1:9090\" dkv",
        rpc + 1
    )
}

impl Dkv {
    async fn on(machine: Machine) -> Self {
        let pids = [0, 1, 2].map(|node| machine.start(&line(node)));
        for (_, rpc) in NODES {
            machine.wait_page(rpc + 1, "/v0/kv/key/YQ==", 404).await;
        }
        Self { machine, pids }
    }

    async fn start() -> Self {
        Self::on(Machine::new().await).await
    }

    /// Runs a curl command line against the given node.
    fn curl(&self, line: &str, node: usize) -> (u16, String) {
        let port = (NODES[node].1 + 1).to_string();
        self.machine.curl(&line.replace("9091", "7071").replace("7071", &port))
    }

    #[track_caller]
    fn responds(&self, line: &str, node: usize, body: &str) {
        assert_eq!(self.curl(line, node), (200, body.to_owned()), "{line}");
    }

    /// Asserts that the request fails with this status and code, and returns the error message.
    #[track_caller]
    fn rejects(&self, line: &str, status: u16, code: u8) -> String {
        let (got, body) = self.curl(line, 0);
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!((got, &body["code"], &body["details"]), (status, &json!(code), &json!([])));
        body["message"].as_str().unwrap().to_owned()
    }

    fn status(&self, node: usize) -> Value {
        serde_json::from_str(&self.curl("curl localhost:7071/v0/cluster/status", node).1).unwrap()
    }

    /// Waits until `node` reports a leader other than `old`, and returns that leader.
    async fn leader(&self, node: usize, old: Option<usize>) -> usize {
        until("a leader", WAIT_MAX, async || {
            let status = self.status(node);
            let leader = NODES.iter().position(|it| status["cluster"]["leader"]["id"] == it.0);
            leader.filter(|it| Some(*it) != old).ok_or(status.to_string())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_succeeds_on_a_new_cluster() {
    let dkv = Dkv::on(Machine::untouched().await).await;
    dkv.responds(PUT, 0, SUCCESS);
    dkv.responds("curl localhost:7071/v1/kv/dkv/hello", 0, "world");
    let elsewhere = line(0).replace("c@127.0.0.1", "c@db3.example");
    dkv.machine.run(&elsewhere).fails(2, "run `rdb node` with certificates on each");
    dkv.machine.run(&line(0).replace("ID=a", "ID=d")).fails(2, "DKV_CLUSTER has no entry for d");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_get_at_another_node_sees_the_put_at_once() {
    let dkv = Dkv::start().await;
    dkv.responds(PUT, 0, SUCCESS);
    dkv.responds(GET, 2, ROW);
    let [a, c] = [7071, 9091].map(|port| dkv.machine.at(port, Protocol::Http1));
    for number in 1000..1100 {
        let row = json!({"key": "aGVsbG8=", "value": number.to_string()});
        assert_eq!(a.request("POST", "/v0/kv", row.to_string()).await.unwrap().status, 200);
        assert_eq!(c.page("/v0/kv/key/aGVsbG8=").await.unwrap().json(), row);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_takes_a_put() {
    let dkv = Dkv::start().await;
    (0..3).for_each(|node| dkv.responds(PUT, node, SUCCESS));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_key_is_not_found() {
    assert_eq!(Dkv::start().await.rejects(GET, 404, 5), "key is not found in the DB");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_invalid_base64_is_rejected() {
    let message = Dkv::start().await.rejects("curl 'localhost:7071/v0/kv/key/!!!'", 400, 3);
    assert!(message.starts_with("type mismatch, parameter: key"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_put_is_rejected_and_the_node_keeps_serving() {
    let dkv = Dkv::start().await;
    for body in ["{}", "", "[", r#"{"key":1}"#] {
        dkv.rejects(&format!("curl -X POST localhost:7071/v0/kv -d '{body}'"), 400, 3);
    }
    dkv.responds(PUT, 0, SUCCESS);
    dkv.responds(GET, 0, ROW);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_read_in_both_alphabets() {
    let dkv = Dkv::start().await;
    for (key, forms) in [
        ("//8=", ["///8=", "/%2F%2F8%3D", "/__8=", "/__8", "?key=//8="]),
        ("++8=", ["/++8=", "/%2B%2B8%3D", "/--8=", "?key=++8=", "?key=%2B%2B8%3D"]),
    ] {
        dkv.responds(&PUT.replace("aGVsbG8=", key), 0, SUCCESS);
        for form in forms {
            let line = format!("curl 'localhost:7071/v0/kv/key{form}'");
            dkv.responds(&line, 1, &ROW.replace("aGVsbG8=", key));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_may_be_empty() {
    let dkv = Dkv::start().await;
    dkv.responds(&PUT.replace("d29ybGQ=", ""), 0, SUCCESS);
    dkv.responds(GET, 2, &ROW.replace("d29ybGQ=", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_the_live_leader() {
    let dkv = Dkv::start().await;
    let leader = dkv.leader(0, None).await;
    let shown = |node: usize| {
        let (id, rpc) = NODES[node % 3];
        json!({"id": id, "addr": dkv.machine.localize(&format!("127.0.0.1:{rpc}"))})
    };
    let follower = |by: usize| (NODES[(leader + by) % 3].0, shown(leader + by));
    let cluster =
        json!({"leader": shown(leader), "followers": Value::from_iter([1, 2].map(follower))});
    assert_eq!(dkv.status(0), json!({"nodeId": "a", "cluster": cluster}));
    dkv.machine.end(dkv.pids[leader], Signal::SIGKILL);
    dkv.leader((leader + 1) % 3, Some(leader)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_methods_and_paths_are_rejected_in_dkvs_format() {
    let dkv = Dkv::start().await;
    dkv.rejects("curl -X DELETE localhost:7071/v0/kv", 405, 12);
    dkv.rejects("curl localhost:7071/v0/nothing", 404, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_stopped_catches_up() {
    let dkv = Dkv::start().await;
    let leader = dkv.leader(0, None).await;
    let follower = (leader + 1) % 3;
    assert_eq!(dkv.machine.end(dkv.pids[follower], Signal::SIGINT), Some(0));
    dkv.responds(PUT, leader, SUCCESS);
    dkv.machine.start(&line(follower));
    dkv.machine.wait_page(NODES[follower].1 + 1, "/v1/kv/dkv/hello?consistency=stale", 200).await;
    dkv.responds(GET, follower, ROW);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_succeeds_after_the_leader_was_killed() {
    let dkv = Dkv::start().await;
    let leader = dkv.leader(0, None).await;
    dkv.machine.end(dkv.pids[leader], Signal::SIGKILL);
    dkv.responds(PUT, (leader + 1) % 3, SUCCESS);
    dkv.responds(GET, (leader + 2) % 3, ROW);
}

/// The messages are spelled out as bytes, so that a change to `dkv.proto` fails the test.
#[tokio::test(flavor = "multi_thread")]
async fn grpc_calls_use_dkvs_messages() {
    let dkv = Dkv::start().await;
    let [a, c] = [7070, 9090].map(|port| dkv.machine.at(port, Protocol::Http2));
    let (key, row) = (b"\x0a\x05hello", b"\x0a\x05hello\x12\x05world");
    assert_eq!(c.call("dkv.v0.KVStore/Get", key).await.unwrap().header("grpc-status"), "5");
    assert_eq!(a.call("dkv.v0.KVStore/Put", b"").await.unwrap().header("grpc-status"), "3");
    assert_eq!(&a.call("dkv.v0.KVStore/Put", row).await.unwrap().body[5..], b"\x0a\x07success");
    assert_eq!(&c.call("dkv.v0.KVStore/Get", key).await.unwrap().body[5..], row);
    dkv.responds(GET, 1, ROW);
    let (id, rpc) = NODES[dkv.leader(2, None).await];
    let status = c.call("dkv.v0.ClusterService/Status", b"").await.unwrap().body;
    let leader = dkv.machine.localize(&format!("\x0a\x14\x0a\x01{id}\x12\x0f127.0.0.1:{rpc}"));
    assert!(status[5..].starts_with(b"\x0a\x01c\x12"), "{status:?}");
    assert!(status[10..].starts_with(leader.as_bytes()), "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_ends_a_node_with_a_put_in_flight() {
    let dkv = Dkv::start().await;
    dkv.responds(PUT, 0, SUCCESS);
    // With the other nodes stopped, the put cannot complete.
    dkv.pids[1..].iter().for_each(|pid| tests::process::signal(*pid, Signal::SIGSTOP));
    let (client, has_responded) = (dkv.machine.at(7071, Protocol::Http2), Cell::new(false));
    assert_eq!(client.page("/livez").await.unwrap().status, 200);
    let put = async {
        let response = client.request("POST", "/v0/kv", ROW).await;
        has_responded.set(true);
        response
    };
    let stop = async {
        // This request uses the same connection, so it arrives after the put.
        client.page("/livez").await.unwrap();
        assert!(!has_responded.get());
        dkv.machine.end(dkv.pids[0], Signal::SIGTERM)
    };
    let (put, code) = tokio::join!(put, stop);
    let put = put.unwrap();
    assert!(put.status > 500 && !put.header("rdb-applied").is_empty(), "{put:?}");
    assert_eq!(code, Some(0));
}

/// Uses the binaries under test instead of a release build, which takes minutes.
#[tokio::test(flavor = "multi_thread")]
async fn dkvs_makefile_targets_exist() {
    let machine = Machine::new().await;
    fs::copy(root().join("Makefile"), machine.root().join("Makefile")).unwrap();
    let built = binary::path().with_file_name("");
    let make = |targets| {
        let variables = format!("CARGO='echo cargo' BINARIES='{}'", built.display());
        machine.run(&format!("make -s {targets} {variables}")).ok()
    };
    assert!(make("install").contains("cargo build --release --locked -p rdb -p rdbctl -p legacy"));
    make("build");
    for program in [".cargo/bin/dkv", "build/dkv", "build/ravel_node", "build/rdb"] {
        assert!(
            machine.run(&format!("{program} --version")).ok().contains(env!("CARGO_PKG_VERSION"))
        );
    }
    let generated = make("proto-clean proto-gen");
    assert_eq!(generated, "cargo clean --release -p api\ncargo build --release --locked -p api\n");
}
