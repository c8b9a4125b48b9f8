//! Shows the shard owners, pins and moves in the meta group, and describes their log entries.

use api::MoveId;
use api::moves::MoveOp;
use api::payload::Prepare;
use api::reshard::{NewGroup, Reshard};
use state::MetaState;

use crate::inspect::table::{Findings, Table};
use crate::inspect::topology::ids;

/// Adds one row per data group, and one per move in progress.
pub fn show(meta: &MetaState, findings: &mut Findings) {
    let mut shards = Table::new("shards", &["group", "count", "pinned", "owned"]);
    for (gid, _) in meta.topology.data_groups() {
        let owned = meta.owned_by(gid);
        shards.add([
            gid.0.into(),
            owned.len().into(),
            meta.sharding.pinned_to(gid).to_string().into(),
            owned.to_string().into(),
        ]);
    }

    let mut moves = Table::new("moves", &["id", "from", "to", "committed", "finished", "shards"]);
    for (id, transfer) in &meta.sharding.moves {
        moves.add([
            id.0.into(),
            transfer.from.0.into(),
            transfer.to.0.into(),
            transfer.committed.is_some().into(),
            transfer.finished.map(|group| group.0).into(),
            transfer.shards.to_string().into(),
        ]);
    }

    [shards, moves].into_iter().for_each(|table| findings.add(table));
}

/// Describes a sharding change in the meta group's log.
pub(super) fn decision(reshard: &Reshard) -> String {
    match reshard {
        Reshard::AddGroup(NewGroup { voters, size, replaces, after, collection }) => {
            let size = size.map(|size| format!(" of {size} replicas")).unwrap_or_default();
            let old = replaces.map(|old| format!(" in place of group {old}")).unwrap_or_default();
            let after = after.map(|last| format!(" after group {last}")).unwrap_or_default();
            let name = collection.as_ref().map(|name| format!(" for {name:?}")).unwrap_or_default();
            format!("add a group{size}{old}{after}{name}{}", ids("voters", voters))
        }
        Reshard::OpenGroup(group) => format!("open group {group}"),
        Reshard::RemoveGroup { group, last: false } => format!("remove group {group}"),
        Reshard::RemoveGroup { group, last: true } => format!("remove group {group}, even if last"),
        Reshard::KeepGroup(group) => format!("keep group {group}"),
        Reshard::EndGroup { group, .. } => format!("end group {group}"),
        Reshard::Pin { shards, to: Some(group) } => format!("pin shards {shards} to group {group}"),
        Reshard::Pin { shards, to: None } => format!("unpin shards {shards}"),
        Reshard::Begin { from, to, shards } => {
            format!("begin moving shards {shards} from group {from} to {to}")
        }
        Reshard::Commit { id, size } => format!("commit move {id}, {} rows", size.rows),
        Reshard::Abort { id, why } => format!("abort move {id}: {why:?}"),
        Reshard::Finish { id, group } => format!("move {id} finished in group {group}"),
    }
}

/// Describes a step of a move in a data group's log.
pub(super) fn step(id: MoveId, step: &MoveOp) -> String {
    match step {
        MoveOp::Send(shards) | MoveOp::Receive(shards) => format!("move {id}, shards {shards}"),
        MoveOp::Import(part) => {
            let number = part.next.parts;
            let rows = part.rows.len();
            let requests = part.requests.len();
            let last = if part.end.is_some() { " (the last)" } else { "" };
            format!("move {id}, part {number}{last}, {rows} rows, {requests} requests")
        }
        MoveOp::Activate(epoch) | MoveOp::Release(epoch) => format!("move {id}, epoch {epoch}"),
        MoveOp::Clear(rows_max) => format!("move {id}, {rows_max} rows at most"),
        MoveOp::Freeze | MoveOp::Cancel => format!("move {id}"),
    }
}

/// Describes an entry that prepares a new group with the existing collections and row versions.
pub(super) fn preparation(Prepare { config, watermark, first, collections }: &Prepare) -> String {
    let count = collections.len();
    let version = watermark.sequence;
    format!("{count} collections from {first}, config {config}, versions after {version}")
}
