//! Decides which changes make a cluster match a file, and whether they may be made.

use std::collections::BTreeMap;

use api::auth::{ADMIN, ANONYMOUS, EVERYTHING};
use api::collection::{History, Settings};
use api::version;
use client::auth::{Caller, Permission, Role};

use super::file::role_change;
use super::{Collection, Configuration};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::table::escape_field;

/// One change, with what it replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    PutRole { name: &'a str, old: Option<&'a Role>, new: Role },
    DeleteRole { name: &'a str, old: &'a Role },
    PutCertificate { name: &'a str, old: Option<&'a str>, new: &'a str },
    DeleteCertificate { name: &'a str, old: &'a str },
    PutCollection { name: &'a str, old: Option<Collection>, new: Collection },
}

/// The changes, in an order in which each finds what it needs.
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<Step<'a>>,
    /// The removals that only `--prune` would make.
    pub(super) skipped: Vec<Step<'a>>,
    current: &'a Configuration,
    wanted: &'a Configuration,
}

/// What a cluster with auth knows besides its configuration.
pub(super) struct Access {
    pub(super) caller: Caller,
    /// For each role that tokens or users have, one of those principals.
    pub(super) holders: BTreeMap<String, String>,
}

impl<'a> Plan<'a> {
    /// Compares the two. Fails if a collection has another layout.
    pub(super) fn new(
        current: &'a Configuration,
        wanted: &'a Configuration,
        prunes: bool,
    ) -> Result<Self, CommandError> {
        // Collections come first, so that a role's first write cannot choose their layout.
        let mut steps = collection_steps(current, wanted)?;
        for (name, new) in &wanted.roles {
            let old = current.roles.get(name);
            if !old.is_some_and(|old| is_same_role(old, new)) {
                steps.push(Step::PutRole { name, old, new: new.clone() });
            }
        }
        for (name, new) in &wanted.certificates {
            let old = current.certificates.get(name).map(String::as_str);
            if old != Some(new) {
                steps.push(Step::PutCertificate { name, old, new });
            }
        }

        let mut skipped = removals(current, wanted);
        if prunes {
            steps.append(&mut skipped);
        }
        Ok(Self { steps, skipped, current, wanted })
    }

    /// Fails if the cluster would reject a step.
    pub(super) fn check(&self, access: Option<&Access>) -> Result<(), CommandError> {
        let Some(access) = access else {
            if self.wanted.roles.is_empty() && self.wanted.certificates.is_empty() {
                return Ok(());
            }
            let message = "the file has roles or certificates, but auth is not enabled".to_owned();
            return Err(conflict(message, "run `rdbctl auth enable` first"));
        };

        for (name, role) in &self.wanted.certificates {
            if role != ADMIN && self.role_afterwards(role).is_none() {
                let message = format!("the role of certificate {} would not exist", quoted(name));
                return Err(conflict(message, "add that role to the file"));
            }
        }
        for step in &self.steps {
            let Step::DeleteRole { name, .. } = step else { continue };
            if let Some(holder) = access.holders.get(*name) {
                let message = format!("{} still has the role {}", quoted(holder), quoted(name));
                return Err(conflict(message, "revoke or delete it, or add the role to the file"));
            }
        }
        Ok(())
    }

    /// Fails if the caller could not make all steps, or would afterwards be no administrator.
    pub(super) fn check_caller(&self, access: Option<&Access>) -> Result<(), CommandError> {
        let Some(Access { caller, .. }) = access else { return Ok(()) };
        if !is_admin(&caller.access) {
            return Err(CommandError {
                exit: Exit::Denied,
                message: format!("{} lacks `admin` on everything (*)", quoted(&caller.principal)),
                hint: "use an administrator's credentials, or only --check".to_owned(),
            });
        }

        let certificate = caller.principal.strip_prefix("cert:");
        let locks_out = |step: &Step<'_>| match step {
            Step::PutRole { name, new, .. } => *name == caller.role && !is_admin(new),
            Step::PutCertificate { name, new, .. } if certificate == Some(name) => {
                *new != ADMIN && !self.role_afterwards(new).is_some_and(is_admin)
            }
            Step::DeleteCertificate { name, .. } => certificate == Some(name),
            Step::DeleteRole { name, .. } => {
                let is_rebound = certificate.and_then(|it| self.wanted.certificates.get(it));
                *name == caller.role && is_rebound.is_none()
            }
            Step::PutCertificate { .. } | Step::PutCollection { .. } => false,
        };
        if self.steps.iter().any(locks_out) {
            let message = format!("the file would take `admin` from {}", quoted(&caller.principal));
            return Err(conflict(message, "keep it in the file, or apply as another principal"));
        }
        Ok(())
    }

    /// Returns the lowest cluster version that accepts all steps.
    pub(super) fn cluster_version(&self) -> u32 {
        let required = |step: &Step<'_>| match step {
            Step::PutRole { name, new, .. } => Some(role_change(name, new).ok()?.cluster_version()),
            _ => None,
        };
        self.steps.iter().filter_map(required).fold(version::MINIMUM, u32::max)
    }

    fn role_afterwards(&self, role: &str) -> Option<&'a Role> {
        let deletes =
            |step: &Step<'_>| matches!(step, Step::DeleteRole { name, .. } if *name == role);
        let kept = || self.current.roles.get(role).filter(|_| !self.steps.iter().any(deletes));
        self.wanted.roles.get(role).or_else(kept)
    }
}

fn collection_steps<'a>(
    current: &Configuration,
    wanted: &'a Configuration,
) -> Result<Vec<Step<'a>>, CommandError> {
    let mut steps = Vec::new();
    for (name, &new) in &wanted.collections {
        let old = current.collections.get(name).copied();
        if let Some(old) = old.filter(|old| old.settings.layout != new.settings.layout) {
            let layout = old.settings.layout.name();
            let message = format!("the collection {} is {layout}, and must stay so", quoted(name));
            return Err(conflict(
                message,
                "correct the file, or copy the rows to a new collection",
            ));
        }

        let is_same = |old: Collection| {
            old.quota_bytes == new.quota_bytes && has_history(old.settings, new.settings)
        };
        if !old.is_some_and(is_same) {
            steps.push(Step::PutCollection { name, old, new });
        }
    }
    Ok(steps)
}

/// Returns the steps that remove what the file does not list.
fn removals<'a>(current: &'a Configuration, wanted: &Configuration) -> Vec<Step<'a>> {
    let mut steps = Vec::new();
    for (name, old) in &current.certificates {
        if !wanted.certificates.contains_key(name) {
            steps.push(Step::DeleteCertificate { name, old });
        }
    }

    for (name, old) in current.roles.iter().filter(|(name, _)| !wanted.roles.contains_key(*name)) {
        if name != ANONYMOUS {
            steps.push(Step::DeleteRole { name, old });
        } else if *old != Role::default() {
            // That role always exists.
            steps.push(Step::PutRole { name, old: Some(old), new: Role::default() });
        }
    }
    steps
}

/// Whether a collection with the `old` settings has the history of the `new` ones. Unless it was
/// turned off, a hashed collection's history starts with an administrator's first watch.
pub(super) fn has_history(old: Settings, new: Settings) -> bool {
    let must_be_turned_off = new.history == History::Disabled && old.history == History::Unset;
    old.retention() == new.retention() && !must_be_turned_off
}

/// The order of rules does not matter.
fn is_same_role(old: &Role, new: &Role) -> bool {
    old.limits == new.limits
        && old.rules.len() == new.rules.len()
        && old.rules.iter().all(|rule| new.rules.contains(rule))
}

fn is_admin(role: &Role) -> bool {
    role.rules.iter().any(|rule| {
        let is_on_everything = rule.collection == EVERYTHING && rule.prefix.is_empty();
        is_on_everything && rule.allow.contains(&Permission::Admin)
    })
}

fn quoted(name: &str) -> String {
    format!("`{}`", escape_field(name))
}

fn conflict(message: String, hint: &str) -> CommandError {
    CommandError { exit: Exit::Conflict, message, hint: hint.to_owned() }
}
