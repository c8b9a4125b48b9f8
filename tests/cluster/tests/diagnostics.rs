//! Stages incidents among ordinary clients, and checks that the diagnostics name their cause.

use std::time::Duration;

use serde_json::{Value, json};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Command, Credentials, Node, Options, Protocol};
use tokio::time::sleep;

use crate::auth::{grant, token};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// A cluster with auth, which all clients reach through the proxy.
struct Site {
    cluster: Cluster,
    proxy: Proxy,
    admin_token: String,
}

impl Site {
    async fn start() -> Self {
        let cluster = Cluster::start().await;
        let proxy = Proxy::for_cluster(&cluster).await;
        let admin_token = cluster.operator().enable_auth(true, None).await.unwrap().token;
        grant(&cluster.operator(), "app", "*", "", &["read", "write"]).await;
        Self { cluster, proxy, admin_token }
    }

    /// Returns the client `token:NAME` at the address `127.0.0.HOST`.
    async fn client(&self, name: &str, host: u8) -> Client {
        let created = self.cluster.operator().create_token("app", Some(name), None).await.unwrap();
        let address = Some([127, 0, 0, host].into());
        let credentials = Credentials { address, ..token(created.token) };
        Client::with_credentials(&self.proxy.base, &self.proxy.ca, Protocol::Http2, &credentials)
    }

    /// Runs the incident beside ordinary clients, until the command's first row names the `cause`.
    async fn diagnose(&self, incident: impl AsyncFn(u64), command: &str, cause: &str) {
        let ordinary = async |name, host| {
            let client = self.client(name, host).await;
            for number in 0_u64.. {
                let key = format!("{name}/{}", number % 50);
                let _put = client.send(&Command::put_key("shop", &key, "value")).await;
                let _get = client.send(&Command::get_key("shop", &key)).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        let repeated = async {
            for round in 0.. {
                incident(round).await;
            }
        };

        let Self { cluster, proxy, admin_token } = self;
        let line =
            format!("RDBCTL_TOKEN={admin_token} rdbctl {command} -o plain -e {}", proxy.base);
        let diagnosed = until(command, WAIT_MAX, async || {
            let shown = cluster.shell_beside(&line).await;
            let has_bystanders = shown.out.contains("carts") && shown.out.contains("orders");
            let names_cause =
                shown.out.lines().take(1).any(|row| row.replace('\t', " ").contains(cause));
            if has_bystanders && names_cause { Ok(()) } else { Err(format!("{shown:?}")) }
        });
        let load = async { tokio::join!(ordinary("carts", 2), ordinary("orders", 3), repeated) };
        tokio::select! {
            () = diagnosed => {}
            _ = Box::pin(load) => unreachable!("the load does not end"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn top_names_a_client_that_lists_a_large_store_in_a_loop() {
    let site = Site::start().await;
    let controller = site.client("controller", 9).await;
    let fill = json!({"then": [{"push": {"key": "pods", "values": vec!["v".repeat(200); 1000]}}]});
    for _ in 0..20 {
        until("a push", WAIT_MAX, async || {
            match controller.request("POST", "/v1/txn/etcd", fill.to_string()).await {
                Ok(response) if response.status == 200 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    let all_keys = r#"{"key":"AA==","range_end":"AA=="}"#;
    let list = async |_| drop(controller.request("POST", "/v3/kv/range", all_keys).await);
    site.diagnose(list, "top --sort rows", "token:controller 127.0.0.9 etcd range ").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn top_names_a_key_that_one_client_hammers() {
    let site = Site::start().await;
    let poller = site.client("poller", 9).await;
    let poll = async |_| drop(poller.request("GET", "/v1/kv/shop/flags%1B[2J", "").await);
    site.diagnose(poll, "top --by key --limit 100", r"shop flags\u{1b}[2J").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn du_names_a_prefix_that_one_client_fills() {
    let site = Site::start().await;
    let uploader = site.client("uploader", 9).await;
    let value = "v".repeat(2000);
    let fill = async |round| {
        let _put = uploader.send(&Command::put_key("shop", &format!("tmp/{round}"), &value)).await;
    };
    site.diagnose(fill, "du shop", "tmp/").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn diagnostics_work_without_a_majority_and_log_keys_as_text() {
    let options = Options::default().nodes(3).set("log.slow_keys", "true");
    let cluster = Cluster::start_with(options).await;
    let survivor = cluster.node(0);
    let put = Command::put_key("c", "hidden\n\u{1b}[2J", "secret");
    let group = survivor.client.ok(&put).await.group();
    cluster.nodes[1..].iter().for_each(Node::kill);

    let changed = cluster.shell("rdbctl log-level debug --slow 1ms -o plain").ok();
    assert_eq!(changed.trim(), survivor.name);
    let put = put.within(Duration::from_millis(100));
    until("the failed put in the log", WAIT_MAX, async || {
        assert_ne!(survivor.client.response_to(&put).await.status, 200);
        let log = survivor.log();
        let is_logged = log.contains(r#"key="hidden\n\u{1b}[2J""#) && log.contains(" DEBUG ");
        if is_logged { Ok(()) } else { Err(log) }
    })
    .await;
    assert!(!survivor.log().contains("secret"));

    let slow = cluster.shell("rdbctl slow");
    assert!(slow.err.contains(&cluster.node(2).name), "{slow:?}");
    assert!(slow.ok().contains(r"hidden\n\u{1b}[2J"));

    let bundle: Value =
        cluster.shell("rdbctl debug b.gz --timeout 5s >/dev/null && gzip -dc b.gz").json();
    assert!(!bundle.to_string().contains("hidden"));
    assert!(bundle["errors"]["du"].is_string(), "{}", bundle["errors"]);
    assert!(bundle["du"]["nodes"][0]["free_bytes"].is_u64());
    assert_eq!(bundle["slow"]["nodes"][0]["report"]["requests"][0]["group"], json!(group));
    assert_eq!(bundle["top"]["nodes"][1]["report"], Value::Null);
    assert!(bundle["log"].to_string().contains("the log settings were changed"));
}
