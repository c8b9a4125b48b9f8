//! Node: runs one node until it is told to stop.

pub(crate) mod descriptors;
pub(crate) mod down;
mod renewal;
mod seeds;

use std::net::SocketAddr;
use std::process;
use std::sync::Arc;

use certificates::{CertificateError, Reloading};
use control::Control;
use disk::lock::LockError;
use futures::future::{join_all, try_join_all};
use raft::host::clock::{Entropy, SystemClock, SystemEntropy};
use raft::host::storage::MachineStorage;
use raft::identity::IdentityError;
use raft::transport::tls::{PeerTls, TlsTransport};
use raft::{Claim, Fatal, StartError, World};
use server::{Server, Tls};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::config::{Config, Https};
use crate::exit::{Exit, Failure};
use crate::restore::{self, Restore};
use crate::runtime;
use crate::signals::{self, StopSignals};

/// In the data directory of a node that verifies no client's certificate.
const ADMIN_CODE_FILE: &str = "admin-code";

/// Runs the node until SIGTERM or SIGINT, until it must stop by itself, or until `restore` is done.
#[must_use]
pub(crate) fn run(config: Config, restore: Option<Restore>) -> Exit {
    let runtime = match runtime::start(config.workers) {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("{error}");
            return error.exit;
        }
    };
    let stays = config.stay_down;
    match runtime.block_on(serve(config, restore)) {
        Ok(()) => Exit::Success,
        Err(error) => {
            tracing::error!("{error}");
            if stays {
                down::stay(error.exit);
            }
            error.exit
        }
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        Self::new(exit_of_start(&error), error)
    }
}

/// The code of a node that does not start on its directory.
pub(crate) fn exit_of_start(error: &StartError) -> Exit {
    match error {
        StartError::Fault(_)
        | StartError::Lock(LockError::Fault(_))
        | StartError::Identity(IdentityError::Fault(_)) => Exit::StorageFault,
        StartError::Lock(_) | StartError::Identity(_) | StartError::Occupied(_) => Exit::Refused,
    }
}

async fn serve(config: Config, restore: Option<Restore>) -> Result<(), Failure> {
    let signals = StopSignals::listen();
    let claim = Claim::take(config.node.clone(), &SystemEntropy)?;
    let addresses = [config.https.listen].into_iter().chain(config.https.also_listen);
    let clients = try_join_all(addresses.map(|address| listen(address, "clients"))).await?;
    let peers = listen(config.peer.listen, "other nodes").await?;
    let tls = client_tls(&config.https)?;
    let peer_tls = peer_tls(&config)?;
    let stays = config.stay_down;
    let world = World {
        transport: Arc::new(TlsTransport::new(peers, Arc::clone(&peer_tls))),
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        disk: Arc::new(MachineStorage),
        on_fatal: Arc::new(move |fatal| end_the_process(fatal, stays)),
    };
    let node = raft::Node::open(claim, world)?;
    let control = Control::new(Arc::clone(&node), SystemEntropy.number());
    let mut options = config.server;
    options.connections_max = descriptors::connections(options.connections_max)?;
    // Behind a proxy, all clients come from one address.
    options.connections_per_peer_max = options.connections_max;
    if config.https.tls.as_ref().is_none_or(|tls| tls.authorities.is_none()) {
        options.admin_code_file = Some(config.node.data.join(ADMIN_CODE_FILE));
    }
    let server = Server::new(Arc::clone(&control), options)
        .map_err(|error| Failure::usage(format!("setting not possible: {error}")))?;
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
    tokio::spawn(renewal::follow(tls.clone(), peer_tls, server.expiries()));
    let seeded = Arc::clone(&node);
    let take = move |seeds| seeded.set_seeds(seeds);
    tokio::spawn(seeds::follow(config.peer.seeds, config.node.seeds, take));
    let doors = join_all(clients.into_iter().map(|it| server.run(it, tls.clone(), stop.clone())));
    let (drained, removed, restored) = tokio::join!(
        doors,
        stop_if_removed(&node, &stop, stays),
        stop_after(restore, &control, &stop)
    );
    for drained in drained.iter().filter(|it| it.cut > 0 || it.abandoned > 0) {
        tracing::warn!(?drained, "some clients were cut off");
    }
    if let Some(why) = removed {
        return Err(Failure::new(Exit::Removed, why));
    }
    node.stop().await;
    tracing::info!("stopped");
    restored
}

/// Carries a restore out, if there is one, and stops the node then.
async fn stop_after(
    restore: Option<Restore>,
    control: &Control,
    stop: &CancellationToken,
) -> Result<(), Failure> {
    let Some(restore) = restore else { return Ok(()) };
    let done = stop.run_until_cancelled(Box::pin(restore.carry_out(control))).await;
    stop.cancel();
    done.unwrap_or_else(|| Err(Failure::new(Exit::Interrupted, restore::UNFINISHED)))
}

/// Stops a node that learns of its removal before `stop`, and returns the reason. If it `stays`,
/// its server goes on and tells that reason to whoever asks.
async fn stop_if_removed(
    node: &Arc<raft::Node>,
    stop: &CancellationToken,
    stays: bool,
) -> Option<String> {
    let why = stop.run_until_cancelled(node.removed()).await?;
    node.stop().await;
    if stays {
        tracing::error!(code = Exit::Removed.code(), "this node stays up, not ready: {why}");
    } else {
        stop.cancel();
    }
    Some(why)
}

async fn listen(address: SocketAddr, who: &str) -> Result<TcpListener, Failure> {
    let bound = TcpListener::bind(address).await;
    bound.map_err(Failure::cannot(format!("listen for {who} on {address}")))
}

/// What is wrong with the certificates and keys that the node would start with.
pub(crate) fn certificate_errors(config: &Config) -> Vec<CertificateError> {
    [client_tls(&config.https).err(), peer_tls(config).err()].into_iter().flatten().collect()
}

fn client_tls(https: &Https) -> Result<Option<Arc<Tls>>, CertificateError> {
    https.tls.clone().map(server::tls::load).transpose()
}

/// Both ends of the connections between nodes.
pub(crate) fn peer_tls(config: &Config) -> Result<Arc<Reloading<PeerTls>>, CertificateError> {
    raft::transport::tls::load(config.peer.tls.clone(), &config.node.name)
}

/// The first signal stops the node cleanly, a second one at once.
async fn stop_on_signal(mut signals: StopSignals, stop: CancellationToken) {
    signals.recv().await;
    tracing::info!("told to stop: draining");
    stop.cancel();
    signals.recv().await;
    tracing::warn!("told twice to stop: ending at once");
    signals::exit();
}

/// Transfers leadership as soon as the node is told to stop, while it still serves.
async fn retire(node: Arc<raft::Node>, stop: CancellationToken) {
    stop.cancelled().await;
    node.retire().await;
}

/// Ends the process with the code that tells the operator what to look at.
/// Nothing is closed: after a fault nobody knows what a close would write.
fn end_the_process(fatal: Fatal, stays: bool) {
    let exit = match &fatal {
        Fatal::Fault(what) => {
            tracing::error!("storage is broken, this node stops: {what}");
            Exit::StorageFault
        }
        Fatal::DiskFull { free_bytes } => {
            tracing::error!(free_bytes, "the disk is full, this node stops; make room, restart");
            Exit::DiskFull
        }
        Fatal::Refused(what) => {
            tracing::error!("this node must not run on this data: {what}");
            Exit::Refused
        }
    };
    if stays {
        down::stay(exit);
    }
    process::exit(i32::from(exit.code()));
}
