//! `rdb restore --if-needed`: a restore that can run before every start of every node.
//!
//! Only the node that bootstraps the cluster restores, so nodes cannot choose different backups.
//! It reads the source only once it knows that it needs the backup: later, the source may be gone,
//! or also have backups of the new cluster.

use std::path::Path;
use std::sync::Arc;

use ::node::Claim;
use ::node::membership::bootstrap;
use ::node::membership::probe::{self, ClusterState};
use api::ClusterId;
use archive::{Choice, Source};
use cli::backup::SourceArgs;
use raft::host::clock::SystemEntropy;
use tokio::net::TcpListener;

use super::Options;
use super::selected::{self, Selected};
use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::{node, output, runtime};

/// Begins or resumes the restore, unless that is another node's job or the cluster exists.
pub(crate) fn run(
    config: Config,
    source: &Path,
    mut args: SourceArgs,
    ignored: &[ClusterId],
    options: Options,
) -> Result<Exit, Failure> {
    let initial = bootstrap::initial_seeds(&config.node.seeds, &config.node.initial_members);
    let first = initial.keys().next().map_or("an initial member", String::as_str);
    if first != config.node.name {
        output::progress(format_args!("nothing to restore: only {first} restores the backup"));
        return Ok(Exit::Success);
    }

    let state = runtime::current_thread()?.block_on(cluster_state(&config))?;
    match state {
        ClusterState::Exists => {
            output::progress("nothing to restore: the cluster exists");
            return Ok(Exit::Success);
        }
        ClusterState::Restoring(backup) => args.resumed = Some(backup),
        ClusterState::Missing => {}
    }

    let choice = selected::choose(source, &args, config.s3.clone())?;
    // Only the backup that a replay has passed over knows of newer clusters beside it.
    let passed_over = if let Choice::Log(_, backup) = &choice { backup.clone() } else { None };
    let selected = Selected::new(choice, &config.node.data)?;
    if args.resumed.is_none() {
        reject_outdated(&config, passed_over.as_ref().unwrap_or(&selected.source), ignored)?;
    }
    super::run(config, selected.source.clone(), options)
}

/// Fails if the arguments seem to be left from an earlier restore. Nobody watches this command, so
/// it would otherwise serve the data of the first disaster after a second one.
fn reject_outdated(config: &Config, source: &Source, ignored: &[ClusterId]) -> Result<(), Failure> {
    let successors = source.successors(config.backup.as_ref().map(|backup| &backup.to))?;
    match successors.iter().find(|cluster| !ignored.contains(&cluster.id)) {
        None => Ok(()),
        Some(newer) => Err(Failure::usage(format!(
            "{source} may be outdated: {newer}\n\
             hint: restore that backup, or give up its data with --ignore-cluster {} (the chart's \
             restore.ignoreClusters)",
            newer.id,
        ))),
    }
}

async fn cluster_state(config: &Config) -> Result<ClusterState, Failure> {
    let claim = Claim::take(config.node.clone(), &SystemEntropy)?;
    // The transport needs a listener, but the probe only makes calls.
    let listener =
        TcpListener::bind("127.0.0.1:0").await.map_err(Failure::cannot("open a socket"))?;
    let transport = Arc::new(node::transport(config, listener, node::peer_tls(config)?));
    let node = ::node::Node::open(claim, node::world(transport, false))?;
    node::follow_seeds(&node, config);
    Ok(probe::cluster_state(&node).await)
}
