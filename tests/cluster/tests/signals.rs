//! Tests that an interrupted or failed command exits, and leaves no files, processes or slots.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::Signal::{self, SIGINT, SIGKILL, SIGTERM};
use tests::deadline::{until, until_blocking};
use tests::proxy::Proxy;
use tests::{Cluster, Options, process, shell};

/// Generous, but shorter than the minute after which spools expire by themselves.
const WAIT_MAX: Duration = Duration::from_secs(40);

/// A program whose output goes to a full pipe that nobody reads.
struct Stalled {
    child: Child,
    reader: PipeReader,
}

impl Stalled {
    fn stdout(command: &mut Command) -> Self {
        let (reader, writer) = full_pipe();
        Self { child: command.stdout(writer).stderr(Stdio::null()).spawn().unwrap(), reader }
    }

    fn both(command: &mut Command) -> Self {
        let (reader, writer) = full_pipe();
        command.stdout(writer.try_clone().unwrap()).stderr(writer);
        Self { child: command.spawn().unwrap(), reader }
    }

    /// Waits until SIGTERM no longer has its default action.
    fn catching(self) -> Self {
        wait("a signal handler", || {
            let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
            let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
            u64::from_str_radix(mask.trim(), 16).unwrap() & 1 << (SIGTERM as u32 - 1) != 0
        });
        self
    }

    /// Sends one signal, and returns the exit code.
    #[track_caller]
    fn end(mut self, signal: Signal) -> Option<i32> {
        process::signal(self.child.id(), signal);
        wait("the exit", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap().code()
    }
}

impl Drop for Stalled {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = io::pipe().unwrap();
    let capacity = fcntl(&writer, FcntlArg::F_GETPIPE_SZ).unwrap();
    writer.write_all(&vec![0; capacity.try_into().unwrap()]).unwrap();
    (reader, writer)
}

fn wait(what: &str, mut is_done: impl FnMut() -> bool) {
    until_blocking(what, WAIT_MAX, || is_done().then_some(()).ok_or_else(String::new));
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let (program, args) = line.split_once(' ').unwrap();
    let mut command = shell::program(cluster.root(), program);
    command.args(args.split(' ')).env("RDBCTL_CACERT", &cluster.ca);
    command.env("RDBCTL_ENDPOINTS", cluster.node(0).client.base());
    command
}

/// A cluster whose rows do not compress, so that a backup fills all buffers. A stalled `rdbctl`
/// holds three reads of 1 MiB, which must not reach the end of either group's spool.
async fn filled(options: Options) -> Cluster {
    let cluster = Cluster::start_with(options).await;
    let rows = "head -c 12000000 /dev/urandom | base64 -w 4000 | nl -w1 -s,";
    cluster.shell(&format!("(echo key,value; {rows}) | rdbctl import -c big")).ok();
    cluster
}

/// The spool files that the nodes have open.
pub(crate) fn spools(cluster: &Cluster) -> usize {
    let pids = cluster.nodes.iter().filter_map(tests::Node::pid);
    let open = pids.flat_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten());
    let targets = open.filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.filter(|target| target.to_string_lossy().contains("/spool-")).count()
}

fn has_file(folder: &Path, part: &str) -> bool {
    let mut entries = fs::read_dir(folder).unwrap().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().contains(part))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_fails_or_is_interrupted_frees_its_spools_on_every_node() {
    let cluster = filled(Options::default()).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let backup = format!("rdbctl backup - -e {}", proxy.base);
    cluster.shell(&format!("{backup} >/dev/full")).fails(1, "No space left");
    let cut_short = cluster.shell(&format!("{backup} | head -c 1"));
    assert!(cut_short.err.contains("the program that reads the backup"), "{cut_short:?}");
    cut_short.fails(1, "Broken pipe");
    wait("the release after failures", || spools(&cluster) == 0);
    for signal in [SIGINT, SIGTERM] {
        let stalled = Stalled::stdout(&mut command(&cluster, &backup)).catching();
        wait("the spools", || spools(&cluster) >= 2);
        assert_eq!(stalled.end(signal), Some(1));
        wait("the release after a signal", || spools(&cluster) == 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_backup_keeps_its_slot_and_a_killed_one_gives_it_up() {
    let cluster = filled(Options::default().nodes(1)).await;
    let [first, _second] =
        [(); 2].map(|()| Stalled::stdout(&mut command(&cluster, "rdbctl backup -")));
    wait("the spools", || spools(&cluster) >= 4);
    cluster.shell("rdbctl backup ./third --timeout 7s").fails(5, "2 other backups are running");
    first.end(SIGKILL);
    cluster.shell("rdbctl backup ./third --timeout 40s").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_backup_leaves_no_draft_and_the_next_removes_a_killed_one() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.shell("mkfifo fifo").ok();
    let unopened = Stalled::stdout(&mut command(&cluster, "rdbctl backup fifo")).catching();
    assert_eq!(unopened.end(SIGTERM), Some(1));
    cluster.node(0).pause();
    // With --verbose, it blocks on stderr before its first request.
    for (line, code) in [("rdbctl backup ./file", 1), ("rdbctl backup ./file --verbose", 130)] {
        let start = if code == 1 { Stalled::stdout } else { Stalled::both };
        let backup = start(command(&cluster, line).args(["--timeout", "1m"]));
        wait("the draft", || has_file(cluster.root(), ".partial"));
        assert_eq!(backup.end(SIGINT), Some(code));
        assert!(!has_file(cluster.root(), ".partial"), "{line}");
    }
    cluster.node(0).resume();
    let [old, recent] = ["0", "1"].map(|id| cluster.root().join(format!(".rdb-{id:0>16}.partial")));
    File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    File::create(&recent).unwrap();
    cluster.shell("rdbctl backup ./file --timeout 40s").ok();
    assert_eq!((old.exists(), recent.exists()), (false, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn rdbctl_ends_while_its_output_stalls_and_a_bench_drops_its_collection() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let library = cluster.library();
    let has_bench =
        async || library.list_collections().await.unwrap().contains(&"rdb-bench".to_owned());
    let bench = Stalled::both(&mut command(&cluster, "rdbctl bench --seconds 300 --rate 20"));
    until("the bench", WAIT_MAX, async || has_bench().await.then_some(()).ok_or_else(String::new))
        .await;
    assert_eq!(bench.end(SIGTERM), Some(130));
    assert!(!has_bench().await);
    let change = Stalled::both(&mut command(&cluster, "rdbctl group add")).catching();
    assert_eq!(change.end(SIGINT), Some(130));
    // It exits with 0 if the signal comes before its first screen.
    let watch = Stalled::both(&mut command(&cluster, "rdbctl status --watch")).catching();
    assert!(matches!(watch.end(SIGTERM), Some(0 | 130)));
}

#[tokio::test(flavor = "multi_thread")]
async fn rdb_ends_while_its_output_stalls_and_leaves_no_copies_or_nodes() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    assert_eq!(cluster.end_dev(SIGTERM), Some(0));
    let data = cluster.directory().join("rdb_replica_0");
    let lock = || fs::read_to_string(data.join("lock")).unwrap_or_default();

    let recover =
        Stalled::both(&mut command(&cluster, "rdb recover cluster/rdb_replica_0 --dry-run"));
    wait("the folder for copies", || has_file(cluster.root(), ".work-"));
    assert_eq!(recover.end(SIGINT), Some(130));
    assert!(!has_file(cluster.root(), ".work-"));

    let inspect = Stalled::both(&mut command(&cluster, "rdb inspect cluster/rdb_replica_0 verify"));
    assert_eq!(inspect.catching().end(SIGTERM), Some(130));

    let node = Stalled::both(&mut command(&cluster, "rdb node --config cluster/node-0.toml"));
    wait("the node's lock", || lock().trim() == node.child.id().to_string());
    assert_eq!(node.end(SIGTERM), Some(0));

    // Only its table of nodes stalls.
    let dev = Stalled::stdout(&mut command(&cluster, "rdb dev --data-dir cluster"));
    cluster.node(0).wait_ready(WAIT_MAX).await;
    let pid = lock().trim().parse().unwrap();
    assert_eq!(dev.end(SIGINT), Some(0));
    assert!(!process::is_running(pid));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_while_its_log_is_not_read_and_then_counts_the_dropped_lines() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    assert_eq!(cluster.end_dev(SIGTERM), Some(0));
    let line = "rdb node --config cluster/node-0.toml --log-level trace";
    let node = Stalled::both(&mut command(&cluster, line));

    let library = cluster.library();
    for number in 0..500 {
        library.kv("rows").put("k", number.to_string()).await.unwrap();
    }

    let mut lines = BufReader::new(&node.reader).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("dropped log lines")));
    assert_eq!(node.end(SIGTERM), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_a_stop_log_no_error() {
    let old = filled(Options::default().nodes(1)).await;
    old.shell("rdbctl backup ./file").ok();
    let options = Options::default().nodes(3).restored(&old.root().join("file"), &[]);
    let mut new = Cluster::start_with(options).await;
    assert_eq!(new.end_dev(SIGTERM), Some(0));
    for log in new.nodes.iter().map(tests::Node::log).chain([new.dev_output()]) {
        assert!(!log.contains("ERROR"), "{log}");
    }
}
