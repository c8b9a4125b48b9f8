//! Runs `deploy/single-etcd.yml`, with etcd's own client in another container.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tests::compose::{printed, root};
use tests::deadline::until;
use tests::{binary, tools};

const PROJECT: &str = "rdbtest-single";
const IMAGE: &str = "rdb-single:test";
const HEALTHY_MAX: Duration = Duration::from_secs(60);

/// The Compose project, with a folder for its clients. Dropping it deletes its data.
struct Service(TempDir);

impl Service {
    /// Builds the node's image, with `etcdctl` added.
    fn build() -> Self {
        let service = Self(tempfile::tempdir().unwrap());
        let (context, rdb) = (service.0.path().join("image"), binary::path());
        let mut rootfs = Command::new(root().join("deploy/rootfs.sh"));
        printed(rootfs.args([&context, &rdb, &rdb.with_file_name("rdbctl"), &etcdctl()]));
        let mut build = Command::new("docker");
        build.args(["build", "-t", IMAGE, "-f"]).arg(root().join("deploy/Dockerfile.prebuilt"));
        printed(build.arg(context));
        printed(&mut service.compose("down --volumes"));
        service
    }

    fn compose(&self, words: &str) -> Command {
        let mut compose = Command::new("sh");
        let choose = r#"if docker compose version >/dev/null 2>&1
            then exec docker compose "$@"; else exec docker-compose "$@"; fi"#;
        compose.args(["-c", choose, "sh", "--project-name", PROJECT, "--file"]);
        compose.arg(root().join("deploy/single-etcd.yml")).args(words.split(' '));
        compose.env("RDB_IMAGE", IMAGE).current_dir(self.0.path());
        compose
    }

    fn container(&self) -> String {
        printed(&mut self.compose("ps -q etcd")).trim().to_owned()
    }

    /// Runs a Compose command, and waits until the health check passes.
    async fn start(&self, words: &str) {
        printed(&mut self.compose(words));
        let container = self.container();
        until("the service to be healthy", HEALTHY_MAX, async || {
            let words = ["inspect", "--format", "{{.State.Health.Status}}", &container];
            let health = printed(Command::new("docker").args(words));
            if health.trim() == "healthy" { Ok(()) } else { Err(health) }
        })
        .await;
    }

    /// Signs the node's certificate again, with a lifetime that has passed when this returns.
    fn expire_certificate(&self) {
        let script = "docker cp $0:/var/lib/rdb/certs . && cd certs && \
                      openssl req -new -key etcd.key -subj /CN=etcd/OU=node \
                      -addext subjectAltName=DNS:etcd | \
                      openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 0 \
                      -out old.crt && \
                      chmod 644 old.crt && docker cp old.crt $0:/var/lib/rdb/certs/etcd.crt && \
                      sleep 2";
        let mut shell = Command::new("sh");
        printed(shell.args(["-c", script, &self.container()]).current_dir(self.0.path()));
    }

    /// Runs `etcdctl` in another container of the project's network.
    fn etcdctl(&self, words: &str) -> String {
        let mut run = Command::new("docker");
        run.args(["run", "--rm", "--network", &format!("{PROJECT}_default"), "--user", "0"]);
        run.args(["-v", &format!("{}:/files:z", self.0.path().display())]);
        run.args(["--entrypoint", "etcdctl", IMAGE, "--endpoints", "http://etcd:2379"]);
        printed(run.args(["--dial-timeout=30s", "--command-timeout=30s"]).args(words.split(' ')))
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _shown = self.compose("logs --tail 50").status();
        }
        let _removed = self.compose("down --volumes").stdin(Stdio::null()).output();
    }
}

/// The binary of `etcdctl`, and not the script that setup starts it with.
fn etcdctl() -> PathBuf {
    let unpacked = tools::folder().join("etcd/usr/bin/etcdctl");
    if unpacked.is_file() { unpacked } else { tools::program("etcdctl") }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_single_etcd_keeps_its_promises() {
    let service = Service::build();
    service.start("up -d").await;
    service.etcdctl("put a 1");
    service.start("restart etcd").await;
    service.etcdctl("put b 2");
    printed(&mut service.compose("kill etcd"));
    service.start("up -d").await;
    service.etcdctl("put c 3");
    printed(&mut service.compose("down"));
    service.start("up -d").await;
    assert_eq!(service.etcdctl("get a z --print-value-only"), "1\n2\n3\n");

    service.expire_certificate();
    service.start("restart etcd").await;
    let log = printed(&mut service.compose("logs etcd"));
    assert!(log.contains("certificate has expired"), "{log}");
    service.etcdctl("put d 4");

    service.etcdctl("snapshot save /files/etcd.db");
    printed(&mut service.compose("down --volumes"));
    let mut restore = service.compose("run --rm -T etcd restore - --bump-revision 1000000000");
    let snapshot = File::open(service.0.path().join("etcd.db")).unwrap();
    let restored = restore.stdin(snapshot).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    service.start("up -d").await;
    assert_eq!(service.etcdctl("get a z --print-value-only"), "1\n2\n3\n4\n");
}
