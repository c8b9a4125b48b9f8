//! `rdb node`: starts one node, and runs it until a signal or a fatal error stops it.

pub(crate) mod access;
mod descriptors;
pub(crate) mod down;
mod edits;
pub(crate) mod lockout;
mod record;
mod renewal;
mod restart;
mod seeds;

use std::net::SocketAddr;
use std::process;
use std::sync::Arc;
use std::time::{Duration, Instant};

use certificates::{CertificateError, Reloading};
use control::Control;
use futures::future::{join, join_all};
use node::{Claim, Fatal, StartError, World};
use raft::host::clock::{Entropy, SystemClock, SystemEntropy};
use raft::host::storage::MachineStorage;
use raft::transport::known_ips::KnownIps;
use raft::transport::tls::{PeerTls, TlsTransport};
use server::{Server, Tls};
use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use self::access::CHOWN;
use self::record::Records;
use crate::config::backup::Backup;
use crate::config::etcd::{self, Etcd};
use crate::config::{Config, Https};
use crate::exit::{Exit, Failure};
use crate::restore::{self, Restore};
use crate::signals::{self, StopSignals};
use crate::{runtime, systemd};

/// The file in the data directory that holds the one-time administrator code. It is only used if
/// the node does not verify client certificates.
const ADMIN_CODE_FILE: &str = "admin-code";

/// The files of the web console, which `build.rs` lists.
const CONSOLE: server::options::ConsoleFiles = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// How long a stopped node waits for blocked threads. A write to a backup directory on a lost
/// network file system never returns.
const THREADS_TIMEOUT: Duration = Duration::from_secs(3);

/// How a node has stopped without an error.
enum Stopped {
    /// It received a signal, or has finished its restore.
    Finally,
    /// Its next start repairs a replica, or joins the cluster again. This says which.
    ToRestart(String),
}

/// Runs the node until SIGTERM or SIGINT, a fatal error, its removal, or the end of `restore`.
pub(crate) fn run(mut config: Config, restore: Option<Restore>) -> Exit {
    if restore.is_some() {
        // Somebody waits for the result of a restore, and can run it again.
        config.node.storage.on_disk_floor = raft::OnDiskFloor::Exit;
        config.node.storage.auto_repair = false;
    }

    let runtime = match runtime::start(config.workers) {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("{error}");
            return error.exit;
        }
    };
    let stay_down = config.stay_down;
    let exit = match runtime.block_on(serve(config, restore)) {
        Ok(Stopped::Finally) => Exit::Success,
        Ok(Stopped::ToRestart(purpose)) => {
            runtime.shutdown_timeout(THREADS_TIMEOUT);
            tracing::info!("restarting {purpose}");
            return restart::exec();
        }
        Err(error) => {
            tracing::error!("{error}");
            if stay_down {
                down::stay(error.exit);
            }
            error.exit
        }
    };
    runtime.shutdown_timeout(THREADS_TIMEOUT);
    exit
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        let exit = exit_of_start(&error);
        match error.fault() {
            Some(fault) if fault.is_denied() => Self::new(exit, format!("{error}; {CHOWN}")),
            _ => Self::new(exit, error),
        }
    }
}

/// Returns the exit code for a node that cannot start on its data directory.
pub(crate) fn exit_of_start(error: &StartError) -> Exit {
    match error.fault() {
        Some(fault) if fault.is_denied() => Exit::Failure,
        Some(_) => Exit::StorageFault,
        None => Exit::Refused,
    }
}

async fn serve(mut config: Config, restore: Option<Restore>) -> Result<Stopped, Failure> {
    let mut signals = StopSignals::listen();
    let hangup = signal(SignalKind::hangup()).map_err(Failure::cannot("catch SIGHUP"))?;

    let records = Records::open(&config);
    config.node.bootstrap_veto = record::veto(&config, records.as_ref());

    // Claim the directory before the ports, so that a second process reports the directory.
    let claim = tokio::select! {
        biased;
        claim = claim(&config.node) => claim?,
        () = signals.recv() => return Ok(Stopped::Finally),
    };
    lockout::mark(&config.node.data);

    let addresses = [config.https.listen].into_iter().chain(config.https.also_listen);
    let clients =
        addresses.map(|address| listen(address, "clients")).collect::<Result<Vec<_>, _>>()?;
    let peers = listen(config.peer.listen, "other nodes")?;
    let stores = listen_for_etcd(&config.etcd)?;
    let tls = client_tls(&config.https)?;
    let peer_tls = peer_tls(&config)?;

    let stay_down = config.stay_down;
    let transport = Arc::new(transport(&config, peers, Arc::clone(&peer_tls)));
    let node = node::Node::open(claim, world(transport, stay_down))?;
    if restore.is_none() {
        restart::on_bus_error(&node).map_err(Failure::cannot("catch SIGBUS"))?;
    }
    follow_seeds(&node, &config);
    keep_records(&node, records);
    let control = Control::new(Arc::clone(&node), SystemEntropy.number());

    let options = server_options(&config)?;
    let server = Server::new(Arc::clone(&control), options)
        .map_err(|error| Failure::usage(format!("invalid setting: {error}")))?;

    control.start();
    tracing::info!(
        node = config.node.name,
        https = %config.https.listen,
        peer = %config.peer.listen,
        data = %config.node.data.display(),
        "node is up"
    );

    let stop = CancellationToken::new();
    tokio::spawn(stop_on_signal(signals, stop.clone()));
    tokio::spawn(retire(Arc::clone(&node), stop.clone()));
    tokio::spawn(renewal::follow(tls.clone(), peer_tls, server.expiries(), hangup));
    tokio::spawn(edits::follow(config.settings, server.config_edits()));
    systemd::report_start();

    let listeners =
        join_all(clients.into_iter().map(|socket| server.run(socket, tls.clone(), stop.clone())));
    let stores = join_all(stores.into_iter().map(|(socket, store)| {
        let tls = tls.clone().filter(|_| store.is_tls);
        server.run_etcd(socket, tls, store.collection, stop.clone())
    }));
    let ((), (drained, stores), removed, restart, restored) = tokio::join!(
        take_backups(config.backup.filter(|_| restore.is_none()), &control, &stop),
        join(listeners, stores),
        stop_if_removed(&node, &stop, stay_down),
        stop_to_restart(&node, &stop),
        stop_after(restore, &control, &stop)
    );
    let all_drained = drained.iter().chain(&stores);
    for drained in all_drained.filter(|drained| drained.cut > 0 || drained.abandoned > 0) {
        tracing::warn!(?drained, "draining timed out; some connections or writes were cut off");
    }

    if let Some(stopped) = removed {
        return stopped;
    }
    // The node stops last, because the requests that were draining needed it.
    node.stop().await;
    tracing::info!("stopped");
    restored.map(|()| restart.unwrap_or(Stopped::Finally))
}

/// Keeps the record of the node's cluster current, or says that there is no place for it.
fn keep_records(node: &Arc<node::Node>, records: Option<Records>) {
    match records {
        Some(records) => drop(tokio::spawn(records.keep(Arc::clone(node)))),
        None => tracing::info!("{}", record::NO_PLACE),
    }
}

/// Completes the server's settings with what depends on this machine.
fn server_options(config: &Config) -> Result<server::Options, Failure> {
    let mut options = server::Options { console: CONSOLE, ..config.server.clone() };
    options.connections_max = descriptors::connections(options.connections_max)?;
    options.connections_spare =
        descriptors::spare_connections(options.connections_max, options.connections_spare);
    // Behind a proxy, all clients come from one address.
    options.connections_per_peer_max = options.connections_max;
    if config.https.tls.as_ref().is_none_or(|tls| tls.ca_bundle.is_none()) {
        options.admin_code_file = Some(config.node.data.join(ADMIN_CODE_FILE));
    }
    Ok(options)
}

/// Claims the data directory. A disk that is full or unreachable may keep it waiting.
async fn claim(options: &node::Options) -> Result<Claim, StartError> {
    const RETRY_PAUSE: Duration = Duration::from_secs(5);
    let may_wait = options.storage.on_disk_floor == raft::OnDiskFloor::Wait;
    loop {
        let error = match Claim::take(options.clone(), &SystemEntropy) {
            Err(error) if may_wait => error,
            claimed => return claimed,
        };
        let awaited = match error.fault() {
            Some(fault) if fault.is_disk_full() => "free disk space",
            Some(fault) if fault.is_transport_error() => "the disk",
            _ => return Err(error),
        };

        tracing::error!("waiting for {awaited}: {error}");
        systemd::report_start();
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the transport to other nodes, with the addresses that this node last knew.
pub(crate) fn transport(
    config: &Config,
    listener: TcpListener,
    tls: Arc<Reloading<PeerTls>>,
) -> TlsTransport {
    let known_ips = KnownIps::load(&config.node.data, config.node.address());
    TlsTransport::new(listener, tls, known_ips)
}

/// Returns the real machine, as a node sees it.
pub(crate) fn world(transport: Arc<TlsTransport>, stay_down: bool) -> World {
    let started = Instant::now();
    World {
        transport,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        disk: Arc::new(MachineStorage),
        on_fatal: Arc::new(move |fatal| exit_on_fatal(fatal, stay_down, started)),
    }
}

/// Passes changed seeds to the node until the runtime ends.
pub(crate) fn follow_seeds(node: &Arc<node::Node>, config: &Config) {
    let node = Arc::clone(node);
    let take = move |seeds| node.set_seeds(seeds);
    tokio::spawn(seeds::follow(config.peer.seeds.clone(), config.node.seeds.clone(), take));
}

/// Takes scheduled backups, if there is a destination, until `stop` fires.
async fn take_backups(backup: Option<Backup>, control: &Control, stop: &CancellationToken) {
    if let Some(backup) = backup {
        control.run_backups(backup.into_schedule(), stop.cancelled()).await;
    }
}

/// Executes the restore, if there is one, and then stops the node.
async fn stop_after(
    restore: Option<Restore>,
    control: &Control,
    stop: &CancellationToken,
) -> Result<(), Failure> {
    let Some(restore) = restore else { return Ok(()) };
    let done = stop.run_until_cancelled(Box::pin(restore.execute(control))).await;
    stop.cancel();
    done.unwrap_or_else(|| Err(Failure::new(Exit::Interrupted, restore::UNFINISHED)))
}

/// Fires `stop` if the node needs a restart before anything else does.
async fn stop_to_restart(node: &node::Node, stop: &CancellationToken) -> Option<Stopped> {
    let why = stop.run_until_cancelled(node.needs_restart()).await?;
    stop.cancel();
    Some(Stopped::ToRestart(format!("to recover: {why}")))
}

/// Stops the node if it is removed from its cluster before `stop` fires, and returns the result
/// of its run. With `node.stay_down`, the server keeps running and tells clients the reason.
async fn stop_if_removed(
    node: &Arc<node::Node>,
    stop: &CancellationToken,
    stay_down: bool,
) -> Option<Result<Stopped, Failure>> {
    if node.options.rejoin {
        let prepared = stop.run_until_cancelled(node.prepare_rejoin()).await?;
        node.stop().await;
        stop.cancel();
        let restart = Stopped::ToRestart("to join the cluster as a new node".to_owned());
        return Some(prepared.map(|()| restart).map_err(Failure::cannot("rejoin")));
    }

    let why = stop.run_until_cancelled(node.removed()).await?;
    node.stop().await;
    if stay_down {
        tracing::error!(code = Exit::Removed.code(), "this node stays up, not ready: {why}");
    } else {
        stop.cancel();
    }
    Some(Err(Failure::new(Exit::Removed, why)))
}

fn listen(address: SocketAddr, who: &str) -> Result<TcpListener, Failure> {
    /// With the default of 128, a burst of connections makes others wait a second for a new SYN.
    const BACKLOG: u32 = 4_096;
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let bound = socket.and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    });
    bound.map_err(Failure::cannot(format!("listen for {who} on {address}")))
}

/// Binds the etcd listeners. With `etcd.optional`, it skips those that cannot be bound.
fn listen_for_etcd(etcd: &Etcd) -> Result<Vec<(TcpListener, etcd::Listener)>, Failure> {
    let mut bound = Vec::new();
    for store in &etcd.listeners {
        match listen(store.address, "etcd clients") {
            Ok(socket) => {
                let etcd::Listener { collection, address, is_tls } = store;
                tracing::info!(%address, collection, tls = is_tls, "listening for etcd clients");
                bound.push((socket, store.clone()));
            }
            Err(error) if etcd.optional => tracing::warn!("{error}; starting without that port"),
            Err(error) => return Err(error),
        }
    }
    Ok(bound)
}

/// Loads the certificates and keys that the node would start with, and returns any errors.
pub(crate) fn certificate_errors(config: &Config) -> Vec<CertificateError> {
    [client_tls(&config.https).err(), peer_tls(config).err()].into_iter().flatten().collect()
}

fn client_tls(https: &Https) -> Result<Option<Arc<Tls>>, CertificateError> {
    let load = |files| server::tls::load(files, https.client_only_role.clone());
    https.tls.clone().map(load).transpose()
}

/// Loads the TLS configuration for incoming and outgoing connections between nodes.
pub(crate) fn peer_tls(config: &Config) -> Result<Arc<Reloading<PeerTls>>, CertificateError> {
    let files = config.peer.tls.clone();
    let name = &config.node.name;
    if !config.peer.shared_cert {
        return raft::transport::tls::load(files, name);
    }
    raft::transport::tls::load_shared(files, name, config.node.address())
}

/// Starts a graceful shutdown on the first signal, and exits immediately on the second.
async fn stop_on_signal(mut signals: StopSignals, stop: CancellationToken) {
    signals.recv().await;
    tracing::info!("received a stop signal; draining connections");
    stop.cancel();
    signals.recv().await;
    tracing::warn!("received a second stop signal; exiting immediately");
    signals::exit();
}

/// Transfers leadership as soon as shutdown begins, while the node is still serving.
async fn retire(node: Arc<node::Node>, stop: CancellationToken) {
    stop.cancelled().await;
    node.retire().await;
}

/// Restarts, or exits with the code that describes the fatal error.
/// Nothing is closed first, because after a fault it is unknown what closing would write to disk.
fn exit_on_fatal(fatal: Fatal, stay_down: bool, started: Instant) {
    let exit = match &fatal {
        Fatal::Fault(what) => {
            tracing::error!("stopping because of a storage fault: {what}");
            Exit::StorageFault
        }
        Fatal::Restart(what) => {
            tracing::error!("restarting to recover: {what}");
            std::thread::sleep(restart::INTERVAL_MIN.saturating_sub(started.elapsed()));
            restart::exec()
        }
        Fatal::Denied(what) => {
            tracing::error!("{what}; {CHOWN}");
            Exit::Failure
        }
        Fatal::Misconfigured(what) => {
            tracing::error!("{what}");
            Exit::Usage
        }
        Fatal::DiskFull { free_bytes } => {
            tracing::error!(
                free_bytes,
                "stopping because the disk is full; free up space and restart"
            );
            Exit::DiskFull
        }
        Fatal::Refused(what) => {
            tracing::error!("this node must not run on this data: {what}");
            Exit::Refused
        }
    };

    if stay_down {
        down::stay(exit);
    }
    crate::log_queue::flush();
    process::exit(i32::from(exit.code()));
}
