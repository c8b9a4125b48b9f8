//! `rdb dev add-node`: adds a node to a running dev cluster.
//!
//! The command picks ports, generates a certificate and records the node in the marker file, which
//! the running `rdb dev` watches. After that it only waits, so the node joins even if the command
//! is interrupted.
//!
//! While it waits, the command holds a lock on `node-N.adding`, and it deletes that file when it is
//! done. An unlocked file is left over from an interrupted run: the next run resumes with its node.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use api::cluster::{Node, WarningCode};
use api::limits::NODES_MAX;
use api::status::Status;
use api::topology::Zone;
use clap::Args;
use disk::fault::OrFault;
use nix::fcntl::{Flock, FlockArg};
use serde_json::json;

use crate::config::value::duration;
use crate::dev::marker::{self, Added, Marker};
use crate::dev::plan::{NodePlan, Plan, node_name};
use crate::dev::report::{self, NodeReport, Report};
use crate::dev::roster::Roster;
use crate::dev::status::{self, StatusClient};
use crate::dev::{ca, etcd, port, process};
use crate::exit::{Exit, Failure};
use crate::inspect::OutputFormat;
use crate::output;
use crate::runtime;
use crate::signals::StopSignals;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
// Longer than `POLL_INTERVAL`, because each status request costs a node a TLS handshake.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
// Nodes gossip once a second, so a status that persists for this long is not merely stale.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(5);

/// The arguments of `rdb dev add-node`.
#[derive(Clone, Debug, Args)]
pub struct AddArgs {
    /// Zone of the new node [default: the next one of `rdb dev --zones`].
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<Zone>,
    /// Return as soon as the node has started, without waiting for it to join.
    #[arg(long)]
    pub no_wait: bool,
    /// Show which node would be added, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// How long to wait. The node continues to join after the timeout.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub timeout: Duration,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// The node that this run adds.
struct Choice {
    node: NodePlan,
    /// Whether an earlier, interrupted run recorded the node.
    resumed: bool,
    /// Prevents concurrent runs from resuming with this node.
    _lock: Option<Flock<File>>,
}

/// Adds a node to the cluster of the `rdb dev` that runs in `directory`.
pub fn run(directory: &Path, args: &AddArgs) -> Result<Exit, Failure> {
    let root = fs::canonicalize(directory).map_err(|_| unsupervised(directory))?;
    runtime::current_thread()?.block_on(async {
        let mut signals = StopSignals::listen();
        let (exit, why) = tokio::select! {
            added = add(&root, args) => return added.map(|()| Exit::Success),
            () = signals.recv() => (Exit::Interrupted, "interrupted".to_owned()),
            () = tokio::time::sleep(args.timeout) => {
                (Exit::Unavailable, format!("timed out after {:?}", args.timeout))
            }
        };
        let hint = "if a node was already added, it continues to join; rerun this command to wait";
        Err(Failure::new(exit, format!("{why}\nhint: {hint}")))
    })
}

async fn add(root: &Path, args: &AddArgs) -> Result<(), Failure> {
    // Wait until the cluster is up.
    report(root).await?;

    let plan = load(root)?;
    let client = StatusClient::new(&plan.ca())?;
    reject_pending_upgrade(&plan, &client).await?;

    let choice = choose(root, args.zone.as_ref(), args.dry_run)?;
    let node = &choice.node;
    if args.dry_run {
        show(&choice, None, None, args);
        return Ok(());
    }

    if choice.resumed {
        output::progress(format_args!("{}: resuming an interrupted add-node", node.name));
    } else {
        output::progress(format_args!("{}: added, logging to {}", node.name, node.log.display()));
    }

    let member = if args.no_wait { None } else { Some(joined(&plan, node, &client).await?) };
    let started = started(root, node).await?;
    disk::file::remove_if_present(&node.adding())?;
    show(&choice, Some(&started), member.as_ref(), args);
    Ok(())
}

fn unsupervised(root: &Path) -> Failure {
    let root = report::quoted(&root.display().to_string());
    let message = format!(
        "no `rdb dev` is running in {root}; start `rdb dev --data-dir {root}` in another terminal, \
         or point --data-dir at the directory of a running one"
    );
    Failure::new(Exit::Unavailable, message)
}

fn load(root: &Path) -> Result<Plan, Failure> {
    let marker = Marker::load(root)?.ok_or_else(|| unsupervised(root))?;
    // The program is left empty, because only the running `rdb dev` starts nodes.
    Ok(Plan::new(root.to_owned(), marker, String::new()))
}

/// Waits until the cluster of the running `rdb dev` is up, and returns its `dev.json`.
async fn report(root: &Path) -> Result<Report, Failure> {
    let mut progress = output::progress_lines();
    while process::holder(root).is_some() && Marker::load(root)?.is_some() {
        if let Some(report) = report::read(root) {
            return Ok(report);
        }
        progress.update("waiting: `rdb dev` is starting its cluster");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(unsupervised(root))
}

async fn statuses(plan: &Plan, client: &StatusClient) -> Vec<Status> {
    let running = plan.nodes.iter().filter(|node| process::holder(&node.data).is_some());
    client.query(running.map(|node| node.https_port)).await.into_iter().flatten().collect()
}

async fn reject_pending_upgrade(plan: &Plan, client: &StatusClient) -> Result<(), Failure> {
    let start = Instant::now();
    let mut progress = output::progress_lines();
    loop {
        let statuses = statuses(plan, client).await;
        let Some(why) = status::warning(&statuses, WarningCode::UpgradePending) else {
            return Ok(());
        };
        if start.elapsed() > GOSSIP_TIMEOUT {
            return Err(Failure::new(Exit::Unavailable, format!("no node can join: {why}")));
        }
        progress.update(&format!("waiting: {why}"));
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}

/// Resumes with the node of an interrupted run if there is one, and otherwise records a new node.
/// If a `zone` is given, only a node in that zone is resumed.
fn choose(root: &Path, zone: Option<&Zone>, dry_run: bool) -> Result<Choice, Failure> {
    let _marker = marker::lock(root)?;
    let mut plan = load(root)?;
    let roster = Roster::read(&plan);

    let lock = |file| Flock::lock(file, FlockArg::LockExclusiveNonblock).ok();
    for node in roster.present(&plan).filter(|node| zone.is_none() || node.zone.as_ref() == zone) {
        if let Some(held) = File::open(node.adding()).ok().and_then(lock) {
            return Ok(Choice { node: node.clone(), resumed: true, _lock: Some(held) });
        }
    }

    let added = next(&plan, &roster, zone)?;
    let node = plan.add(added).clone();
    let ca = ca::open(&plan.certificates())?;
    if dry_run {
        return Ok(Choice { node, resumed: false, _lock: None });
    }

    // The marker comes last: `rdb dev` starts the node as soon as it is listed there.
    ca.certify_node(&node.name)?;
    let held = lock(File::create(node.adding()).or_fault("create file", &node.adding())?);
    plan.marker.store(root)?;
    Ok(Choice { node, resumed: false, _lock: held })
}

/// Picks a node number that was never used, and ports that no running or stopped node has.
fn next(plan: &Plan, roster: &Roster, zone: Option<&Zone>) -> Result<Added, Failure> {
    let seeds = roster.addresses(plan);
    if seeds.len() >= NODES_MAX {
        return Err(Failure::usage(format!(
            "the cluster is full: it can have at most {NODES_MAX} nodes, including dead ones; \
             remove one with `rdbctl node drain NAME` and `rdbctl node remove NAME`"
        )));
    }

    let is_new = |name: String| {
        !(seeds.contains_key(&name) || roster.is_removed(&name) || plan.root.join(name).exists())
    };
    let number = (0..u16::MAX).find(|number| is_new(node_name(*number)));

    let mut taken: Vec<_> = plan.nodes.iter().flat_map(NodePlan::ports).collect();
    taken.extend(etcd::port(plan));
    taken.extend(seeds.values().filter_map(|peer| peer.rsplit_once(':')?.1.parse::<u16>().ok()));
    let added = number.and_then(|number| {
        let https_port = port::free_from(plan.marker.https_port.saturating_add(number), &taken)?;
        taken.push(https_port);
        let peer_port = port::free_from(plan.marker.peer_port.saturating_add(number), &taken)?;
        Some(Added { number, https_port, peer_port, zone: zone.cloned() })
    });
    added.ok_or_else(|| Failure::refused("cannot find two free ports; free some and try again"))
}

/// Waits for the node's entry in `dev.json` and returns it. Fails if the node has exited.
async fn started(root: &Path, node: &NodePlan) -> Result<NodeReport, Failure> {
    let name = &node.name;
    let why = loop {
        let report = report(root).await.map_err(|failure| {
            Failure::new(failure.exit, format!("{failure}\nhint: {name} will start with it"))
        })?;
        if report.removed.contains(name) {
            break format!("{name} has been removed from the cluster");
        }
        match report.nodes.into_iter().find(|listed| listed.name == *name) {
            Some(listed) if platform::process::exists(listed.pid) => return Ok(listed),
            Some(listed) => {
                let log = node.log.display();
                let command = report::command_line(&listed.command);
                break format!("{name} is not running; check {log}, then restart it: {command}");
            }
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    Err(Failure::new(Exit::Unavailable, why))
}

/// Waits until the node has joined and the cluster has no replica changes left to make.
async fn joined(plan: &Plan, node: &NodePlan, client: &StatusClient) -> Result<Node, Failure> {
    let mut progress = output::progress_lines();
    let mut last_busy = Instant::now();
    loop {
        let listed = started(&plan.root, node).await?;
        let statuses = statuses(&load(&plan.root)?, client).await;
        match status::joined(statuses.iter().find(|status| status.node == node.name)) {
            Err(missing) => {
                progress.update(&format!("waiting: {missing}"));
                last_busy = Instant::now();
            }
            Ok(member) if member.node_id != listed.node_id => {}
            // The user's next command may go to any node, so give the others time to catch up.
            Ok(member) if status::agree(&statuses) || last_busy.elapsed() > GOSSIP_TIMEOUT => {
                let single_voter = status::warning(&statuses, WarningCode::SingleVoter);
                single_voter.into_iter().for_each(output::warning);
                return Ok(member.clone());
            }
            Ok(_) => {}
        }
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}

fn show(choice: &Choice, started: Option<&NodeReport>, member: Option<&Node>, args: &AddArgs) {
    let node = &choice.node;
    let name = &node.name;
    let https = node.url();
    let peer = node.peer();
    let data = node.data.display();

    if args.output == OutputFormat::Json {
        let shown = json!({
            "name": name,
            "zone": node.zone,
            "node_id": member.map(|member| member.node_id),
            "pid": started.map(|started| started.pid),
            "https": https,
            "peer": peer,
            "data": data.to_string(),
            "state": member.map(|member| member.state),
            "replicas": member.map(|member| &member.replicas),
            "dry_run": args.dry_run,
            "resumed": choice.resumed,
            "done": member.is_some(),
        });
        return output::data(format_args!("{shown:#}"));
    }

    let what = match member {
        Some(member) => format!("{name} has joined as node {}, {}", member.node_id, member.state),
        None if !args.dry_run => format!("{name} has started and is joining the cluster"),
        None if choice.resumed => format!("would wait for {name}, whose add-node was interrupted"),
        None => format!("would add {name}"),
    };
    let zone = node.zone.as_ref().map(|zone| format!(", zone {zone}")).unwrap_or_default();
    output::data(format_args!("{what}: {https}, peer {peer}{zone}, data in {data}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::plan::DEFAULT;

    fn folder(nodes: u16) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        // The next client port is the first peer port.
        let marker = Marker { nodes, https_port: 32_300, peer_port: 32_300 + nodes, ..DEFAULT };
        marker.store(dir.path()).unwrap();
        ca::ensure(&load(dir.path()).unwrap().certificates(), [].into_iter()).unwrap();
        dir
    }

    #[test]
    fn two_runs_at_once_get_two_nodes_and_a_repeated_one_gets_the_same() {
        let dir = folder(30);
        let [first, second] = [(); 2].map(|()| choose(dir.path(), None, false).unwrap());
        assert_eq!([&first.node.name, &second.node.name], ["rdb_replica_30", "rdb_replica_31"]);
        let plan = load(dir.path()).unwrap();
        let ports = plan.nodes.iter().flat_map(NodePlan::ports);
        assert_eq!(ports.collect::<std::collections::BTreeSet<_>>().len(), 64);
        let full = choose(dir.path(), None, false).err().unwrap().to_string();
        assert!(full.contains("at most 32 nodes"), "{full}");
        drop(second);
        let again = choose(dir.path(), None, false).unwrap();
        assert_eq!((&*again.node.name, again.resumed), ("rdb_replica_31", true));
    }

    #[test]
    fn an_interrupted_node_is_not_resumed_for_another_zone() {
        let dir = folder(1);
        let names = [Some("a"), Some("b"), Some("b"), None].map(|zone| {
            let zone = zone.map(|name| name.parse::<Zone>().unwrap());
            choose(dir.path(), zone.as_ref(), false).unwrap().node.name
        });
        assert_eq!(names, [1, 2, 2, 1].map(node_name));
    }

    #[test]
    fn a_directory_that_dev_did_not_make_is_not_taken() {
        let dir = folder(1);
        fs::create_dir(dir.path().join("rdb_replica_1")).unwrap();
        assert_eq!(choose(dir.path(), None, false).unwrap().node.name, "rdb_replica_2");
    }

    #[test]
    fn without_its_key_the_ca_is_kept_and_nothing_is_recorded() {
        let dir = folder(1);
        let plan = load(dir.path()).unwrap();
        let trusted = fs::read(plan.ca()).unwrap();
        fs::remove_file(plan.certificates().join("ca.key")).unwrap();
        let error = choose(dir.path(), None, false).err().unwrap().to_string();
        assert!(error.contains("ca.key") && error.contains("restart `rdb dev`"), "{error}");
        assert_eq!(fs::read(plan.ca()).unwrap(), trusted);
        assert_eq!(load(dir.path()).unwrap(), plan);
    }
}
