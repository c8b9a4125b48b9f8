//! Validates and applies changes to the auth store.
//!
//! [`AuthStore::apply`] is part of the log's format, so all replicas of the meta group must agree
//! on it. [`Change::check`] and the error messages run only on the proposing node, and may change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    ADMIN, ANONYMOUS, AuthStore, Binding, EVERYTHING, Limit, Permission, Role, Rule, Switch, Token,
    TokenHash, TokenId, User, UserChange,
};
use crate::limits::{
    CERTIFICATES_MAX, COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX_V3, PRINCIPAL_NAME_BYTES_MAX,
    ROLES_MAX, RULES_MAX, TOKEN_TTL_MAX_MS, TOKENS_MAX, USERS_MAX,
};
use crate::service::RequestError;
use crate::{Verdict, version};

/// One change to the auth store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Enables auth if it is disabled, and adds an admin token.
    Enable {
        /// The hash of the token's secret.
        hash: TokenHash,
        /// Whether to also remove every permission from `anonymous`.
        closed: bool,
    },
    /// Creates or changes a role.
    PutRole {
        /// The role's name.
        name: String,
        /// The rules and limits to set.
        change: RoleChange,
        /// Whether to remove the existing rules and limits first.
        replace: bool,
    },
    /// Deletes a role that no token, user or certificate has.
    DeleteRole(String),
    /// Adds a token.
    CreateToken {
        /// The hash of the token's secret.
        hash: TokenHash,
        /// The name of the token's role.
        role: String,
        /// The name of the token's principal. The default is the token's id.
        name: Option<String>,
        /// The token's lifetime. By default it never expires.
        ttl_ms: Option<u64>,
    },
    /// Deletes a token.
    RevokeToken(TokenId),
    /// Assigns a role to the client certificates with this common name.
    PutCertificate {
        /// The common name.
        name: String,
        /// The role's name.
        role: String,
    },
    /// Removes the role from the certificates with this common name.
    DeleteCertificate(String),
    /// Records that these tokens were used.
    Used(BTreeSet<TokenId>),
    /// Creates or changes a user.
    PutUser {
        /// The user's name.
        name: String,
        /// The role and the password to set.
        change: UserChange,
    },
    /// Deletes a user.
    DeleteUser(String),
}

/// Rules and limits to set on a role. Those that are not named stay, unless the role is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RoleChange {
    /// Each rule replaces the one with the same collection and prefix. A rule without permissions
    /// removes it.
    pub rules: Vec<Rule>,
    /// The limits to set. `None` restores a limit's default.
    pub limits: BTreeMap<Limit, Option<u64>>,
}

/// A part of the auth store that is persisted separately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthPart {
    /// [`AuthStore::switch`].
    Switch,
    /// The role with this name.
    Role(String),
    /// The token with this id.
    Token(TokenId),
    /// The binding of this common name.
    Certificate(String),
    /// The user with this name.
    User(String),
}

/// The parts that changed.
type ChangeEffect = Result<Vec<AuthPart>, Verdict>;

fn require(holds: bool, otherwise: Verdict) -> Result<(), Verdict> {
    holds.then_some(()).ok_or(otherwise)
}

impl AuthStore {
    /// Applies the change at `now_ms`, and returns the parts that changed. It fails without effect
    /// if auth is disabled (`Mismatch`), something that it names does not exist (`NotFound`), it
    /// conflicts with the store (`Conflict`), or it would exceed a limit (`TooLarge`).
    pub fn apply(&mut self, change: &Change, now_ms: u64) -> ChangeEffect {
        require(
            self.switch.is_some() || matches!(change, Change::Enable { .. }),
            Verdict::Mismatch,
        )?;

        let mut parts = match change {
            Change::Enable { hash, closed } => self.enable(*hash, *closed, now_ms)?,
            Change::PutRole { name, change, replace } => self.put_role(name, change, *replace)?,
            Change::DeleteRole(name) => self.delete_role(name)?,
            Change::CreateToken { hash, role, name, ttl_ms } => {
                self.can_have(role)?;
                let expires_ms = ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms));
                let token = Token { expires_ms, ..token(*hash, role, name.as_deref(), now_ms) };
                self.add_token(token, TOKENS_MAX)?
            }
            Change::RevokeToken(id) => {
                self.tokens.remove(id).ok_or(Verdict::NotFound)?;
                vec![AuthPart::Token(*id)]
            }
            Change::PutCertificate { name, role } => self.bind(name, role, now_ms)?,
            Change::DeleteCertificate(name) => {
                self.certificates.remove(name).ok_or(Verdict::NotFound)?;
                vec![AuthPart::Certificate(name.clone())]
            }
            Change::PutUser { name, change } => self.put_user(name, change, now_ms)?,
            Change::DeleteUser(name) => {
                self.users.remove(name).ok_or(Verdict::NotFound)?;
                vec![AuthPart::User(name.clone())]
            }
            Change::Used(ids) => return Ok(self.record_use(ids, now_ms)),
        };

        if let Some(switch) = self.switch.as_mut().filter(|_| !parts.is_empty()) {
            switch.version += 1;
            parts.push(AuthPart::Switch);
        }
        Ok(parts)
    }

    fn enable(&mut self, hash: TokenHash, closed: bool, now_ms: u64) -> ChangeEffect {
        // The token limit does not apply, so that the operator cannot be locked out.
        let mut parts = self.add_token(token(hash, ADMIN, Some(ADMIN), now_ms), usize::MAX)?;
        if self.switch.is_none() {
            self.switch = Some(Switch { since_ms: now_ms, version: 0, narrowed: false });
            let open = Role { limits: [(Limit::QueuePercent, 100)].into(), ..Role::admin() };
            for (name, role) in [(ADMIN, Role::admin()), (ANONYMOUS, open)] {
                self.roles.insert(name.to_owned(), Arc::new(role));
                parts.push(AuthPart::Role(name.to_owned()));
            }
        }
        if closed {
            parts.extend(self.put_role(ANONYMOUS, &RoleChange::default(), true)?);
        }
        Ok(parts)
    }

    fn put_role(&mut self, name: &str, change: &RoleChange, replace: bool) -> ChangeEffect {
        require(name != ADMIN, Verdict::Conflict)?;
        let old = self.roles.get(name);
        require(old.is_some() || self.roles.len() < ROLES_MAX, Verdict::TooLarge)?;

        // Edit a copy, so that a change that fails a later check has no effect.
        let mut role = old.filter(|_| !replace).map(|old| Role::clone(old)).unwrap_or_default();
        // The first rule for `anonymous` replaces the initial one, which would otherwise still
        // allow everything.
        let narrows = name == ANONYMOUS
            && self.switch.is_some_and(|switch| !switch.narrowed)
            && (replace || !change.rules.is_empty());
        if narrows {
            role.rules.clear();
            role.limits.retain(|limit, max| (*limit, *max) != (Limit::QueuePercent, 100));
        }

        // A command that set or revoked a rule on `t-*` in 0.6.0 now names a pattern, and must not
        // leave the stored rule behind.
        for pattern in change.rules.iter().filter(|rule| rule.pattern) {
            let name = format!("{}*", pattern.collection);
            role.rules.retain(|other| other.scope() != (&name, &pattern.prefix, false));
        }
        for rule in &change.rules {
            role.rules.retain(|other| other.scope() != rule.scope());
            role.rules.extend((!rule.allow.is_empty()).then(|| rule.clone()));
        }
        require(role.rules.len() <= RULES_MAX, Verdict::TooLarge)?;
        role.rules.sort_by(|a, b| a.scope().cmp(&b.scope()));

        for (limit, max) in &change.limits {
            role.limits.remove(limit);
            role.limits.extend(max.map(|max| (*limit, max)));
        }

        if !narrows && old.is_some_and(|old| **old == role) {
            return Ok(Vec::new());
        }
        self.switch.iter_mut().for_each(|switch| switch.narrowed |= narrows);
        self.roles.insert(name.to_owned(), Arc::new(role));
        Ok(vec![AuthPart::Role(name.to_owned())])
    }

    fn delete_role(&mut self, name: &str) -> ChangeEffect {
        let is_used = [ADMIN, ANONYMOUS].contains(&name)
            || self.tokens.values().any(|token| token.role == name)
            || self.users.iter().any(|user| user.role == name)
            || self.certificates.values().any(|binding| binding.role == name);
        require(!is_used, Verdict::Conflict)?;
        self.roles.remove(name).ok_or(Verdict::NotFound)?;
        Ok(vec![AuthPart::Role(name.to_owned())])
    }

    fn can_have(&self, role: &str) -> Result<(), Verdict> {
        require(role != ANONYMOUS, Verdict::Conflict)?;
        require(self.roles.contains_key(role), Verdict::NotFound)
    }

    /// Adds a token. Expired tokens stay listed until the limit is reached.
    fn add_token(&mut self, token: Token, max: usize) -> ChangeEffect {
        let id = token.hash.id();
        if let Some(old) = self.tokens.get(&id) {
            let is_same =
                (old.hash, &old.name, &old.role) == (token.hash, &token.name, &token.role);
            return require(is_same, Verdict::Conflict).map(|()| Vec::new());
        }
        let mut parts = vec![AuthPart::Token(id)];
        if self.tokens.len() >= max {
            let expired = self.tokens.extract_if(.., |_, old| old.has_expired(token.created_ms));
            parts.extend(expired.map(|(id, _)| AuthPart::Token(id)));
            require(parts.len() > 1, Verdict::TooLarge)?;
        }
        self.tokens.insert(id, Arc::new(token));
        Ok(parts)
    }

    fn bind(&mut self, name: &str, role: &str, now_ms: u64) -> ChangeEffect {
        self.can_have(role)?;
        let old = self.certificates.get(name);
        require(old.is_some() || self.certificates.len() < CERTIFICATES_MAX, Verdict::TooLarge)?;
        if old.is_some_and(|old| old.role == role) {
            return Ok(Vec::new());
        }
        let since_ms = old.map_or(now_ms, |old| old.since_ms);
        self.certificates.insert(name.to_owned(), Binding { role: role.to_owned(), since_ms });
        Ok(vec![AuthPart::Certificate(name.to_owned())])
    }

    fn put_user(&mut self, name: &str, change: &UserChange, now_ms: u64) -> ChangeEffect {
        let old = self.users.get(name);
        let role = change.role.as_ref().or(old.map(|old| &old.role)).ok_or(Verdict::NotFound)?;
        let password = change.password.or(old.map(|old| old.password)).ok_or(Verdict::NotFound)?;
        self.can_have(role)?;
        require(old.is_some() || self.users.iter().len() < USERS_MAX, Verdict::TooLarge)?;
        let owner = self.users.with_token(&password.hash);
        require(owner.is_none_or(|owner| owner.name == name), Verdict::Conflict)?;
        let password_set_ms = owner.map_or(now_ms, |owner| owner.password_set_ms);
        let user = User { name: name.to_owned(), role: role.clone(), password, password_set_ms };
        if old == Some(&user) {
            return Ok(Vec::new());
        }
        self.users.insert(user);
        Ok(vec![AuthPart::User(name.to_owned())])
    }

    fn record_use(&mut self, ids: &BTreeSet<TokenId>, now_ms: u64) -> Vec<AuthPart> {
        let record = |id: &TokenId| {
            let token = Arc::make_mut(self.tokens.get_mut(id)?);
            token.last_used_ms = token.last_used_ms.max(Some(now_ms));
            Some(AuthPart::Token(*id))
        };
        ids.iter().filter_map(record).collect()
    }
}

fn token(hash: TokenHash, role: &str, name: Option<&str>, created_ms: u64) -> Token {
    let name = name.map_or_else(|| hash.id().to_string(), str::to_owned);
    Token { hash, name, role: role.to_owned(), created_ms, expires_ms: None, last_used_ms: None }
}

impl Change {
    /// Validates the change by itself, without the auth store. The error is a message for users.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::PutRole { name, change, .. } => {
                check_name(name, "a role's name")?;
                change.check()
            }
            Self::CreateToken { name, ttl_ms, .. } => {
                name.iter().try_for_each(|name| check_name(name, "a token's name"))?;
                let lasts = ttl_ms.is_none_or(|ms| (1..=TOKEN_TTL_MAX_MS).contains(&ms));
                ensure(lasts, || "a token's lifetime must be from 1 ms to 100 years".to_owned())
            }
            Self::PutCertificate { name, .. } => check_text(name, "a common name"),
            Self::PutUser { name, .. } => check_text(name, "a user's name"),
            _ => Ok(()),
        }
    }

    /// Returns the lowest cluster version at which the change may be proposed.
    pub fn cluster_version(&self) -> u32 {
        let is_new = |rule: &Rule| {
            let new_permissions = [Permission::Backup, Permission::Audit];
            rule.pattern || new_permissions.iter().any(|new| rule.allow.contains(new))
        };
        match self {
            Self::PutRole { change, .. } if change.rules.iter().any(is_new) => {
                version::TENANT_RULES
            }
            _ => version::MINIMUM,
        }
    }

    /// Returns the error for a `verdict` with which [`AuthStore::apply`] rejected this change.
    pub fn to_error(&self, verdict: Verdict) -> RequestError {
        let missing =
            |what, name: &str| RequestError::NoSuch { what, name: format!("{name:.128}") };
        RequestError::ChangeRefused(match (verdict, self) {
            (Verdict::Mismatch, _) => return RequestError::AuthDisabled,
            (Verdict::NotFound, Self::RevokeToken(id)) => return missing("token", &id.to_string()),
            (Verdict::NotFound, Self::DeleteCertificate(name)) => {
                return missing("certificate", name);
            }
            (
                Verdict::NotFound,
                Self::DeleteRole(role)
                | Self::CreateToken { role, .. }
                | Self::PutCertificate { role, .. },
            ) => return missing("role", role),
            (Verdict::NotFound, Self::DeleteUser(name)) => return missing("user", name),
            (Verdict::NotFound, Self::PutUser { name, change }) => {
                return match (&change.role, change.password) {
                    (Some(role), Some(_)) => missing("role", role),
                    (Some(role), None) => missing("such user, or no role", role),
                    (None, _) => missing("user", name),
                };
            }
            (Verdict::TooLarge, Self::PutUser { .. }) => {
                format!("the limit is {USERS_MAX} users; delete some")
            }
            (Verdict::TooLarge, _) => format!(
                "the limit is {ROLES_MAX} roles with {RULES_MAX} rules each, {TOKENS_MAX} tokens \
                 and {CERTIFICATES_MAX} certificates; delete some"
            ),
            (_, Self::PutRole { .. }) => format!("the role {ADMIN} cannot be changed"),
            (_, Self::DeleteRole(name)) if [ADMIN, ANONYMOUS].contains(&&**name) => {
                format!("the role {name} cannot be deleted")
            }
            (_, Self::DeleteRole(name)) => {
                format!("users, tokens or certificates have the role {name}; remove them first")
            }
            (
                _,
                Self::CreateToken { role, .. }
                | Self::PutCertificate { role, .. }
                | Self::PutUser { change: UserChange { role: Some(role), .. }, .. },
            ) if role == ANONYMOUS => {
                format!("the role {ANONYMOUS} is for requests without credentials; name another")
            }
            (_, Self::PutUser { .. }) => "another user has this hash; use a random salt".to_owned(),
            _ => "this token exists with another role or name; create a new one".to_owned(),
        })
    }
}

impl RoleChange {
    fn check(&self) -> Result<(), String> {
        let has_few_rules = self.rules.len() <= RULES_MAX;
        ensure(has_few_rules, || format!("a role may have at most {RULES_MAX} rules"))?;
        for Rule { collection, prefix, allow, pattern } in &self.rules {
            ensure((1..=COLLECTION_NAME_BYTES_MAX).contains(&collection.len()), || {
                format!("a rule's collection must be 1 to {COLLECTION_NAME_BYTES_MAX} bytes, or *")
            })?;
            let fits = prefix.len() <= KEY_BYTES_MAX_V3;
            ensure(fits, || format!("a prefix may have at most {KEY_BYTES_MAX_V3} bytes"))?;

            let is_on_all = collection == EVERYTHING && prefix.is_empty() && !pattern;
            if let Some(wide) = allow.iter().find(|allowed| allowed.is_cluster_wide()) {
                ensure(is_on_all, || {
                    let name = wide.name();
                    format!("{name} applies to the whole cluster: grant it on *, without a prefix")
                })?;
            }
        }
        self.limits.iter().try_for_each(|(limit, max)| {
            let top = limit.value_max();
            let fits = max.is_none_or(|max| (1..=top).contains(&max));
            ensure(fits, || format!("{limit} must be from 1 to {top}"))
        })
    }
}

fn check_name(name: &str, what: &str) -> Result<(), String> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte));
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    ensure(is_plain && begins_well && name.len() <= PRINCIPAL_NAME_BYTES_MAX, || {
        format!(
            "{what} must be 1 to {PRINCIPAL_NAME_BYTES_MAX} ASCII letters, digits or . _ - @, and \
             start with a letter or digit"
        )
    })
}

/// Checks a name that another system has chosen.
fn check_text(name: &str, what: &str) -> Result<(), String> {
    let fits = (1..=PRINCIPAL_NAME_BYTES_MAX).contains(&name.len());
    ensure(fits && !name.contains(char::is_control), || {
        format!("{what} must be 1 to {PRINCIPAL_NAME_BYTES_MAX} bytes of text")
    })
}

fn ensure(holds: bool, why_not: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why_not()) }
}
