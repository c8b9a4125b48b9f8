//! Shows and verifies the entries, votes and positions in the groups' logs.

use std::ops::ControlFlow;

use api::GroupId;
use api::wire::peer;
use disk::Fault;
use prost::Message;
use serde_json::Value;
use wal::inspect::{Inspector, Position};
use wal::record::BadRecord;

use crate::inspect::InspectArgs;
use crate::inspect::directory::Directory;
use crate::inspect::entry;
use crate::inspect::table::{Findings, Table};

const PART: &str = "log";

/// Adds one row per group, with its log positions. Skips deleted replicas, which keep only a vote.
pub fn groups(directory: &Directory, findings: &mut Findings) {
    let columns = &["group", "first", "last", "entries", "bytes", "purged", "committed"];
    let mut table = Table::new("log", columns);
    with_log(directory, findings, |log, gid, findings| {
        let found = log.summary(gid)?;
        let has_state = directory.groups().iter().any(|(held, _)| *held == gid);
        if !has_state && found.entries == 0 && found.purged.is_none() && found.committed.is_none() {
            return Ok(());
        }

        let purged = index(gid, found.purged, findings);
        let committed = index(gid, found.committed, findings);
        table.add([
            gid.0.into(),
            found.first.into(),
            found.last.into(),
            found.entries.into(),
            found.bytes.into(),
            purged,
            committed,
        ]);
        Ok(())
    });
    findings.add(table);
}

/// Adds one row per group, with its vote.
pub fn votes(directory: &Directory, findings: &mut Findings) {
    let mut table = Table::new("votes", &["group", "term", "node", "committed"]);
    with_log(directory, findings, |log, gid, findings| {
        let vote = log.summary(gid)?.vote.map(|body| {
            let body = body.map_err(|bad| bad.to_string())?;
            peer::Vote::decode(body).map_err(|error| error.to_string())
        });
        match vote {
            None => table.add([gid.0.into(), Value::Null, Value::Null, Value::Null]),
            Some(Ok(vote)) => {
                table.add([gid.0.into(), vote.term.into(), vote.node.into(), vote.committed.into()])
            }
            Some(Err(error)) => findings.problem(PART, Some(gid.0), format!("vote: {error}")),
        }
        Ok(())
    });
    findings.add(table);
}

/// Adds one row per entry, starting at `--from`, with at most `--limit` rows per group.
pub fn entries(directory: &Directory, args: &InspectArgs, findings: &mut Findings) {
    let columns =
        &["group", "index", "term", "node", "time_ms", "kind", "commands", "bytes", "detail"];
    let mut table = Table::new("entries", columns);
    let mut cut = Table::new("continue", &["group", "from"]);

    with_log(directory, findings, |log, gid, findings| {
        let mut shown = 0;
        log.records(gid, args.from..u64::MAX, &mut |record| {
            if shown == args.limit {
                cut.add([gid.0.into(), record.index.into()]);
                return ControlFlow::Break(());
            }
            shown += 1;

            let body = record.body.map_err(|bad| bad.to_string());
            let described = body.and_then(|body| entry::describe(gid, body));
            let described = described.unwrap_or_else(|error| {
                findings.problem(PART, Some(gid.0), format!("entry {}: {error}", record.index));
                entry::Described { kind: "bad", detail: error, ..entry::Described::default() }
            });

            table.add([
                gid.0.into(),
                record.index.into(),
                described.term.into(),
                described.node.into(),
                described.time_ms.into(),
                described.kind.into(),
                described.commands.into(),
                record.bytes.into(),
                described.detail.into(),
            ]);
            ControlFlow::Continue(())
        })
    });

    findings.add(table);
    if !cut.is_empty() {
        findings.add(cut);
    }
}

/// Verifies every record, and checks that every entry can be decoded.
pub fn verify(directory: &Directory, findings: &mut Findings) {
    let mut table = Table::new("verified log", &["groups", "entries", "bytes", "problems"]);
    let Some(log) = open(directory, findings) else { return };

    let verified = log.verify(&mut |problem| {
        if directory.selects(problem.gid) {
            findings.problem(PART, Some(problem.gid.0), problem);
        }
    });
    match verified {
        Ok(verified) => table.add([
            verified.groups.into(),
            verified.entries.into(),
            verified.bytes.into(),
            verified.problems.into(),
        ]),
        Err(fault) => findings.fault(PART, None, &fault),
    }

    each(&log, directory, findings, |log, gid, findings| {
        log.records(gid, 0..u64::MAX, &mut |record| {
            // Records with a bad checksum were already reported above.
            if let Ok(body) = record.body
                && let Err(error) = entry::describe(gid, body)
            {
                findings.problem(PART, Some(gid.0), format!("entry {}: {error}", record.index));
            }
            ControlFlow::Continue(())
        })
    });
    findings.add(table);
}

fn open(directory: &Directory, findings: &mut Findings) -> Option<Inspector> {
    let folder = directory.log()?;
    Inspector::open(&folder).map_err(|fault| findings.fault(PART, None, &fault)).ok()
}

/// Opens the log and calls `visit` for each selected group. A process can have an LMDB environment
/// open only once at a time, so all groups share one inspector.
fn with_log(
    directory: &Directory,
    findings: &mut Findings,
    visit: impl FnMut(&Inspector, GroupId, &mut Findings) -> Result<(), Fault>,
) {
    if let Some(log) = open(directory, findings) {
        each(&log, directory, findings, visit);
    }
}

fn each(
    log: &Inspector,
    directory: &Directory,
    findings: &mut Findings,
    mut visit: impl FnMut(&Inspector, GroupId, &mut Findings) -> Result<(), Fault>,
) {
    let gids = log.gids().unwrap_or_else(|fault| {
        findings.fault(PART, None, &fault);
        Vec::new()
    });
    for gid in gids.into_iter().filter(|gid| directory.selects(*gid)) {
        if let Err(fault) = visit(log, gid, findings) {
            findings.fault(PART, Some(gid.0), &fault);
        }
    }
}

fn index(
    gid: GroupId,
    position: Option<Result<Position, BadRecord>>,
    findings: &mut Findings,
) -> Value {
    match position {
        None => Value::Null,
        Some(Ok(position)) => position.index.into(),
        Some(Err(bad)) => {
            findings.problem(PART, Some(gid.0), bad);
            Value::Null
        }
    }
}
