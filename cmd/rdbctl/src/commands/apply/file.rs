//! Parses and prints the TOML file of `rdbctl apply`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::auth::{self, ADMIN, ANONYMOUS, Change};
use api::collection::{History, Layout, Retention, Settings};
use api::limits::COLLECTION_NAME_BYTES_MAX;
use client::auth::{Limit, Permission, Role, RoleChange, Rule};
use serde::{Deserialize, Serialize};

use super::{Collection, Configuration};
use crate::entry::millis;

/// The value of `history_max_age` for no limit.
const NO_AGE: &str = "none";

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    roles: BTreeMap<String, RoleTable>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    certificates: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    collections: BTreeMap<String, CollectionTable>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct RoleTable {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    limits: BTreeMap<Limit, u64>,
    rules: Vec<RuleTable>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RuleTable {
    collection: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    prefix: String,
    allow: BTreeSet<Permission>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct CollectionTable {
    layout: Layout,
    quota: Option<String>,
    history: Option<bool>,
    history_max_bytes: Option<String>,
    history_max_age: Option<String>,
}

/// Parses a file, and checks all that does not depend on the cluster.
pub(super) fn parse(text: &str) -> Result<Configuration, String> {
    let file: File =
        toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;
    // A failed `--print > FILE` leaves such a file, which must not prune everything.
    if file.roles.is_empty() && file.certificates.is_empty() && file.collections.is_empty() {
        return Err("it lists no role, certificate or collection".to_owned());
    }

    let mut wanted = Configuration::default();
    for (name, table) in file.roles {
        let role = table.parse(&name).map_err(|why| format!("role {name:?}: {why}"))?;
        wanted.roles.insert(name, role);
    }
    for (name, role) in file.certificates {
        check_certificate(&name, &role).map_err(|why| format!("certificate {name:?}: {why}"))?;
        wanted.certificates.insert(name, role);
    }
    for (name, table) in file.collections {
        let collection = table.parse(&name).map_err(|why| format!("collection {name:?}: {why}"))?;
        wanted.collections.insert(name, collection);
    }
    Ok(wanted)
}

/// Returns the file that describes a configuration.
pub(super) fn print(current: &Configuration) -> String {
    let roles = current.roles.iter().map(|(name, role)| (name.clone(), RoleTable::new(role)));
    let collections = current.collections.iter();
    let collections = collections.map(|(name, it)| (name.clone(), CollectionTable::new(*it)));
    let file = File {
        roles: roles.collect(),
        certificates: current.certificates.clone(),
        collections: collections.collect(),
    };
    toml::to_string(&file).expect("TOML has all of these types")
}

/// Returns a collection's lines in the file.
pub(super) fn collection_lines(collection: Collection) -> Vec<String> {
    let text = toml::to_string(&CollectionTable::new(collection));
    text.expect("TOML has all of these types").lines().map(str::to_owned).collect()
}

/// Returns the change that gives a role exactly these rules and limits.
pub(super) fn role_change(name: &str, role: &Role) -> Result<Change, String> {
    let change = auth::RoleChange::try_from(RoleChange::from(role.clone()))?;
    Ok(Change::PutRole { name: name.to_owned(), change, replace: true })
}

/// Rejects the names that a URL cannot carry.
fn check_addressable(name: &str) -> Result<(), String> {
    if matches!(name, "." | "..") { Err("it is not a valid name".to_owned()) } else { Ok(()) }
}

fn check_certificate(name: &str, role: &str) -> Result<(), String> {
    check_addressable(name)?;
    if role == ANONYMOUS {
        return Err(format!("the role {ANONYMOUS} is for requests without credentials"));
    }
    Change::PutCertificate { name: name.to_owned(), role: role.to_owned() }.check()
}

impl RoleTable {
    fn new(role: &Role) -> Self {
        let table = |Rule { collection, prefix, allow }| RuleTable { collection, prefix, allow };
        Self { limits: role.limits.clone(), rules: role.rules.iter().cloned().map(table).collect() }
    }

    fn parse(self, name: &str) -> Result<Role, String> {
        if name == ADMIN {
            return Err("it is built in, and cannot be changed; leave it out".to_owned());
        }

        let mut scopes = BTreeSet::new();
        let mut rules = Vec::new();
        for RuleTable { collection, prefix, allow } in self.rules {
            if allow.is_empty() {
                return Err(format!("its rule on {collection:?} allows nothing; delete that rule"));
            }
            if !scopes.insert((collection.clone(), prefix.clone())) {
                return Err(format!("it has two rules on {collection:?} with the same prefix"));
            }
            rules.push(Rule { collection, prefix, allow });
        }

        let role = Role { rules, limits: self.limits };
        role_change(name, &role)?.check()?;
        Ok(role)
    }
}

impl CollectionTable {
    fn new(Collection { settings, quota_bytes }: Collection) -> Self {
        let age = |ms| cli::duration::format(Duration::from_millis(ms));
        let kept = if let History::Kept(kept) = settings.history { Some(kept) } else { None };
        Self {
            layout: settings.layout,
            quota: quota_bytes.map(cli::size::format),
            history: (settings.history == History::Disabled).then_some(false),
            history_max_bytes: kept.map(|kept| cli::size::format(kept.max_bytes)),
            history_max_age: kept.map(|kept| kept.max_age_ms.map_or(NO_AGE.to_owned(), age)),
        }
    }

    fn parse(&self, name: &str) -> Result<Collection, String> {
        check_addressable(name)?;
        if !(1..=COLLECTION_NAME_BYTES_MAX).contains(&name.len()) {
            return Err(format!("a name must have 1 to {COLLECTION_NAME_BYTES_MAX} bytes"));
        }

        let settings = Settings { layout: self.layout, history: self.history()? };
        let quota_bytes = self.quota.as_deref().map(|text| size("quota", text)).transpose()?;
        Ok(Collection { settings, quota_bytes })
    }

    fn history(&self) -> Result<History, String> {
        let has_limits = self.history_max_bytes.is_some() || self.history_max_age.is_some();
        match self.history {
            None if !has_limits => return Ok(History::Unset),
            Some(false) if has_limits => return Err("history = false has no limits".to_owned()),
            Some(false) if self.layout == Layout::Ordered => {
                return Err("an ordered collection always has a history".to_owned());
            }
            Some(false) => return Ok(History::Disabled),
            None | Some(true) => {}
        }

        let Retention { mut max_bytes, mut max_age_ms } = self.layout.default_retention();
        if let Some(text) = &self.history_max_bytes {
            max_bytes = size("history_max_bytes", text)?;
        }
        if let Some(text) = &self.history_max_age {
            max_age_ms = (text != NO_AGE).then(|| age_ms(text)).transpose()?;
        }
        Ok(History::Kept(Retention { max_bytes, max_age_ms }))
    }
}

fn size(key: &str, text: &str) -> Result<u64, String> {
    let bytes = cli::size::parse(text).filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| format!("{key} must be a positive size, such as \"512MiB\""))
}

fn age_ms(text: &str) -> Result<u64, String> {
    let age_ms = cli::duration::parse(text).map(millis).filter(|ms| *ms > 0);
    age_ms.ok_or_else(|| format!("history_max_age must be such as \"30d\", or \"{NO_AGE}\""))
}
