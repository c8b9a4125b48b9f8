//! `rdb rebuild-state`: restores the lost state of one group from another node's snapshot. The
//! node's own log must be intact.

use std::sync::Arc;
use std::time::Duration;

use ::node::repair::rebuild::RebuildError;
use api::GroupId;
use tokio::net::TcpListener;

use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::signals::StopSignals;
use crate::{node, runtime};

/// How long an interrupted transfer may take to remove its file. Verification cannot be cancelled.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// Fetches a snapshot of the group from another node before the group opens.
pub fn run(config: Config, group: GroupId) -> Exit {
    let done = runtime::start(1).and_then(|runtime| {
        let done = runtime.block_on(interruptible(config, group));
        runtime.shutdown_timeout(CANCEL_TIMEOUT);
        done
    });
    done.unwrap_or_else(|failure| {
        tracing::error!("{failure}");
        failure.exit
    })
}

async fn interruptible(config: Config, group: GroupId) -> Result<Exit, Failure> {
    let mut signals = StopSignals::listen();
    tokio::select! {
        biased;
        done = tokio::spawn(rebuild(config, group)) => done.map_err(Failure::cannot("rebuild"))?,
        () = signals.recv() => {
            Err(Failure::new(Exit::Interrupted, "interrupted; rerun the command to start over"))
        }
    }
}

async fn rebuild(config: Config, group: GroupId) -> Result<Exit, Failure> {
    let tls = node::peer_tls(&config)?;
    // The transport needs a listener, but no node will connect to it, so any free port will do.
    let listener =
        TcpListener::bind("127.0.0.1:0").await.map_err(Failure::cannot("open a socket"))?;
    let transport = Arc::new(node::transport(&config, listener, tls));
    let rebuilt = ::node::repair::rebuild::rebuild(&config.node, transport, group).await;
    let name = rebuilt.map_err(|error| Failure::new(exit_of(&error), error))?;
    tracing::info!("group {group} will be rebuilt from {name}; you can start the node now");
    Ok(Exit::Success)
}

fn exit_of(error: &RebuildError) -> Exit {
    match error {
        RebuildError::Start(start) => node::exit_of_start(start),
        RebuildError::NoCluster => Exit::Refused,
        RebuildError::NoGroup { .. } | RebuildError::NoReplica { .. } => Exit::NotFound,
        RebuildError::NoSnapshot { .. } => Exit::Unavailable,
        RebuildError::Bad(_) => Exit::StorageFault,
    }
}
