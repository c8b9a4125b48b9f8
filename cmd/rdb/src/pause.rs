//! `rdb pause`: keeps a container alive without starting its node.

use clap::Args;

use crate::exit::{Exit, Failure};
use crate::signals::StopSignals;
use crate::{output, runtime};

/// The arguments of `rdb pause`.
#[derive(Debug, Args)]
pub(crate) struct PauseArgs {
    /// The nodes that must not start.
    #[arg(required = true)]
    nodes: Vec<String>,
    /// The name of this node.
    #[arg(long, env = "RDB_NODE_NAME", value_name = "NAME")]
    node_name: String,
}

/// Succeeds only if the node may start.
pub(crate) fn run(args: &PauseArgs) -> Result<Exit, Failure> {
    if !args.nodes.contains(&args.node_name) {
        return Ok(Exit::Success);
    }

    output::progress(format_args!("{} is paused, and does not use its data", args.node_name));
    runtime::current_thread()?.block_on(StopSignals::listen().recv());
    Ok(Exit::Interrupted)
}
