//! `rdbctl shard`: pins shards to a group, and unpins them.

use clap::{Args, Subcommand};
use client::cluster::{AdminOp, AdminRequest, FullOverview, Map, Overview, Plan, ShardSet, Stage};
use client::{Client, Error};

use super::group;
use crate::admin::{self, AdminCommand, ChangeFlags, Description, Work};
use crate::context::Connection;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::Output;
use crate::table::escape_field;

/// Pin shards to a group, or unpin them.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl shard move 17,40-63 --to 3
  rdbctl shard unpin all")]
pub(super) enum ShardCommand {
    /// Move shards to a group, and pin them there.
    #[command(after_help = "Examples:
  rdbctl shard move 17,40-63 --to 3 --dry-run
  rdbctl shard move 17,40-63 --to 3

The shards stay there until `rdbctl shard unpin`, or until the group is being removed. Balancing
ignores pinned shards, so other shards may move too. `rdbctl inspect-key` shows a row's shard.")]
    Move(MoveArgs),
    /// Unpin shards, so that balancing counts them and may move them again.
    #[command(after_help = "Examples:
  rdbctl shard unpin 17,40-63
  rdbctl shard unpin all

`rdbctl map` shows the pins.")]
    Unpin(UnpinArgs),
}

/// The arguments of `shard move`.
#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Shard numbers and ranges from 0 to 1023, such as 17,40-63, or `all`.
    #[arg(value_parser = shards)]
    shards: ShardSet,
    /// Id of the target group.
    #[arg(long, value_name = "GROUP")]
    to: u32,
    #[command(flatten)]
    flags: ChangeFlags,
}

/// The arguments of `shard unpin`.
#[derive(Debug, Args)]
pub(super) struct UnpinArgs {
    /// Shard numbers and ranges from 0 to 1023, such as 17,40-63, or `all`.
    #[arg(value_parser = shards)]
    shards: ShardSet,
    #[command(flatten)]
    flags: ChangeFlags,
}

pub(super) async fn run(
    connection: &Connection,
    command: &ShardCommand,
) -> Result<Output, CommandError> {
    match command {
        ShardCommand::Move(args) => admin::execute(connection, args, &args.flags).await,
        ShardCommand::Unpin(args) => admin::execute(connection, args, &args.flags).await,
    }
}

impl AdminCommand for MoveArgs {
    const WORK: &[Work] = &[Work::Shards];

    fn request(&self) -> AdminRequest {
        AdminOp::Pin { shards: self.shards, to: self.to }.into()
    }

    fn describe(&self, plan: &Plan) -> Description {
        let subject = format!("shards {} to {}", self.shards, group::subject(plan));
        Description::new("pin", "pinned", subject)
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        let gid = plan.group?;
        group::removed(&full.overview, gid).or_else(|| {
            let open =
                full.overview.transfers.iter().filter(|transfer| transfer.stage != Stage::Clearing);
            open.filter(|transfer| transfer.to != gid)
                .find_map(|transfer| repinned(transfer.shards & self.shards))
        })
    }

    async fn verify(&self, client: &Client, overview: &Overview) -> Result<bool, CommandError> {
        map_agrees(client, overview, self.shards, Some(self.to)).await
    }
}

impl AdminCommand for UnpinArgs {
    const WORK: &[Work] = &[Work::Shards];

    fn request(&self) -> AdminRequest {
        AdminOp::Unpin(self.shards).into()
    }

    fn describe(&self, _plan: &Plan) -> Description {
        Description::new("unpin", "unpinned", format!("shards {}", self.shards))
    }

    async fn verify(&self, client: &Client, overview: &Overview) -> Result<bool, CommandError> {
        map_agrees(client, overview, self.shards, None).await
    }
}

/// Checks the result against the shard map. A later operation may have repinned shards that are not
/// moving, and only the map shows that.
async fn map_agrees(
    client: &Client,
    overview: &Overview,
    shards: ShardSet,
    to: Option<u32>,
) -> Result<bool, CommandError> {
    match client.map(Some(overview.config)).await {
        Ok(map) => have_arrived(&map, shards, to),
        Err(Error::NotApplied { .. }) => Ok(false),
        Err(error) => {
            Err(admin::unfinished(&escape_field(&format!("cannot read the map: {error}"))))
        }
    }
}

/// Whether the shards have reached the group that they are pinned `to`, if any. Fails if their
/// pins differ from the requested ones.
fn have_arrived(map: &Map, shards: ShardSet, to: Option<u32>) -> Result<bool, CommandError> {
    let target = map.groups.iter().find(|group| Some(group.gid) == to);
    let strays = match to {
        Some(_) => target.map_or(shards, |group| shards - group.pinned),
        None => {
            shards & map.groups.iter().fold(ShardSet::default(), |all, group| all | group.pinned)
        }
    };
    repinned(strays).map_or(Ok(target.is_none_or(|group| (shards - group.shards).is_empty())), Err)
}

fn repinned(shards: ShardSet) -> Option<CommandError> {
    (!shards.is_empty()).then(|| CommandError {
        exit: Exit::Conflict,
        message: format!("a later operation has changed the pins of shards {shards}"),
        hint: "`rdbctl map` shows the current pins".to_owned(),
    })
}

fn shards(text: &str) -> Result<ShardSet, String> {
    match text.parse::<ShardSet>() {
        _ if text == "all" => Ok(ShardSet::ALL),
        Ok(shards) if shards.is_empty() => Err("expected at least one shard".to_owned()),
        parsed => parsed.map_err(|bad| bad.to_string()),
    }
}
