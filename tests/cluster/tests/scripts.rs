//! Tests the shell scripts that generate certificates, start and stop containers, and build images.

use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Output};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{env, fs};

use tempfile::TempDir;
use tests::compose::{fails, printed, root};

/// How far behind the verifier's clock is. Certificates are valid from an hour before creation.
const BEHIND_SECONDS: u64 = 3_000;

fn generate(home: &Path, arguments: &[&str]) -> Output {
    let mut script = Command::new(root().join("generateCerts.sh"));
    script.args(arguments).env("RDB_HOME", home).output().expect("start generateCerts.sh")
}

#[test]
fn certificates_require_valid_hosts_and_are_backdated() {
    let home = tempfile::Builder::new().prefix("rdb with space ").tempdir().unwrap();
    for wrong in ["db.example.org:8443", "10.0.0.300", "https://db.example.org", ""] {
        let rejected = generate(home.path(), &["--host", wrong]);
        assert_eq!(rejected.status.code(), Some(2), "{wrong}: {rejected:?}");
    }
    let made = generate(home.path(), &["--host", "db.example.org", "--host", "fe80::1"]);
    assert!(made.status.success(), "{made:?}");
    let certs = home.path().join("rdb/certs");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let mut verify = Command::new("openssl");
    verify.current_dir(&certs).args(["verify", "-x509_strict", "-CAfile", "ca.crt"]);
    verify.args(["-attime", &(now - BEHIND_SECONDS).to_string()]);
    verify.args(["-verify_hostname", "db.example.org", "haproxy/haproxy.crt"]);
    assert_eq!(printed(&mut verify).trim(), "haproxy/haproxy.crt: OK");
}

/// The programs that the scripts may use. macOS has them all, but neither `flock` nor `timeout`.
const PROGRAMS: &str = "bash cat chmod chown cksum cp cut date dirname grep id ls mkdir mktemp mv \
                        openssl perl rm sleep tail touch tr uname";

/// A fake `docker` that records its calls. It has no images, and prints `$INFO` for `docker info`.
/// A restore chooses the backup `$CHOSEN`, and exits with `$RESTORE_EXIT`. If `$SHOWN` is set, a
/// build compiles a crate until that file names it, and then fails.
const DOCKER: &str = r#"#!/bin/sh
echo "$RDB_UID $*" >>"$RDB_HOME/calls"
case "$*" in
info*) echo "$INFO" ;;
"image inspect "[dr]*) exit 1 ;;
build*)
    [ -n "$SHOWN" ] || exit 0
    printf '\033[91m   Compiling raft v1.0.0\n'
    tries=0
    until grep -q raft "$SHOWN" || [ $((tries += 1)) -gt 600 ]; do sleep 0.1; done
    echo "error: no space left" >&2
    exit 1
    ;;
ps*rdbproxy*) echo "${PROXY-running}" ;;
*"backup verify"*.db) echo "error: it is an etcd snapshot, not a backup" >&2; exit 1 ;;
*"import --dry-run"*damaged.db) exit 1 ;;
*"backup verify"*) echo "$CHOSEN" ;;
*"rdb_replica_0 restore"*) touch "$RDB_HOME/rdb_replica_0/identity"; exit "${RESTORE_EXIT:-0}" ;;
port*) echo "2379/tcp -> 127.0.0.1:$PUBLISHED" ;;
esac
"#;

/// A machine with only [`PROGRAMS`], a fake container engine and a fake curl.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let home = tempfile::Builder::new().prefix("rdb with space ").tempdir().unwrap();
        let path = env::var_os("PATH").unwrap();
        for name in PROGRAMS.split(' ') {
            let found = env::split_paths(&path).map(|dir| dir.join(name)).find(|at| at.is_file());
            symlink(found.unwrap(), home.path().join(name)).unwrap();
        }
        for (name, text) in [("docker", DOCKER), ("curl", "#!/bin/sh\n")] {
            fs::write(home.path().join(name), text).unwrap();
            fs::set_permissions(home.path().join(name), PermissionsExt::from_mode(0o755)).unwrap();
        }
        Self(home)
    }

    fn script(&self, name: &str, info: &str) -> Command {
        let mut script = Command::new(root().join(name));
        script.env_clear().env("PATH", self.0.path()).env("RDB_HOME", self.0.path());
        script.env("INFO", info).env("RDB_ETCD_PORT", "off");
        script
    }

    /// The start script, for one node, called from the home directory.
    fn start(&self) -> Command {
        let mut script = self.script("startupDev.sh", "");
        script.current_dir(self.0.path()).env("RDB_NODES", "1");
        script
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    /// Runs a script, and returns the user id and the arguments of its last call to Compose.
    fn compose_of(&self, name: &str, info: &str) -> String {
        printed(&mut self.script(name, info));
        let calls = fs::read_to_string(self.0.path().join("calls")).unwrap();
        calls.lines().rfind(|line| line.contains("--project-name")).unwrap().to_owned()
    }
}

#[test]
fn docker_desktop_gets_named_volumes_and_data_stays_where_it_is() {
    let machine = Machine::new();
    let is_named = |script, info| machine.compose_of(script, info).contains("named-volumes.yml");
    assert!(!is_named("startupDev.sh", "Debian"));
    assert!(is_named("startupDev.sh", "Docker Desktop"));
    assert!(is_named("stopDev.sh", "Debian") && is_named("startupDev.sh", "Debian"));
    fs::write(machine.0.path().join("rdb_replica_3/identity"), "").unwrap();
    assert!(!is_named("startupDev.sh", "Docker Desktop"));
}

#[test]
fn the_number_of_nodes_is_checked_and_remembered() {
    let machine = Machine::new();
    let read = |file| fs::read_to_string(machine.0.path().join("rdb").join(file)).unwrap();
    let start = || machine.script("startupDev.sh", "");
    for wrong in ["0", "10", "-1", "seven", "3 "] {
        let rejected = start().env("RDB_NODES", wrong).output().unwrap();
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert!(!rejected.status.success() && stderr.contains("from 1 to 9"), "{wrong}: {stderr}");
    }
    printed(start().env("RDB_NODES", "1").env("RDB_HTTPS_PORT", "8443"));
    assert_eq!(read("nodes/seeds"), "rdb_replica_0=rdb_replica_0:7402\n");
    let certificate = read("certs/containers/rdb_replica_0/node.crt");
    assert!(printed(start().env("RDB_NODES", "9")).contains("localhost:8443 (9 nodes"));
    assert_eq!(read("certs/containers/rdb_replica_0/node.crt"), certificate);
    assert_ne!(read("certs/containers/rdb_replica_8/node.crt"), certificate);
    fs::write(machine.0.path().join("rdb_replica_8/identity"), "").unwrap();
    assert!(printed(&mut start()).contains("(9 nodes"));

    let rejected = start().env("RDB_NODES", "2").output().unwrap();
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    assert!(!rejected.status.success() && stderr.contains("one voter"), "{stderr}");
    assert_eq!(read("nodes/servers").lines().count(), 9);
    printed(machine.script("stopDev.sh", "").args(["--volumes", "--yes"]));
    assert!(!machine.0.path().join("rdb_replica_8").exists());
}

#[test]
fn an_etcd_port_is_published_unless_another_program_has_it() {
    let machine = Machine::new();
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [first, second] = listeners.each_ref().map(|it| it.local_addr().unwrap().port());
    // The running proxy has one of the two ports.
    for (own, taken, inside) in [(first, second, 2379), (second, first, 2380)] {
        let mut start = machine.script("startupDev.sh", "");
        start.env("RDB_NODES", "1").env("PUBLISHED", own.to_string());
        start.env("RDB_ETCD_PORT", first.to_string());
        let started = start.env("RDB_ETCD_STORES", format!("events={second}")).output().unwrap();
        assert!(started.status.success(), "{started:?}");
        let [stdout, stderr] =
            [started.stdout, started.stderr].map(|it| String::from_utf8(it).unwrap());
        assert!(stderr.contains(&format!("port {taken} is in use")), "{stderr}");
        let example = format!("\n  etcdctl --endpoints https://localhost:{first} --cacert ");
        assert_eq!(stdout.contains(&example), own == first, "{stdout}");
        let file = fs::read_to_string(machine.0.path().join("rdb/etcd.yml")).unwrap();
        assert!(file.contains(&format!(r#"ports: ["127.0.0.1:{own}:{inside}"]"#)), "{file}");
    }
    assert!(machine.compose_of("stopDev.sh", "").contains("rdb/etcd.yml"));
    for (name, wrong) in [
        ("RDB_ETCD_PORT", "no"),
        ("RDB_ETCD_PORT", "65536"),
        ("RDB_ETCD_STORES", "a"),
        ("RDB_ETCD_PLAINTEXT", "yes"),
    ] {
        let rejected = machine.script("startupDev.sh", "").env(name, wrong).output().unwrap();
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert!(!rejected.status.success() && stderr.contains(name), "{wrong}: {stderr}");
    }
}

#[test]
fn plaintext_at_the_proxy_is_off_by_default_and_remembered() {
    let machine = Machine::new();
    for (given, expected) in [("", "false"), ("true", "true"), ("", "true"), ("false", "false")] {
        let mut start = machine.script("startupDev.sh", "");
        printed(start.env("RDB_NODES", "1").env("RDB_ETCD_PLAINTEXT", given));
        let file = fs::read_to_string(machine.0.path().join("rdb/etcd.yml")).unwrap();
        assert!(file.contains(&format!(r#"RDB_ETCD_PLAINTEXT: "{expected}""#)), "{file}");
    }
}

#[test]
fn backups_stay_on_until_they_are_turned_off() {
    let machine = Machine::new();
    printed(machine.start().env("RDB_BACKUP_TO", "it's $5").env("RDB_BACKUP_RECIPIENTS", "age1a"));
    let services = machine.read("rdb/backup.yml");
    assert!(services.contains("/it''s $$5:/var/backups/rdb:z'"), "{services}");
    printed(machine.script("stopDev.sh", "").args(["--volumes", "--yes"]));
    assert!(printed(&mut machine.script("startupDev.sh", "")).contains("it's $5, encrypted"));
    printed(machine.start().env("RDB_NODES", "2"));
    fails(machine.start().env("RDB_BACKUP_RECIPIENT", "age1b"), "is not a setting");
    fails(machine.start().env("RDB_BACKUP_RECIPIENTS", "AGE-SECRET-KEY-1A"), "private key");
    fails(machine.start().env("RDB_BACKUP_TO", "rdb/../rdb_replica_3/b"), "inside a node's data");
    fails(machine.start().env("RDB_BACKUP_TO", "s3://bucket/a"), "no credentials");
    fs::remove_dir(machine.0.path().join("it's $5")).unwrap();
    fails(&mut machine.start(), "is missing");
    assert_eq!(machine.read("rdb/backup.yml"), services);
    printed(machine.start().env("RDB_BACKUP_TO", "off"));
    assert!(!machine.compose_of("startupDev.sh", "").contains("backup.yml"));
}

#[test]
fn s3_keys_are_only_in_a_private_file() {
    let machine = Machine::new();
    let mut start = machine.start();
    start.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "first-secret");
    start.env("RDB_BACKUP_TO", "s3://bucket/a").env("CHOSEN", "s3://bucket/a/1");
    let output = start.args(["--restore", "s3://bucket/a"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let files = ["calls", "rdb/backup.env", "rdb/backup.yml", "rdb/compose.env"];
    let visible = format!("{output:?} {:?}", files.map(|file| machine.read(file)));
    assert!(!visible.contains("first-secret"), "{visible}");

    printed(machine.start().env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "other"));
    assert!(machine.read("rdb/s3/credentials").contains("AWS_SECRET_ACCESS_KEY=first-secret\n"));
    let file = fs::metadata(machine.0.path().join("rdb/s3/credentials")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_restore_resumes_with_the_same_backup_and_overwrites_nothing() {
    let machine = Machine::new();
    let restore = |newest: &str| {
        let file = machine.0.path().join(newest);
        fs::write(&file, "").unwrap();
        let mut start = machine.start();
        start.args(["--restore", "."]).env("CHOSEN", format!("/host{}", file.display()));
        start
    };
    fails(machine.start().args(["--cluster", "1"]), "need --restore");
    fails(machine.start().args(["--restore", "missing"]), "no file or directory");
    fails(restore("first.backup").env("RESTORE_EXIT", "1"), "repeat the command");
    fails(&mut machine.start(), "first.backup is incomplete");
    fails(restore("second.backup").args(["--cluster", "1"]), "first.backup is incomplete");
    printed(&mut restore("second.backup"));
    assert!(!machine.read("calls").contains("second.backup"));

    fails(&mut restore("second.backup"), "never overwrites data");
    printed(machine.script("stopDev.sh", "").arg("--move-data"));
    printed(&mut restore("second.backup"));
    assert!(machine.read("calls").contains("second.backup"));
    let kept = fs::read_dir(machine.0.path().join("rdb/removed")).unwrap().flatten();
    assert_eq!(kept.filter(|kept| kept.path().join("identity").exists()).count(), 1);
}

#[test]
fn a_restore_checks_a_snapshot_and_its_options_before_any_node_starts() {
    let machine = Machine::new();
    let restore = |file: &str, options: &[&str]| {
        fs::write(machine.0.path().join(file), "").unwrap();
        let mut start = machine.start();
        start.args(["--restore", file]).args(options);
        start
    };
    fails(machine.start().args(["--bump-revision", "1"]), "need --restore");
    for wrong in ["1e9", "-1", "4503599627370497"] {
        fails(&mut restore("etcd.db", &["--bump-revision", wrong]), "pass a number");
    }
    fails(&mut restore("rdb.backup", &["--into", "events"]), "only for an etcd snapshot");
    fails(&mut restore("damaged.db", &[]), "no node was started");
    assert!(!machine.read("calls").contains("rdb_replica_0 restore"));

    printed(&mut restore("etcd.db", &["--bump-revision", "1000000000", "--into", "events"]));
    let calls = machine.read("calls");
    assert!(calls.contains("/etcd.db --bump-revision 1000000000 --into events "), "{calls}");
}

#[test]
fn containers_run_as_uid_0_only_in_a_rootless_engine() {
    let machine = Machine::new();
    assert!(machine.compose_of("stopDev.sh", " Security Options:\n  rootless").starts_with("0 "));
    assert!(machine.compose_of("stopDev.sh", "  security:\n    rootless: true").starts_with("0 "));
    assert!(!machine.compose_of("stopDev.sh", "    rootless: false").starts_with("0 "));
}

#[test]
fn a_rootless_engine_gets_a_hint_for_a_privileged_port() {
    let machine = Machine::new();
    let first = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap();
    let is_privileged = first.trim().parse::<u16>().unwrap() > 1;
    for (info, expected) in [("rootless", is_privileged), ("Debian", false)] {
        let mut start = machine.start();
        start.env("INFO", info).env("PROXY", "").env("RDB_HTTPS_PORT", "1");
        let stderr = String::from_utf8(start.output().unwrap().stderr).unwrap();
        assert_eq!(stderr.contains("cannot publish port 1\n"), expected, "{stderr}");
    }
}

#[test]
fn a_program_that_is_missing_is_named() {
    let machine = Machine::new();
    for name in ["openssl", "docker", "curl", "bash"] {
        fs::remove_file(machine.0.path().join(name)).unwrap();
        let rejected = machine.script("startupDev.sh", "").output().unwrap();
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert!(
            !rejected.status.success() && stderr.contains(&format!("{name} is missing")),
            "{stderr}"
        );
    }
}

#[test]
fn build_shows_its_progress_in_plain_lines_and_then_its_error() {
    let machine = Machine::new();
    let log = machine.0.path().join("stderr");
    let mut start = machine.start();
    start.env("SHOWN", &log).stderr(fs::File::create(&log).unwrap());
    assert!(!start.output().unwrap().status.success());

    let shown = machine.read("stderr");
    let (progress, error) = shown.split_once("Compiling raft").expect(&shown);
    assert!(progress.contains("crate 1: raft") && !progress.contains(['\r', '\x1b']), "{shown}");
    assert!(error.contains("no space left") && error.contains("rdb/build.log"), "{shown}");
}

/// The container engine rebuilds a layer whenever one of its input files changes.
#[test]
fn layers_of_the_image_follow_only_what_their_build_reads() {
    let folder = tempfile::tempdir().unwrap();
    let shell = |line: &str| {
        printed(Command::new("sh").current_dir(folder.path()).args(["-ec", line]).arg(root()))
    };
    shell(r#"mkdir all; cp -R "$0/api" "$0/deploy" "$0/xtask" "$0/Cargo.lock" all"#);
    shell("mkdir -p all/console/static all/console/tests");
    let layers = || {
        ["manifests", "used"].map(|layer| {
            let lay_out = format!(r#"rm -rf to; all/deploy/sources.sh {layer} all "$PWD/to""#);
            shell(&format!("{lay_out}; find to -type f | sort | xargs cksum"))
        })
    };
    for (file, changes) in [
        ("README.md", [false, false]),
        ("xtask/src/main.rs", [false, false]),
        ("console/tests/page.js", [false, false]),
        ("console/static/main.js", [false, true]),
        ("api/src/lib.rs", [false, true]),
        ("api/Cargo.toml", [true, true]),
    ] {
        let before = layers();
        shell(&format!("echo >>all/{file}"));
        let after = layers();
        assert_eq!([before[0] != after[0], before[1] != after[1]], changes, "{file}");
    }
}
