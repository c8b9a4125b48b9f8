//! Shows and verifies the groups' applied state and their snapshots.

use api::reshard::Size;
use api::{GroupId, RowKind};
use serde_json::Value;
use state::inspect::{Depth, EnvironmentReport, Report, SnapshotReport};
use state::{BadSnapshot, OpenError};

use crate::inspect::directory::Directory;
use crate::inspect::table::{Findings, Table};
use crate::inspect::{action, entry, sharding, topology};

const PART: &str = "state";
const SNAPSHOT: &str = "snapshot";

/// Adds one row per group, with its applied index and its size.
pub fn groups(directory: &Directory, findings: &mut Findings) {
    let columns =
        &["group", "applied", "term", "voters", "rows", "used_bytes", "clean", "snapshots"];
    let mut table = Table::new("state", columns);
    each(directory, Depth::Summary, findings, |gid, report, _| {
        let environment = report.environment.as_ref();
        let applied = environment.and_then(|environment| environment.applied.as_ref());
        let rows = environment.and_then(user_rows).map(|size| size.rows);
        table.add([
            gid.0.into(),
            applied.map(|id| id.index).into(),
            applied.map(|id| id.leader_id.term).into(),
            environment.map(voters).into(),
            rows.into(),
            environment.map(|environment| environment.used_bytes).into(),
            report.marker.as_ref().map(|marker| marker.clean).into(),
            report.snapshots.len().into(),
        ]);
    });
    findings.add(table);
}

/// Adds sizes, members, tables and collections, without reading any stored rows.
pub fn details(directory: &Directory, findings: &mut Findings) {
    groups(directory, findings);

    let mut sizes = Table::new(
        "environments",
        &["group", "cluster", "group_time_ms", "used_bytes", "file_bytes", "incarnation"],
    );
    let mut members = Table::new("members", &["group", "id", "name", "peer"]);
    let mut tables = Table::new("tables", &["group", "table", "entries", "depth", "bytes"]);
    let mut collections =
        Table::new("collections", &["name", "id", "dropping", "indexed", "layout", "history"]);
    let mut system = Table::new("system rows", &["group", "collection", "kind", "rows", "bytes"]);

    each(directory, Depth::Summary, findings, |gid, report, findings| {
        let Some(environment) = &report.environment else { return };
        if let Some(meta) = &environment.meta {
            topology::show(&meta.topology, directory, findings);
            sharding::show(meta, findings);
        }

        sizes.add([
            gid.0.into(),
            environment.cluster.map(|cluster| cluster.to_string()).into(),
            environment.group_time_ms.into(),
            environment.used_bytes.into(),
            environment.file_bytes.into(),
            report.marker.as_ref().map(|marker| marker.incarnation.to_string()).into(),
        ]);

        for (id, member) in environment.membership.nodes() {
            members.add([
                gid.0.into(),
                id.0.into(),
                member.name.as_str().into(),
                member.peer.as_str().into(),
            ]);
        }

        for table in &environment.tables {
            tables.add([
                gid.0.into(),
                table.name.into(),
                table.entries.into(),
                table.depth.into(),
                table.bytes.into(),
            ]);
        }

        add_system_rows(&mut system, gid, environment);
        let catalogue = environment.meta.iter().flat_map(|meta| meta.collections.iter());
        for (name, collection) in catalogue {
            collections.add([
                name.as_ref().into(),
                collection.id.0.into(),
                collection.dropping.into(),
                collection.indexed.into(),
                collection.settings.layout.name().into(),
                action::history(collection.settings.history).into(),
            ]);
        }
    });

    [sizes, members, tables, collections, system].into_iter().for_each(|table| findings.add(table));
}

/// Adds one row for each kind of system row that a collection has in the group.
fn add_system_rows(table: &mut Table, gid: GroupId, environment: &EnvironmentReport) {
    for (id, Size { rows, bytes }) in environment.sizes.iter().flatten().copied() {
        let kind = match id.kind() {
            Some(RowKind::User) => continue,
            Some(RowKind::Metadata) => "metadata",
            Some(RowKind::Change) => "change",
            Some(RowKind::Undo) => "undo",
            Some(RowKind::Expiry) => "expiry",
            Some(RowKind::Lease) => "lease",
            Some(RowKind::LeaseKey) => "binding",
            None => "unknown",
        };
        table.add([gid.0.into(), id.base().0.into(), kind.into(), rows.into(), bytes.into()]);
    }
}

/// The size of the group's user rows, or `None` if its counts are damaged.
fn user_rows(environment: &EnvironmentReport) -> Option<Size> {
    let sizes = environment.sizes.as_ref()?;
    let user = sizes.iter().filter(|(collection, _)| collection.kind() == Some(RowKind::User));
    Some(user.map(|(_, size)| *size).sum())
}

/// Verifies every row and every snapshot. The digest covers system rows, but the sizes do not.
pub fn verify(directory: &Directory, findings: &mut Findings) {
    let columns = &["group", "rows", "bytes", "digest", "dedup_items", "problems"];
    let mut table = Table::new("verified state", columns);
    each(directory, Depth::Verify, findings, |gid, report, findings| {
        let environment = report.environment.as_ref();
        let Some(scrub) = environment.and_then(|environment| environment.scrub.as_ref()) else {
            return;
        };

        for described in &scrub.described {
            findings.problem(PART, Some(gid.0), described);
        }
        let unlisted = scrub.problems.saturating_sub(scrub.described.len() as u64);
        if unlisted > 0 {
            findings.problem(PART, Some(gid.0), format!("{unlisted} more problems are not listed"));
        }

        let size = environment.and_then(user_rows);
        table.add([
            gid.0.into(),
            size.map(|size| size.rows).into(),
            size.map(|size| size.bytes).into(),
            format!("{:032x}", scrub.total.digest).into(),
            scrub.dedup_items.into(),
            scrub.problems.into(),
        ]);
    });

    findings.add(table);
    snapshots(directory, Depth::Verify, findings);
}

/// Adds one row per snapshot file.
pub fn snapshots(directory: &Directory, depth: Depth, findings: &mut Findings) {
    let columns = &["group", "file", "bytes", "raw_bytes", "last", "term", "checked"];
    let mut table = Table::new("snapshots", columns);
    each(directory, Depth::Summary, findings, |gid, report, findings| {
        for found in &report.snapshots {
            // `depth` applies only to the snapshot file, so that the state is not verified twice.
            let found = state::inspect::inspect_snapshot(&found.path, depth);
            // The running node may have deleted it for a newer one.
            if !matches!(found.path.try_exists(), Ok(false)) {
                table.add(snapshot_row(gid, &found, findings));
            }
        }
    });
    findings.add(table);
}

fn snapshot_row(gid: GroupId, found: &SnapshotReport, findings: &mut Findings) -> [Value; 7] {
    let name = found.path.file_name().unwrap_or_default().to_string_lossy();
    let mut bad = |error: &BadSnapshot| match error {
        BadSnapshot::Fault(fault) => findings.fault(SNAPSHOT, Some(gid.0), fault),
        _ => findings.problem(SNAPSHOT, Some(gid.0), format!("{name}: {error}")),
    };
    if let Some(Err(error)) = &found.content {
        bad(error);
    }
    let file = found.file.as_ref().map_err(bad).ok();
    let last = file.and_then(|file| file.header().last.as_ref());
    [
        gid.0.into(),
        name.as_ref().into(),
        file.map(state::SnapshotFile::bytes).into(),
        file.map(|file| file.header().raw_bytes).into(),
        last.map(|id| id.index).into(),
        last.map(|id| id.leader_id.term).into(),
        found.content.as_ref().map(Result::is_ok).into(),
    ]
}

/// Calls `show` with the report on each group's folder.
fn each(
    directory: &Directory,
    depth: Depth,
    findings: &mut Findings,
    mut show: impl FnMut(GroupId, &Report, &mut Findings),
) {
    for (gid, folder) in directory.groups() {
        match state::inspect::inspect_directory(&folder, depth) {
            Ok(report) => show(gid, &report, findings),
            // The running node has deleted this replica since the folders were listed.
            Err(_) if matches!(folder.try_exists(), Ok(false)) => {}
            Err(OpenError::Fault(fault)) => findings.fault(PART, Some(gid.0), &fault),
            Err(error @ OpenError::Format { .. }) => findings.list(PART, Some(gid.0), error),
            Err(error) => findings.problem(PART, Some(gid.0), error),
        }
    }
}

fn voters(environment: &EnvironmentReport) -> String {
    entry::voters(&state::membership::encode(environment.membership.membership()))
}
