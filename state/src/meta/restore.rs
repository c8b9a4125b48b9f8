//! Copies the catalogue and the auth state into a backup's manifest, and restores them into a new
//! cluster. These are pure functions.

use std::sync::Arc;

use api::auth::{AuthPart, Role, Token};
use api::backup::{self, BackupId, Extension, Manifest, Restore};
use api::collection::Settings;
use api::replay::Feature;
use api::{CollectionId, Outcome, Verdict};

use super::apply::{MetaChange, Step};
use super::state::{Collection, MetaState};

impl MetaState {
    /// Builds a backup manifest from this state. Collections that are being dropped are excluded.
    pub fn manifest(&self, id: BackupId, taken_ms: u64) -> Manifest {
        let live = self.collections.iter().filter(|(_, collection)| !collection.dropping);
        let listed = |(name, collection): (&Arc<str>, &Collection)| backup::Collection {
            name: name.to_string(),
            id: collection.id.0,
            indexed: collection.indexed,
        };

        let auth = &self.auth;
        Manifest {
            id,
            cluster: self.cluster().unwrap_or_default(),
            taken_ms,
            collections: live.map(listed).collect(),
            next_collection: self.next_collection.0,
            watermark: self.sharding.watermark,
            switch: auth.switch,
            roles: auth
                .roles
                .iter()
                .map(|(name, role)| (name.clone(), Role::clone(role)))
                .collect(),
            tokens: auth.tokens.values().map(|token| Token::clone(token)).collect(),
            certificates: auth.certificates.clone(),
            timeline: self.topology.timeline(),
        }
    }

    /// Builds what backup format 2 adds to the manifest.
    pub fn backup_extension(&self) -> Extension {
        let live = self.collections.iter().filter(|(_, collection)| !collection.dropping);
        let changed = live.filter(|(_, collection)| collection.settings != Settings::default());
        let mut extension = Extension::default();
        extension
            .settings
            .extend(changed.map(|(name, collection)| (name.to_string(), collection.settings)));
        extension.quotas.extend(self.quotas().map(|(name, bytes)| (name.to_owned(), bytes)));
        extension.users.extend(self.auth.users.iter().cloned());
        extension
    }
}

/// Applies one step of a restore. Returns `Done`, or `Mismatch` if the step is out of order.
pub(super) fn run(state: &mut MetaState, step: &Restore) -> Step {
    let is_turn = match step {
        Restore::Begin(_) => state.bootstrap.is_none() && state.topology.has(Feature::Backups),
        _ => state.bootstrap.is_some() && state.topology.restoring.is_some(),
    };
    if !is_turn {
        return Step { outcome: Outcome::bare(Verdict::Mismatch, 0), changes: Vec::new() };
    }

    let auth = Arc::make_mut(&mut state.auth);
    let mut changes = Vec::new();
    match step {
        Restore::Begin(id) => {
            let topology = Arc::make_mut(&mut state.topology);
            topology.restoring = Some(*id);
            topology.version += 1;
            changes.push(MetaChange::Topology);
        }
        Restore::Collections { next, collections } => {
            changes = add_collections(state, CollectionId(*next), collections);
        }
        Restore::Settings(all) => {
            changes = configure(state, all, |collection, settings| collection.settings = settings);
        }
        Restore::Quotas(all) => {
            changes = configure(state, all, |collection, max| collection.quota_bytes = Some(max));
        }
        // A new cluster's watermark is 0 until the first run of the restore raises it.
        Restore::Jump(sequence) if state.sharding.watermark.sequence == 0 => {
            Arc::make_mut(&mut state.sharding).watermark.sequence = *sequence;
            changes.push(MetaChange::Sharding);
        }
        Restore::Jump(_) => {}
        Restore::Roles(roles) => {
            auth.roles.extend(roles.iter().cloned().map(|(name, role)| (name, Arc::new(role))));
            changes.extend(
                roles.iter().map(|(name, _)| MetaChange::Auth(AuthPart::Role(name.clone()))),
            );
        }
        Restore::Tokens(tokens) => {
            auth.tokens
                .extend(tokens.iter().map(|token| (token.hash.id(), Arc::new(token.clone()))));
            changes.extend(
                tokens.iter().map(|token| MetaChange::Auth(AuthPart::Token(token.hash.id()))),
            );
        }
        Restore::Users(users) => {
            for user in users {
                auth.users.insert(user.clone());
                changes.push(MetaChange::Auth(AuthPart::User(user.name.clone())));
            }
        }
        Restore::Certificates(all) => {
            auth.certificates.extend(all.iter().cloned());
            let parts = all.iter().map(|(name, _)| AuthPart::Certificate(name.clone()));
            changes.extend(parts.map(MetaChange::Auth));
        }
        Restore::Mark(restored_as) => {
            let topology = Arc::make_mut(&mut state.topology);
            topology.restored_as = Some(*restored_as);
            topology.version += 1;
            changes.push(MetaChange::Topology);
        }
        Restore::Finish(switch) => {
            let topology = Arc::make_mut(&mut state.topology);
            auth.switch = *switch;
            topology.auth_enabled = switch.is_some();
            topology.restoring = None;
            topology.version += 1;
            changes.extend([MetaChange::Topology, MetaChange::Auth(AuthPart::Switch)]);
        }
    }

    Step { outcome: Outcome::bare(Verdict::Done, state.config.0), changes }
}

/// Adds a backup's collections, and reserves the ids below `next`.
fn add_collections(
    state: &mut MetaState,
    next: CollectionId,
    collections: &[backup::Collection],
) -> Vec<MetaChange> {
    state.next_collection = state.next_collection.max(next);
    state.config.0 += 1;

    let mut changes = vec![MetaChange::Counters];
    for backup::Collection { name, id, indexed } in collections {
        let collection = Collection {
            id: CollectionId(*id),
            dropping: false,
            indexed: *indexed,
            settings: Settings::default(),
            quota_bytes: None,
        };
        Arc::make_mut(&mut state.collections).insert(name.as_str().into(), collection);
        changes.push(MetaChange::Collection(name.as_str().into()));
    }
    changes
}

/// Gives each of the named collections its value.
fn configure<T: Copy>(
    state: &mut MetaState,
    values: &[(String, T)],
    set: impl Fn(&mut Collection, T),
) -> Vec<MetaChange> {
    state.config.0 += 1;
    let mut changes = vec![MetaChange::Counters];
    for (name, value) in values {
        if let Some(collection) = Arc::make_mut(&mut state.collections).get_mut(name.as_str()) {
            set(collection, *value);
            changes.push(MetaChange::Collection(name.as_str().into()));
        }
    }
    changes
}
