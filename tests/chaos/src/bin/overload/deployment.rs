//! The containers, with the stores and the credentials of both roles.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use tests::client::{Client, Credentials, Protocol};
use tests::compose::Compose;
use tokio_util::sync::CancellationToken;

use crate::connection::Access;

const NODES: usize = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// A closed cluster with two data groups.
pub(crate) struct Deployment {
    compose: Compose,
    pub(crate) tenant: Access,
    /// The overloading role's store in the tenant's group.
    pub(crate) same_group: Access,
    /// Its store in the other group.
    pub(crate) other_group: Access,
}

impl Deployment {
    pub(crate) async fn start(memory: &str) -> Self {
        let compose = Compose::prepare()
            .with_variable("RDB_NODES", &NODES.to_string())
            .with_variable("RDB_NODE_MEMORY", memory);
        compose.start_with(&["--auth"]);
        // An engine that may not use the memory controller drops the limit, and starts anyway.
        let limit = ["inspect", "--format", "{{.HostConfig.Memory}}", &compose.node(0)];
        if compose.docker(&limit).trim() == "0" {
            eprintln!("NOT TESTED: the memory limit, because the engine has no memory cgroup");
        }

        let proxy = format!("https://localhost:{}", compose.port());
        let ca = compose.certificate("ca.crt");
        let token = fs::read_to_string(compose.home().join("rdb/admin.token"));
        let token = token.expect("the script saves the admin token").trim().to_owned();
        let credentials = Credentials { token: Some(token), ..Credentials::default() };
        let admin = Client::with_credentials(&proxy, &ca, Protocol::Http2, &credentials);

        let group = create_store(&admin, "tenant").await;
        let same_group = find_store(&admin, |found| found == group).await;
        let other_group = find_store(&admin, |found| found != group).await;
        let bulk_token = create_role(&admin, "bulk", &[&same_group, &other_group]).await;
        let nodes = (0..NODES).map(|n| format!("https://{}:8080", compose.address(n)));
        let tenant = Access {
            urls: [proxy].into_iter().chain(nodes).collect(),
            ca: fs::read(ca).expect("read the CA's certificate"),
            store: "tenant".to_owned(),
            token: Some(create_role(&admin, "tenant", &["tenant"]).await),
        };
        let bulk = |store| Access { store, token: Some(bulk_token.clone()), ..tenant.clone() };
        Self { same_group: bulk(same_group), other_group: bulk(other_group), tenant, compose }
    }

    /// Returns the most anonymous memory that any node had before `stop`.
    pub(crate) async fn peak_heap_mib(&self, stop: &CancellationToken) -> u64 {
        let pids = Vec::from_iter(self.nodes().map(|name| self.inspect(&name, "{{.State.Pid}}")));
        let mut peak_kib = 0;
        while !stop.is_cancelled() {
            peak_kib = pids.iter().filter_map(|pid| heap_kib(pid)).fold(peak_kib, u64::max);
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
        peak_kib >> 10
    }

    /// Describes each container that has stopped or lost a process since it was created.
    pub(crate) fn restarts(&self) -> Vec<String> {
        let format = "{{.State.Status}}, {{.RestartCount}} restarts, OOM: {{.State.OOMKilled}}";
        let containers = self.nodes().chain([self.compose.proxy()]);
        let states = containers.map(|name| format!("{name}: {}", self.inspect(&name, format)));
        states.filter(|state| !state.ends_with("running, 0 restarts, OOM: false")).collect()
    }

    /// Prints the warnings and errors in the nodes' logs.
    pub(crate) fn print_warnings(&self) {
        for name in self.nodes() {
            let log = self.compose.docker_logs(&name);
            for line in log.lines().filter(|line| line.contains("WARN") || line.contains("ERROR")) {
                eprintln!("{name}: {line}");
            }
        }
    }

    fn nodes(&self) -> impl Iterator<Item = String> {
        (0..NODES).map(|n| self.compose.node(n))
    }

    fn inspect(&self, container: &str, format: &str) -> String {
        self.compose.docker(&["inspect", "--format", format, container]).trim().to_owned()
    }
}

fn heap_kib(pid: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()
}

async fn send(admin: &Client, method: &str, path: &str, body: Value) -> tests::response::Response {
    let response = admin.request(method, path, body.to_string()).await.expect("reach the proxy");
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

/// Creates a store unless it exists, and returns its group.
async fn create_store(admin: &Client, name: &str) -> u32 {
    send(admin, "PUT", &format!("/v1/collections/{name}"), json!({"layout": "ordered"})).await;
    let written = send(admin, "PUT", &format!("/v1/kv/{name}/first"), json!(1)).await;
    written.group().expect("a write names its group")
}

/// Creates stores until one is in a wanted group, and returns its name.
async fn find_store(admin: &Client, is_wanted: impl Fn(u32) -> bool) -> String {
    for name in (0..100).map(|n| format!("bulk{n}")) {
        if is_wanted(create_store(admin, &name).await) {
            return name;
        }
    }
    panic!("a hundred stores are all in one group");
}

/// Creates a role with the default limits, and returns the secret of a token for it.
async fn create_role(admin: &Client, name: &str, stores: &[&str]) -> String {
    let rule = |store| json!({"collection": store, "allow": ["read", "write"]});
    let rules = Vec::from_iter(stores.iter().map(rule));
    send(admin, "PUT", &format!("/v1/auth/roles/{name}"), json!({"rules": rules})).await;
    let created = send(admin, "POST", "/v1/auth/tokens", json!({"role": name, "name": name})).await;
    let created = created.json();
    created.get("token").and_then(Value::as_str).expect("a new token has a secret").to_owned()
}
