//! Roles as users write and read them, and their conversion to and from the stored form.
//!
//! The two differ in a trailing `*` of a rule's collection. Users write it for a pattern, and `\*`
//! for a name that ends in a star. A stored rule has the plain name and a flag, so a star that an
//! earlier release has stored never becomes a pattern.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{EVERYTHING, Limit, Permission};
use crate::auth as stored;

/// The permissions and limits of a set of principals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Role {
    /// The rules, ordered by collection and prefix, which are unique together.
    pub rules: Vec<Rule>,
    /// The limits, which apply to each principal at each node.
    #[cfg_attr(feature = "schema", schemars(with = "crate::wire::schema::Limits"))]
    pub limits: BTreeMap<Limit, u64>,
}

/// Grants permissions on the rows of a collection that have a key prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// A collection's name, the start of names followed by `*`, or `*` for all collections. A name
    /// that ends in a star is written with `\*`.
    #[cfg_attr(
        feature = "schema",
        schemars(length(min = 1, max = crate::limits::COLLECTION_NAME_BYTES_MAX + 1))
    )]
    pub collection: String,
    /// The prefix of the keys. If it is empty, the rule covers the whole collection.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = crate::limits::KEY_BYTES_MAX_V3)))]
    pub prefix: String,
    /// The permissions. `monitor`, `backup` and `audit` are valid only on `*`, without a prefix.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<Permission>"))]
    pub allow: BTreeSet<Permission>,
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

/// The principal that has sent a request, and what it may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Caller {
    /// `token:NAME`, `user:NAME`, `cert:NAME`, `operator:NAME` or `anonymous`.
    pub principal: String,
    /// The name of its role.
    pub role: String,
    /// The rules and limits of that role.
    #[serde(flatten)]
    pub access: Role,
}

impl From<&stored::Role> for Role {
    fn from(role: &stored::Role) -> Self {
        Self { rules: role.rules.iter().map(Rule::from).collect(), limits: role.limits.clone() }
    }
}

impl From<&stored::Rule> for Rule {
    fn from(rule: &stored::Rule) -> Self {
        let collection = match rule.collection.strip_suffix('*') {
            _ if rule.pattern => format!("{}*", rule.collection),
            Some(start) if !start.is_empty() => format!("{start}\\*"),
            _ => rule.collection.clone(),
        };
        Self { collection, prefix: rule.prefix.clone(), allow: rule.allow.clone() }
    }
}

impl TryFrom<Rule> for stored::Rule {
    type Error = String;

    fn try_from(Rule { collection, prefix, allow }: Rule) -> Result<Self, String> {
        let (collection, pattern) = match collection.strip_suffix('*') {
            None | Some("") => (collection, false),
            Some("\\") => {
                return Err(format!("no rule can name only the collection {EVERYTHING}"));
            }
            Some(start) => match start.strip_suffix('\\') {
                Some(start) => (format!("{start}*"), false),
                None => (start.to_owned(), true),
            },
        };
        Ok(Self { collection, prefix, allow, pattern })
    }
}

impl TryFrom<RoleChange> for stored::RoleChange {
    type Error = String;

    fn try_from(RoleChange { rules, limits }: RoleChange) -> Result<Self, String> {
        let rules = rules.into_iter().map(stored::Rule::try_from).collect::<Result<_, _>>()?;
        Ok(Self { rules, limits })
    }
}

impl From<Role> for RoleChange {
    fn from(Role { rules, limits }: Role) -> Self {
        Self { rules, limits: limits.into_iter().map(|(limit, max)| (limit, Some(max))).collect() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn role(collection: &str) -> stored::Role {
        let allow = [Permission::Admin].into();
        let rule = Rule { collection: collection.to_owned(), prefix: String::new(), allow };
        stored::Role { rules: vec![rule.try_into().unwrap()], ..stored::Role::default() }
    }

    #[test]
    fn a_trailing_star_matches_the_start_of_names_but_never_everything() {
        let names = ["t-", "t-1", "t-*", "t", "*x", EVERYTHING];
        for (collection, expected) in [
            ("t-*", "t- t-1 t-*"),
            (r"t-\*", "t-*"),
            ("t*1", ""),
            ("**", "*x"),
            ("*", "t- t-1 t-* t *x *"),
        ] {
            let role = role(collection);
            let allowed = names.into_iter().filter(|it| role.allows(Permission::Admin, it, b""));
            assert_eq!(Vec::from_iter(allowed).join(" "), expected, "{collection}");
        }
    }

    #[test]
    fn a_rule_that_an_earlier_release_has_stored_is_put_back_as_it_was() {
        for name in ["t", "t-*", "*", "**", r"\*", r"t\*", r"t\\*", r"t\"] {
            let json = json!({"collection": name, "prefix": "", "allow": ["read"]});
            let old: stored::Rule = serde_json::from_value(json.clone()).unwrap();
            let put_back = stored::Rule::try_from(Rule::from(&old)).unwrap();
            assert_eq!(json!(put_back), json);
        }
    }

    #[test]
    fn an_escaped_star_alone_is_not_everything() {
        let rule = Rule { collection: r"\*".to_owned(), prefix: String::new(), allow: [].into() };
        assert!(stored::Rule::try_from(rule).is_err());
    }
}
