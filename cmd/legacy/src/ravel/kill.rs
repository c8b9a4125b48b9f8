//! `ravel_node kill`: drains a node, removes it, and only then deletes its directory.
//!
//! A stopped node is started for the drain, because it may hold the only copy of some rows.

use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use api::cluster::{Group, Node};
use cli::exit::Exit;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::storage::{Config, Storage};
use crate::children::{self, Child};
use crate::{Failure, programs, report};

/// How long to wait for a node to start or to exit.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A node that was started only to be drained.
struct Started(Child);

#[derive(Deserialize)]
struct Status {
    cluster_id: String,
}

pub(super) fn run(storage: &Storage, force: bool) -> Result<(), Failure> {
    children::stop_on_signal()?;
    let directory = storage.0.display();
    let no_node = || Failure(Exit::NotFound.code(), format!("{directory} has no node"));
    let config = storage.config()?.ok_or_else(no_node)?;

    let mut started = None;
    if storage.data().exists() && !storage.is_in_use() {
        report(format_args!("starting {} to drain it", config.name));
        let mut node = storage.node(&config)?;
        let child = Child::spawn(node.args(["--log-level", "off"]));
        started = Some(Started(child.map_err(programs::cannot_run(&node))?));
    }

    if storage.data().exists()
        && started.as_mut().map_or(Ok(true), |node| node.is_member(&config))?
    {
        remove(&config, force)?;
        wait("the removed node to exit", || Ok(!storage.is_in_use()))?;
    }

    // A node cannot start from a half-deleted directory, so the command could not be repeated.
    children::uninterrupted(|| storage.delete())?;
    report(format_args!("removed {}, and deleted its files in {directory}", config.name));
    Ok(())
}

fn remove(config: &Config, force: bool) -> Result<(), Failure> {
    let rdbctl = |args: &[&str]| {
        programs::run(&mut programs::rdbctl(&[config.adminrpcaddr, config.grpcaddr], args))
    };
    let nodes: Vec<Node> = json(&rdbctl(&["node", "list", "-o", "json"])?)?;
    let holders = nodes.iter().filter(|node| node.replicas.iter().any(|replica| replica.gid > 0));
    let is_last = holders.map(|node| &node.name).eq([&config.name]);

    if is_last && force {
        let Status { cluster_id } = json(&rdbctl(&["status", "-o", "json"])?)?;
        let groups: Vec<Group> = json(&rdbctl(&["group", "list", "-o", "json"])?)?;
        // No removal completes until all groups are leaving, so request all and then wait for each.
        for flags in [&["--no-wait"][..], &[]] {
            for gid in
                groups.iter().filter(|group| group.gid > 0).map(|group| group.gid.to_string())
            {
                rdbctl(
                    &[&["group", "remove", &gid, "--last", "--confirm", &cluster_id], flags]
                        .concat(),
                )?;
            }
        }
    }

    let drained = rdbctl(&["node", "drain", &config.name, "--shrink"]);
    if is_last && drained.as_ref().is_err_and(|failure| failure.0 == Exit::Conflict.code()) {
        let message = "no other node holds data; start one first, or delete every row with --force";
        return Err(Failure(Exit::Conflict.code(), message.to_owned()));
    }
    drained.and_then(|_| rdbctl(&["node", "remove", &config.name])).map(drop)
}

fn json<T: DeserializeOwned>(text: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(text).map_err(Failure::cannot("parse the output of rdbctl"))
}

fn wait(what: &str, mut is_done: impl FnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
    let until = Instant::now() + WAIT_TIMEOUT;
    while !is_done()? {
        if Instant::now() > until {
            let message =
                format!("timed out waiting for {what}; check that ravel_cluster_admin is running");
            return Err(Failure(Exit::Unavailable.code(), message));
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

impl Started {
    /// Waits until the node is ready. Returns false if it exits because it was already removed.
    fn is_member(&mut self, config: &Config) -> Result<bool, Failure> {
        let mut ended = None;
        wait("the node to become ready", || {
            ended = self.0.try_wait().map_err(Failure::cannot("wait for the node"))?;
            let mut health = programs::rdbctl(&[config.grpcaddr], &["health", "--timeout", "1s"]);
            Ok(ended.is_some() || programs::run(health.stderr(Stdio::null())).is_ok())
        })?;
        match ended {
            None => Ok(true),
            Some(status) if status.code() == Some(Exit::Removed.code().into()) => Ok(false),
            Some(status) => Err(Failure::cannot("start the node")(format!(
                "{status}; run `ravel_node start` to see why, or `rdbctl node remove {}` to remove \
                 the node without draining it",
                config.name
            ))),
        }
    }
}
