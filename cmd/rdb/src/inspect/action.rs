//! Describes the commands of data groups, and the settings of collections. Values are never shown.

use api::action::{Action, LeaseOp, Maintenance};
use api::collection::{CatalogChange, History, Retention};
use api::load::Load;
use api::row::Lifetime;

/// Describes what a command does.
pub(super) fn describe(action: &Action) -> String {
    let arguments = match action {
        Action::Write { operation, lifetime, ordered } => {
            let value = operation.value().map(|value| format!(" {} bytes", value.len()));
            let lifetime = match lifetime {
                Lifetime::Forever => String::new(),
                Lifetime::Ttl(ms) => format!(", TTL {ms} ms"),
                Lifetime::Lease(id) => format!(", lease {id}"),
            };
            let key = operation.key().escape_ascii();
            let value = value.unwrap_or_default();
            format!(" {key}{value}{lifetime}{}", layout(*ordered))
        }
        Action::Txn(txn) => {
            let then = txn.then.len();
            let otherwise = txn.otherwise.len();
            let compare = txn.compare.len();
            format!(": {compare} compare, {then} then, {otherwise} else")
        }
        Action::Lease(LeaseOp::Grant { id, ttl_ms, .. }) => {
            format!("{}, TTL {ttl_ms} ms", id.map(|id| format!(" {id}")).unwrap_or_default())
        }
        Action::Lease(LeaseOp::Renew(id) | LeaseOp::Revoke(id)) => format!(" {id}"),
        Action::Lease(LeaseOp::RevokeWithin { id, scope }) => {
            format!(" {id}, within {} prefixes", scope.prefixes.len())
        }
        Action::Compact(revision) => format!(" to revision {revision}"),
        Action::Maintain(step) => maintenance(step),
        Action::Load(Load::Begin { revision }) => format!(": begin at revision {revision}"),
        Action::Load(Load::Update { revision, rows, deleted, .. }) => {
            format!(": {} rows and {} deletes at revision {revision}", rows.len(), deleted.len())
        }
        Action::Load(Load::Leases(leases) | Load::SetLeases(leases)) => {
            format!(": {} leases", leases.len())
        }
        Action::Load(Load::Rows(rows)) => format!(": {} rows", rows.len()),
        Action::Load(Load::Finish { rows, leases }) => {
            format!(": finish with {rows} rows and {leases} leases")
        }
    };
    format!("{}{arguments}", action.name())
}

fn maintenance(step: &Maintenance) -> String {
    match step {
        Maintenance::Expire => " due rows".to_owned(),
        Maintenance::ExpireKey(key) => format!(" {}", key.escape_ascii()),
        Maintenance::Elapse { lease, renewal, ms } => {
            format!(" {lease} by {ms} ms since renewal {renewal}")
        }
        Maintenance::StartHistory { ordered } => layout(*ordered).to_owned(),
        Maintenance::StopHistory => String::new(),
        Maintenance::DiscardHistory(through) => format!(" through revision {through}"),
        Maintenance::Trim { before_ms, through: u64::MAX } => format!(" before time {before_ms}"),
        Maintenance::Trim { before_ms, through } => {
            format!(" before time {before_ms}, through version {through}")
        }
    }
}

fn layout(ordered: bool) -> &'static str {
    if ordered { ", ordered" } else { "" }
}

/// Describes a change of the catalog in the meta group's log.
pub(super) fn collection_change(change: &CatalogChange) -> String {
    match change {
        CatalogChange::Create { name, settings } => {
            let layout = settings.layout.name();
            let history = history(settings.history);
            format!("create {layout} collection {name:?}, history {history}")
        }
        CatalogChange::SetQuota { name, bytes: Some(bytes) } => {
            format!("set the quota of collection {name:?} to {bytes} bytes")
        }
        CatalogChange::SetQuota { name, bytes: None } => {
            format!("remove the quota of collection {name:?}")
        }
        CatalogChange::SetHistory { name, history: setting, if_unset } => {
            let condition = if *if_unset { ", if it is unset" } else { "" };
            format!("set the history of collection {name:?} to {}{condition}", history(*setting))
        }
    }
}

/// Describes a collection's history setting.
pub(super) fn history(history: History) -> String {
    match history {
        History::Unset => "unset".to_owned(),
        History::Disabled => "disabled".to_owned(),
        History::Kept(Retention { max_bytes, max_age_ms }) => {
            let age = max_age_ms.map(|ms| format!(" or {ms} ms")).unwrap_or_default();
            format!("{max_bytes} bytes{age}")
        }
    }
}

#[cfg(test)]
mod tests {
    use api::row::LeaseId;
    use api::{Condition, Operation};

    use super::*;

    #[test]
    fn lifetimes_leases_and_maintenance_are_described_without_values() {
        let (key, value) = ("k".into(), "secret".into());
        let operation = Operation::Put { key, value, condition: Condition::Always };
        let lease = LeaseId::new(255).unwrap();
        for (action, described) in [
            (
                Action::Write { operation, lifetime: Lifetime::Ttl(5), ordered: true },
                "put k 6 bytes, TTL 5 ms, ordered",
            ),
            (Action::Lease(LeaseOp::Renew(lease)), "renew lease 00000000000000ff"),
            (
                Action::Maintain(Maintenance::Elapse { lease, renewal: 7, ms: 9 }),
                "elapse lease 00000000000000ff by 9 ms since renewal 7",
            ),
        ] {
            assert_eq!(describe(&action), described);
        }
    }
}
