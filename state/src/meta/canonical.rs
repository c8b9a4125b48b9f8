//! Lists the stored meta state in a form that does not depend on the releases that wrote it.
//!
//! Equal states need not have equal rows, because a later release may encode a field that an
//! earlier one left out. So the state is loaded from its table, and encoded again.

use std::ops::Bound;

use api::ShardId;
use api::auth::AuthPart;
use disk::Fault;
use disk::fault::OrFault;

use super::apply::MetaChange;
use super::rows::{self, KIND_AUDIT, KIND_HISTORY};
use super::state::MetaState;
use crate::format::tables::Tables;
use crate::overlay::RoTxn;

/// Passes each row to `visit`, after the name of the part that it belongs to.
pub(crate) fn visit_canonical(
    tables: &Tables,
    txn: &RoTxn<'_>,
    visit: &mut impl FnMut(&'static str, &[u8], &[u8]),
) -> Result<(), Fault> {
    let state = rows::load(tables, txn)?;
    let parts = [
        ("nodes and groups", placement(&state)),
        ("collections", catalogue(&state)),
        ("roles and credentials", auth(&state)),
    ];
    for (part, changes) in parts {
        rows::encode(&state, &changes, |key, body| {
            visit(part, &key, &body.unwrap_or_default());
            Ok(())
        })?;
    }

    // These rows never change once they are written, so their keys are enough.
    let path = tables.path();
    for (part, kind) in [("history of the shard map", KIND_HISTORY), ("audit log", KIND_AUDIT)] {
        let bounds = (Bound::Included(&[kind][..]), Bound::Excluded(&[kind + 1][..]));
        for row in tables.meta.range(txn, &bounds).or_fault("read meta rows", path)? {
            let (key, _) = row.or_fault("read meta rows", path)?;
            visit(part, key, &[]);
        }
    }
    Ok(())
}

fn placement(state: &MetaState) -> Vec<MetaChange> {
    let mut changes = vec![MetaChange::Bootstrap, MetaChange::Topology, MetaChange::Sharding];
    changes.extend(state.groups.iter().copied().map(MetaChange::Group));
    changes.extend((0..).map(ShardId).take(state.shards.len()).map(MetaChange::Shard));
    changes
}

fn catalogue(state: &MetaState) -> Vec<MetaChange> {
    let mut changes = vec![MetaChange::Counters];
    changes.extend(state.collections.keys().cloned().map(MetaChange::Collection));
    changes.extend(state.drops.keys().copied().map(MetaChange::Drop));
    changes
}

fn auth(state: &MetaState) -> Vec<MetaChange> {
    let auth = &state.auth;
    let mut parts = vec![AuthPart::Switch];
    parts.extend(auth.roles.keys().cloned().map(AuthPart::Role));
    parts.extend(auth.tokens.keys().copied().map(AuthPart::Token));
    parts.extend(auth.certificates.keys().cloned().map(AuthPart::Certificate));
    parts.extend(auth.users.iter().map(|user| AuthPart::User(user.name.clone())));
    parts.into_iter().map(MetaChange::Auth).collect()
}
