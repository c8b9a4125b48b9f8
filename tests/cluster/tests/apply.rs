//! Tests `rdbctl apply` against a cluster, and that what the admin routes return can be put back.

use serde_json::{Value, json};
use tests::{Client, Cluster, Options, Protocol, readme, shell};

use crate::auth::{grant, token};

const PAGE: &str = "docs/operations/apply.md";

async fn start() -> (Cluster, String) {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    (cluster, admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_goes_from_the_first_print_to_a_drift_check() {
    let (cluster, admin) = start().await;
    let run = |section: &str| {
        let mut bash = shell::program(cluster.root(), "bash");
        bash.env("RDBCTL_ENDPOINTS", cluster.node(0).client.base()).env("RDBCTL_TOKEN", &admin);
        bash.env("RDBCTL_CACERT", &cluster.ca).env("RDBCTL_TIMEOUT", "60s");
        let lines = readme::parse(section, "```bash");
        assert!(!lines.is_empty());
        tokio::task::block_in_place(|| readme::check(&lines, &mut bash, cluster.root(), ""));
    };

    let page = readme::page(PAGE);
    let (before, rest) = page.split_once("```toml").unwrap();
    let (added, after) = rest.split_once("```").unwrap();
    run(before);
    let file = cluster.root().join("access.toml");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + added).unwrap();
    run(after);

    let shell = |line: &str| cluster.shell(&format!("export RDBCTL_TOKEN={admin}; {line}"));
    shell("rdbctl apply --print | rdbctl apply - --prune --check").ok();
    let web = shell("rdbctl auth token create --role web --name shop").ok();
    let as_web = |line: &str| cluster.shell(&format!("RDBCTL_TOKEN={} rdbctl {line}", web.trim()));
    as_web("put tenant-7 k v").ok();
    as_web("put tenant k v").fails(7, "lacks `write`");
    assert_eq!(as_web("auth whoami -o plain").ok(), "token:shop\tweb\n");

    let nightly = shell("rdbctl auth token create --role nightly").ok();
    cluster.shell(&format!("RDBCTL_TOKEN={} rdbctl backup night.backup", nightly.trim())).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_admin_route_returns_can_be_put_back() {
    let (cluster, admin) = start().await;
    for collection in ["t-*", r"t-\*"] {
        grant(&cluster.operator(), "app", collection, "a/", &["read"]).await;
    }
    let setup = "rdbctl auth cert put web --role app && echo secret-word | rdbctl auth user put u \
                 --role app && rdbctl collections create c --ordered && rdbctl collections set c \
                 --quota 1GiB";
    cluster.shell(&format!("export RDBCTL_TOKEN={admin}; {setup}")).ok();

    let base = cluster.node(0).client.base();
    let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(admin));
    let get = async |path: &str, pointer: &str| -> Value {
        client.page(path).await.unwrap().json().pointer(pointer).unwrap().clone()
    };
    for (read, pointer, method, write) in [
        ("/v1/auth/roles/app", "", "PUT", "/v1/auth/roles/app"),
        ("/v1/auth/roles/app", "", "PATCH", "/v1/auth/roles/app"),
        ("/v1/auth/certs", "/certs/0", "PUT", "/v1/auth/certs/web"),
        ("/v1/auth/users", "/users/0", "PATCH", "/v1/auth/users/u"),
        ("/v1/collections/c", "", "PUT", "/v1/collections/c"),
        ("/v1/collections/c", "", "PATCH", "/v1/collections/c"),
        ("/v1/collections?settings=true", "/collections/0", "PATCH", "/v1/collections/c"),
        ("/v1/cluster/settings", "", "PATCH", "/v1/cluster/settings"),
    ] {
        let mut saved = get(read, pointer).await;
        let response = client.request(method, write, saved.to_string()).await.unwrap();
        assert!(response.status < 300, "{method} {write}: {}", response.text());
        assert_eq!(get(read, pointer).await, saved, "{method} {write}");

        saved["name"] = json!("other");
        assert_eq!(client.request(method, write, saved.to_string()).await.unwrap().status, 400);
    }

    // A history that was never set stays so.
    client.request("PUT", "/v1/collections/hashed", "").await.unwrap();
    let settings = get("/v1/collections?settings=true", "").await;
    let described = get("/v1/collections/hashed", "").await.to_string();
    let response = client.request("PATCH", "/v1/collections/hashed", described).await.unwrap();
    assert_eq!(response.status, 204);
    assert_eq!(get("/v1/collections?settings=true", "").await, settings);
}
