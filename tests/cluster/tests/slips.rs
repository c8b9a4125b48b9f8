//! Tests that an operator's slip is named before it does harm.

use std::fs::{self, Permissions};
use std::io::Read;
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{Command, Stdio};
use std::time::Duration;

use api::cluster::AdminOp;
use tests::deadline::until;
use tests::{Cluster, Options};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Runs a program without root's power over files, whoever runs the test.
const UNPRIVILEGED: &str = "unshare --user";

async fn one_node() -> Cluster {
    Cluster::start_with(Options::default().nodes(1).groups(1)).await
}

/// Waits until the status does or does not contain these words.
async fn wait_for_status(cluster: &Cluster, words: &str, is_expected: bool) {
    until(&format!("a change of {words:?} in the status"), WAIT_MAX, async || {
        let status = cluster.shell("rdbctl status").out;
        (status.contains(words) == is_expected).then_some(()).ok_or(status)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_word_after_backup_never_becomes_a_file() {
    let cluster = one_node().await;
    for verb in ["status", "list ."] {
        let [singular, plural] =
            ["backup", "backups"].map(|noun| cluster.shell(&format!("rdbctl {noun} {verb}")));
        assert_eq!((singular.code, singular.out), (plural.code, plural.out));
    }
    cluster.shell("rdbctl backup restore").fails(2, "write ./restore");
    cluster.shell("rdbctl backup now").fails(2, "no backup was taken");
    cluster.shell("rdbctl backup stauts").fails(2, "no backup was taken");
    cluster.shell("! ls -d status list restore now 2>/dev/null | grep .").ok();

    cluster.shell("rdbctl backup ./status && rdbctl backups verify ./status").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_replaces_a_file_only_by_force_and_an_export_only_an_export() {
    let cluster = one_node().await;
    cluster.shell("rdbctl put users alice 1 && echo text >notes").ok();
    for command in ["backup kept.backup --force", "export -f kept.csv", "export -f kept.jsonl"] {
        cluster.shell(&format!("rdbctl {command} && rdbctl {command}")).ok();
    }

    for file in ["./notes", "kept.backup"] {
        cluster.shell(&format!("rdbctl backup {file}")).fails(2, "--force");
    }
    for file in ["notes", "kept.backup"] {
        cluster.shell(&format!("rdbctl export -f {file}")).fails(2, "is not an export");
    }
    assert_eq!(
        cluster.shell("cat notes && rdbctl -q backup verify kept.backup >&2").ok(),
        "text\n"
    );
    cluster.shell("touch empty && rdbctl backup ./empty").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_can_read_neither_a_new_data_directory_nor_an_existing_one() {
    let cluster = one_node().await;
    let data = cluster.node(0).data.display();
    cluster.shell("rdbctl put users alice 1 && rdbctl snapshot").ok();
    cluster.node(0).terminate();
    assert_eq!(cluster.shell(&format!("find {data} -perm /o=rwx")).ok(), "");

    cluster.shell(&format!("chmod -R go+rX {data}")).ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    let modes = cluster.shell(&format!("cd {data} && stat -c %a . replication state"));
    assert_eq!(modes.ok(), "750\n".repeat(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_warns_while_the_seeds_name_a_removed_node() {
    let mut cluster = Cluster::start_with(Options::default().nodes(4).groups(1)).await;
    let name = cluster.node(3).name.clone();
    let seeds = Vec::from_iter(cluster.nodes.iter().map(|it| format!("{}={}", it.name, it.peer)));
    let file = cluster.root().join("seeds");
    fs::write(&file, seeds.join("\n")).unwrap();
    cluster.node(0).terminate();
    cluster.nodes[0].command.push(format!("--peer-seeds-file={}", file.display()));
    cluster.nodes[0].command.push(format!("--peer-seeds={}", seeds[0]));
    cluster.node(0).start_ready(WAIT_MAX).await;

    cluster.run_admin_op(AdminOp::Drain(name.clone())).await;
    let removal = cluster.shell(&format!("rdbctl node remove {name}"));
    assert!(removal.err.contains("peer.seeds") && removal.err.contains("/etc/rdb/servers"));
    let warning = format!("the seeds name the removed node {name}");
    wait_for_status(&cluster, &warning, true).await;

    fs::write(&file, seeds[..3].join("\n")).unwrap();
    wait_for_status(&cluster, &warning, false).await;

    cluster.node(0).terminate();
    cluster.nodes[0].command.push(format!("--cluster-initial-members={name}"));
    cluster.node(0).start_ready(WAIT_MAX).await;
    wait_for_status(&cluster, &warning, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_that_needs_a_restart_shows_in_the_log_and_the_status() {
    let cluster = one_node().await;
    let node = cluster.node(0);
    let file = cluster.directory().join("node-0.toml");
    let original = fs::read_to_string(&file).unwrap();

    fs::write(&file, format!("{original}\n[backup]\nevry = '2h'\n")).unwrap();
    wait_for_status(&cluster, "the configuration file is invalid", true).await;
    fs::write(&file, format!("{original}\n[backup]\nevery = '1h'\nprune = false\n")).unwrap();
    wait_for_status(&cluster, ": backup.prune changed", true).await;
    assert!(node.log().contains("backup.prune has changed; restart"), "{}", node.log());

    fs::write(&file, &original).unwrap();
    wait_for_status(&cluster, "configuration file", false).await;
    fs::write(&file, format!("{original}\n[etcd]\nversion = 'newest'\n")).unwrap();
    wait_for_status(&cluster, "the configuration file is invalid", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lack_of_access_is_no_storage_fault_and_the_check_finds_it() {
    let cluster = one_node().await;
    let node = cluster.node(0);
    node.terminate();
    let start = format!("{UNPRIVILEGED} rdb node --config cluster/node-0.toml");
    let check = format!("{UNPRIVILEGED} rdb config check --config cluster/node-0.toml");
    cluster.shell(&check).ok();

    for path in [node.data.join("lock"), node.state(1).join("data.mdb"), node.replication()] {
        let usual = path.metadata().unwrap().permissions();
        fs::set_permissions(&path, Permissions::from_mode(0o500)).unwrap();
        let problem = format!("cannot use {}: Permission denied", path.display());
        cluster.shell(&start).fails(1, &problem);
        cluster.shell(&check).fails(2, &problem);
        fs::set_permissions(&path, usual).unwrap();
    }

    let data = node.data.display();
    let mount = format!("mount --bind {data} {data} && mount -o remount,bind,ro {data}");
    let read_only = format!("unshare -rm sh -c '{mount} && rdb node --config cluster/node-0.toml'");
    cluster.shell(&read_only).fails(1, "ReadWritePaths=");
    node.start_ready(WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_tells_the_nodes_own_ports_from_those_of_others() {
    let cluster = one_node().await;
    let check = "rdb config check --config cluster/node-0.toml";
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = format!("{check} --https-listen {}", other.local_addr().unwrap());

    cluster.shell(check).ok();
    cluster.shell(&taken).fails(2, "Address already in use");
    cluster.shell(&format!("{check} --peer-listen 192.0.2.1:7402")).fails(2, "of this machine");

    // The configuration of another machine only gets a warning.
    let elsewhere = cluster.shell(&format!("{taken} --node-data-dir missing"));
    assert!(elsewhere.code == Some(0) && elsewhere.err.contains("warning: https"), "{elsewhere:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_waits_for_mdb_dump_and_then_starts() {
    let cluster = one_node().await;
    let node = cluster.node(0);
    cluster.shell("head -c 300000 /dev/zero | rdbctl put users alice -").ok();
    node.terminate();

    // It blocks on the pipe, as it does in a pager.
    let mut command = Command::new("mdb_dump");
    let mut dump = command.arg("-a").arg(node.state(1)).stdout(Stdio::piped()).spawn().unwrap();
    dump.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    cluster.shell(&format!("rdb inspect {} verify", node.data.display())).fails(1, "cannot access");
    node.start();
    node.wait_reason(&["such as mdb_dump", "state/1"], WAIT_MAX).await;

    dump.kill().unwrap();
    dump.wait().unwrap();
    node.wait_ready(WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn systemd_is_notified_of_a_start_without_a_quorum_but_not_of_a_failed_one() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    cluster.nodes.iter().for_each(tests::Node::kill);
    let node = cluster.node(0);
    // The package's check uses a path, and this an abstract name.
    let name = cluster.root().display().to_string();
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let variable = format!("NOTIFY_SOCKET=@{name}");
    let mut message = [0; 64];

    let other = TcpListener::bind(&node.peer).unwrap();
    cluster.shell(&format!("{variable} rdb node --config cluster/node-0.toml")).fails(1, "in use");
    socket.set_nonblocking(true).unwrap();
    socket.recv(&mut message).unwrap_err();
    drop(other);

    node.start_through(&["env".to_owned(), variable]);
    let receive = async || socket.recv(&mut message.clone()).map_err(|error| error.to_string());
    assert_eq!(until("a notification", WAIT_MAX, receive).await, "READY=1\n".len());
    node.wait_reason(&["start the other nodes"], WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn habits_from_other_tools_get_a_hint() {
    let cluster = one_node().await;
    cluster.shell("rdb node --name a").fails(2, "docs/guides/etcd.md");
    cluster.shell("ETCD_DATA_DIR=/etcd rdb node").fails(2, "rdb ignores ETCD_DATA_DIR");

    let plain = cluster.node(0).client.base().replace("https://", "http://");
    cluster.shell(&format!("rdbctl get users alice -e {plain}")).fails(2, "use https://");
    cluster.shell("rdbctl import '~/rows.jsonl'").fails(2, "the ~ in ~/rows.jsonl is not expanded");
}
