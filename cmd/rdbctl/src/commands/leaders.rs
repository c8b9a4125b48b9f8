//! `rdbctl leaders`: balances the leaders of the data groups over the machines.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use client::Client;
use client::cluster::{AdminOp, AdminRequest, FullOverview, Plan};

use crate::admin::{self, AdminCommand, ChangeFlags, Description, Outcome, Work};
use crate::context::Connection;
use crate::error::CommandError;
use crate::output::Output;

/// Balance leaders across machines.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl leaders balance")]
pub(super) enum LeadersCommand {
    /// Balance the leaders of the data groups across machines now.
    #[command(after_help = "Examples:
  rdbctl leaders balance --dry-run
  rdbctl leaders balance

The cluster does this automatically once the leaders have been unbalanced for 30 seconds. Nodes
on the same machine and in the same zone count as one. If cluster.leader_zone is set, leaders
move to that zone first.")]
    Balance(BalanceArgs),
}

/// The arguments of `leaders balance`.
#[derive(Debug, Args)]
pub(super) struct BalanceArgs {
    #[command(flatten)]
    flags: ChangeFlags,
}

pub(super) async fn run(
    connection: &Connection,
    command: &LeadersCommand,
) -> Result<Output, CommandError> {
    match command {
        LeadersCommand::Balance(args) => admin::execute(connection, args, &args.flags).await,
    }
}

impl AdminCommand for BalanceArgs {
    const WORK: &[Work] = &[Work::Leaders];

    fn request(&self) -> AdminRequest {
        AdminOp::BalanceLeaders.into()
    }

    fn describe(&self, _plan: &Plan) -> Description {
        Description::new("balance", "balanced", "the leaders".to_owned())
    }

    async fn outcome_now(&self, client: &Client, plan: &Plan) -> Outcome {
        if !plan.handovers.is_empty() {
            return Outcome { is_done: false, note: None };
        }
        let overview = client.full_overview().await.ok();
        let note = overview.map(|overview| format!("note: {}", why_leaders_stay(&overview)));
        Outcome { is_done: true, note }
    }
}

/// Explains why `leaders balance` does not move any leader.
fn why_leaders_stay(full: &FullOverview) -> &'static str {
    let machines: BTreeSet<_> = full.overview.nodes.iter().map(|node| &node.machine).collect();
    if machines.len() == 1 && !machines.contains(&None) && full.placement.node_zones.is_empty() {
        "all nodes run on one machine, so moving leaders gains nothing"
    } else {
        "no transfer to an eligible voter would improve the balance"
    }
}
