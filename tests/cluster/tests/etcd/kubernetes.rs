//! Runs a real kube-apiserver on rdb. Only the nextest profile `kubernetes` has these tests.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::wire::etcd::LeaseKeepAliveRequest;
use api::wire::etcd::lease_client::LeaseClient;
use reqwest::{Method, Response};
use serde_json::{Value, json};
use tests::Cluster;
use tests::ca::{Leaf, TestCa};
use tests::deadline::until;
use tests::etcd::{self, Background, Etcd};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tonic::transport::Endpoint;

use super::{WAIT_MAX, number};
use crate::backups::undo::delete_with_etcdctl;
use crate::etcd_follow::Follower;
use crate::etcd_import::Store;
use crate::etcd_restore::{restore, wipe};
use crate::etcd_snapshots::save;

const START_MAX: Duration = Duration::from_secs(180);
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const TOKEN: &str = "smoke-test";

struct Apiserver {
    http: reqwest::Client,
    url: String,
    process: Background,
}

impl Apiserver {
    /// Starts it on the store at `url`. It serves with a certificate of the cluster's CA.
    async fn start(cluster: &Cluster, url: &str) -> Self {
        let serving = TestCa::of(cluster).issue("apiserver", &Leaf::node("localhost"));
        let (root, port) = (cluster.root(), etcd::free_port());
        fs::write(root.join("tokens"), format!("{TOKEN},admin,1,system:masters\n")).unwrap();
        let mut command = etcd::command(root, "kube-apiserver");
        command.args(["--etcd-servers", url]);
        if url.starts_with("https") {
            command.arg("--etcd-cafile").arg(&cluster.ca);
            command.arg("--etcd-certfile").arg(&cluster.client_cert);
            command.arg("--etcd-keyfile").arg(&cluster.client_key);
        }
        command.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}")]);
        command.args(["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]);
        command.args(["--token-auth-file=tokens", "--service-account-issuer=https://localhost"]);
        command.args(["--service-cluster-ip-range=10.0.0.0/24", "--cert-dir=."]);
        for (flag, file) in [
            ("--tls-cert-file", &serving.cert),
            ("--tls-private-key-file", &serving.key),
            ("--service-account-key-file", &serving.cert),
            ("--service-account-signing-key-file", &serving.key),
        ] {
            command.arg(flag).arg(file);
        }
        let ca = reqwest::Certificate::from_pem(&fs::read(&cluster.ca).unwrap()).unwrap();
        let http = reqwest::Client::builder().tls_certs_only([ca]).no_proxy().timeout(WAIT_MAX);
        let mut this = Self {
            http: http.build().unwrap(),
            url: format!("https://localhost:{port}"),
            process: Background::start(&mut command, &root.join("apiserver.log")),
        };
        let start = Instant::now();
        for path in ["/readyz", "/api/v1/namespaces/default"] {
            while !this.send(Method::GET, path, None).await.is_ok_and(|it| it.status() == 200) {
                let is_starting = this.process.is_running() && start.elapsed() < START_MAX;
                assert!(is_starting, "{path} is not served:\n{}", this.process.output());
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
        this
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> reqwest::Result<Response> {
        let request = self.http.request(method, format!("{}{path}", self.url)).bearer_auth(TOKEN);
        match body {
            Some(body) => request.json(body).send().await,
            None => request.send().await,
        }
    }

    /// Sends a request below [`MAPS`], which must end with this status.
    async fn call(&self, method: Method, path: &str, body: Option<&Value>, status: u16) -> Value {
        let response = self.send(method, &format!("{MAPS}{path}"), body).await.unwrap();
        let (got, body): (_, Value) = (response.status(), response.json().await.unwrap());
        assert_eq!(got, status, "{path}: {body}");
        body
    }

    /// How many consistent lists of config maps came from the watch cache, which needs rdb's
    /// progress notifications.
    async fn lists_from_cache(&self) -> f64 {
        let page = self.send(Method::GET, "/metrics", None).await.unwrap().text().await.unwrap();
        let words = [
            "cache_consistent_read_total",
            "\"configmaps\"",
            "fallback=\"false\"",
            "success=\"true\"",
        ];
        let lines = page.lines().filter(|line| words.iter().all(|word| line.contains(word)));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }
}

fn names(list: &Value) -> Vec<String> {
    let items = list["items"].as_array().unwrap().iter();
    items.map(|item| item["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_creates_lists_watches_updates_and_deletes() {
    let cluster = Cluster::start_with(tests::Options::default().nodes(1).groups(1)).await;
    let api = Apiserver::start(&cluster, cluster.node(0).client.base()).await;
    let all = Vec::from_iter((0..25).map(|n| format!("map-{n:02}")));
    for name in &all {
        api.call(Method::POST, "", Some(&json!({"metadata": {"name": name}})), 201).await;
    }
    api.call(Method::POST, "", Some(&json!({"metadata": {"name": all[0]}})), 409).await;

    let mut page = api.call(Method::GET, "?limit=10", None, 200).await;
    let (mut listed, version) = (names(&page), number(&page["metadata"]["resourceVersion"]));
    let watch = format!("{MAPS}?watch=1&resourceVersion={version}");
    let mut watch = api.send(Method::GET, &watch, None).await.unwrap();

    let mut map = api.call(Method::GET, "/map-00", None, 200).await;
    map["data"] = json!({"writer": "first"});
    api.call(Method::PUT, "/map-00", Some(&map), 200).await;
    map["data"] = json!({"writer": "second"});
    api.call(Method::PUT, "/map-00", Some(&map), 409).await;
    api.call(Method::DELETE, "/map-24", None, 200).await;

    // Later pages belong to the first one's snapshot, so they still have the deleted object.
    while let Some(token) = page["metadata"]["continue"].as_str() {
        page = api.call(Method::GET, &format!("?limit=10&continue={token}"), None, 200).await;
        listed.extend(names(&page));
    }
    assert_eq!(listed, all);

    let mut lines = String::new();
    while lines.matches('\n').count() < 2 {
        lines += &String::from_utf8_lossy(&watch.chunk().await.unwrap().unwrap());
    }
    let events = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let events: Value =
        events.map(|it| json!([it["type"], it["object"]["metadata"]["name"]])).collect();
    assert_eq!(events, json!([["MODIFIED", "map-00"], ["DELETED", "map-24"]]));

    // A write to another resource leaves the cache behind, until rdb reports progress.
    until("a consistent list from the cache", WAIT_MAX, async || {
        let before = api.lists_from_cache().await;
        let secret = json!({"metadata": {"generateName": "other-"}});
        let created = api.send(Method::POST, "/api/v1/namespaces/default/secrets", Some(&secret));
        assert_eq!(created.await.unwrap().status(), 201);
        assert_eq!(names(&api.call(Method::GET, "", None, 200).await), all[..24]);
        (api.lists_from_cache().await > before).then_some(()).ok_or("it fell back".to_owned())
    })
    .await;

    deleted_maps_come_back(&cluster, &api, &all[..24]).await;
}

/// Deletes all config maps behind kube-apiserver's back, and undoes that while it keeps running.
async fn deleted_maps_come_back(cluster: &Cluster, api: &Apiserver, all: &[String]) {
    let before = api.call(Method::GET, "/map-00", None, 200).await;
    let mistake = delete_with_etcdctl(cluster, "/registry/configmaps/");
    assert!(names(&api.call(Method::GET, "", None, 200).await).is_empty());

    // kube-apiserver recreates its own config maps in kube-system, which the undo then keeps.
    let undo = cluster.shell(&format!("rdbctl undo etcd --revision {mistake} --yes"));
    assert!(matches!(undo.code, Some(0 | 6)), "{undo:?}");
    assert_eq!(names(&api.call(Method::GET, "", None, 200).await), all);
    let mut after = api.call(Method::GET, "/map-00", None, 200).await;
    assert_eq!(after["metadata"]["uid"], before["metadata"]["uid"]);
    assert_eq!(after["data"], before["data"]);
    after["data"] = json!({"writer": "third"});
    api.call(Method::PUT, "/map-00", Some(&after), 200).await;
}

/// Runs kube-apiserver on a store that must have the config maps `before`, with their resource
/// versions. It creates, updates and deletes some, and returns those that it leaves.
async fn run_stage(cluster: &Cluster, url: &str, stage: &str, before: &Value) -> Value {
    let api = Apiserver::start(cluster, url).await;
    assert_eq!(api.call(Method::GET, "", None, 200).await["items"], *before, "{stage}");
    for old in before.as_array().unwrap() {
        let path = format!("/{}", old["metadata"]["name"].as_str().unwrap());
        let mut map = old.clone();
        map["data"][stage] = json!("updated");
        let new = api.call(Method::PUT, &path, Some(&map), 200).await;
        let version = |map: &Value| number(&map["metadata"]["resourceVersion"]);
        assert!(version(&new) > version(old));
        api.call(Method::PUT, &path, Some(old), 409).await;
    }
    for name in [stage, "deleted"] {
        api.call(Method::POST, "", Some(&json!({"metadata": {"name": name}})), 201).await;
    }
    // Events are stored with a lease.
    let event = json!({"metadata": {"name": stage}, "involvedObject": {"namespace": "default"}});
    assert_eq!(api.send(Method::POST, EVENTS, Some(&event)).await.unwrap().status(), 201);
    api.call(Method::DELETE, "/deleted", None, 200).await;
    api.call(Method::GET, "", None, 200).await["items"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_take_kube_apiservers_data_from_etcd_to_rdb_and_back() {
    let cluster = Cluster::start_with(tests::Options::default().nodes(1).groups(1)).await;
    let rdb = Store::of_rdb(&cluster);
    let rdb_url = cluster.node(0).client.base();

    let first = Etcd::start();
    let maps = run_stage(&cluster, first.url(), "first", &json!([])).await;
    save(&cluster, first.url(), "there.db");
    cluster.shell("rdbctl import there.db --timeout 60s").ok();
    assert!(rdb.contents().await == Store::of_etcd(&first).contents().await);

    let maps = run_stage(&cluster, rdb_url, "second", &maps).await;
    save(&cluster, rdb_url, "back.db");
    let last = Etcd::restore(&cluster.root().join("back.db"));
    assert!(Store::of_etcd(&last).contents().await == rdb.contents().await);
    assert!(rdb.leases().await.len() >= 2);

    let maps = run_stage(&cluster, last.url(), "third", &maps).await;
    assert_eq!(names(&json!({"items": maps})), ["first", "second", "third"]);
    assert_eq!(maps[0]["data"], json!({"second": "updated", "third": "updated"}));
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_stays_up_while_its_cluster_is_replaced_from_a_snapshot() {
    let cluster = Cluster::start_with(tests::Options::default().nodes(3).groups(1)).await;
    let url = cluster.node(1).client.base();
    let mut api = Apiserver::start(&cluster, url).await;
    let create = async |api: &Apiserver, name: &str| {
        api.call(Method::POST, "", Some(&json!({"metadata": {"name": name}})), 201).await
    };
    let uid_of_namespace = async |api: &Apiserver| {
        let response = api.send(Method::GET, "/api/v1/namespaces/default", None).await.unwrap();
        response.json::<Value>().await.unwrap()["metadata"]["uid"].take()
    };
    let saved = create(&api, "saved").await;
    let namespace = uid_of_namespace(&api).await;
    save(&cluster, url, "night.db");
    let lost = create(&api, "lost").await;

    // On an empty store, it would answer 404, and create its namespaces again.
    wipe(&cluster);
    cluster.node(1).wait_reason(&["no response yet from"], WAIT_MAX).await;
    let path = format!("{MAPS}/saved?timeout=10s");
    let meanwhile = api.send(Method::GET, &path, None).await.unwrap();
    assert!(meanwhile.status().is_server_error(), "{meanwhile:?}");
    restore(&cluster, "night.db").await;

    // Its cache has the lost object until it has listed the store again.
    until("a cache without the lost object", START_MAX, async || {
        let cached = api.send(Method::GET, &format!("{MAPS}?resourceVersion=0"), None).await;
        let list: Value = cached.unwrap().json().await.unwrap();
        (list["items"].is_array() && names(&list) == ["saved"])
            .then_some(())
            .ok_or(list.to_string())
    })
    .await;
    assert_eq!(api.call(Method::GET, "/saved", None, 200).await, saved);
    assert_eq!(uid_of_namespace(&api).await, namespace);
    let version = |map: &Value| number(&map["metadata"]["resourceVersion"]);
    assert!(version(&create(&api, "after").await) > version(&lost));
    assert!(api.process.is_running());
}

/// Forwards connections to the current `target`, as a load balancer does, and cuts them when that
/// changes.
async fn forward(listener: TcpListener, target: watch::Receiver<Option<String>>) {
    loop {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut target = target.clone();
        let Some(address) = target.borrow_and_update().clone() else { continue };
        tokio::spawn(async move {
            let Ok(mut server) = TcpStream::connect(address).await else { return };
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
                _ = target.changed() => {}
            }
        });
    }
}

/// Renews a lease as a lock's holder does. Returns when a store says that it has ended.
async fn hold(store: Store, lease: i64, renewed: watch::Sender<Instant>) {
    loop {
        let request = futures::stream::iter([LeaseKeepAliveRequest { id: lease }]);
        if let Ok(stream) = LeaseClient::new(store.0.clone()).lease_keep_alive(request).await
            && let Ok(Some(response)) = stream.into_inner().message().await
        {
            if response.ttl <= 0 {
                return;
            }
            renewed.send_replace(Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Creates config maps until it is aborted, and lists the acknowledged ones.
async fn create_maps(api: Arc<Apiserver>, created: watch::Sender<Vec<Value>>) {
    loop {
        let map = json!({"metadata": {"generateName": "load-"}});
        match api.send(Method::POST, MAPS, Some(&map)).await {
            Ok(response) if response.status() == 201 => {
                let map = response.json().await.unwrap();
                created.send_modify(|all| all.push(map));
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_leaves_a_live_etcd_without_losing_a_write_or_a_lock() {
    let mut cluster = Cluster::start_with(tests::Options::default().nodes(1).groups(1)).await;
    let [rdb_url] = cluster.listen_etcd(0, ["http://"]).await;
    let mut etcd = Etcd::start();
    let address = |url: &str| Some(url.trim_start_matches("http://").to_owned());

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (target, targets) = watch::channel(address(etcd.url()));
    tokio::spawn(forward(listener, targets));
    let store = || Store(Endpoint::from_shared(url.clone()).unwrap().connect_lazy());

    let api = Arc::new(Apiserver::start(&cluster, &url).await);
    let (created, mut maps) = watch::channel(Vec::new());
    let writers = [(); 4].map(|()| tokio::spawn(create_maps(Arc::clone(&api), created.clone())));
    store().grant(7, 15).await;
    let locked = store().put("/lock/7", "", 7).await;
    let (renewed, mut renewals) = watch::channel(Instant::now());
    let holder = tokio::spawn(hold(store(), 7, renewed));

    let mut follower = Follower::start(&cluster, etcd.url());
    follower.wait_output("caught up").await;
    let copied = maps.borrow().len();
    drop(maps.wait_for(|all| all.len() > copied + 200).await);

    target.send_replace(None);
    follower.press_enter();
    follower.ends_with(0, "imported").await;
    target.send_replace(address(&rdb_url));
    let switched = Instant::now();
    etcd.stop();

    let before = maps.borrow().len();
    drop(maps.wait_for(|all| all.len() > before + 100).await);
    writers.iter().for_each(tokio::task::JoinHandle::abort);
    let acknowledged = maps.borrow().clone();
    let listed = api.call(Method::GET, "", None, 200).await;
    for map in &acknowledged {
        let is_same = |item: &Value| item["metadata"] == map["metadata"];
        assert!(listed["items"].as_array().unwrap().iter().any(is_same), "{map} is lost");
    }

    drop(renewals.wait_for(|at| *at > switched).await);
    assert!(!holder.is_finished());
    let keys = store().keys_at(0).await.unwrap();
    let lock = keys.iter().find(|kv| kv.key == "/lock/7").unwrap();
    assert_eq!((lock.create_revision, lock.lease), (locked, 7));
}
