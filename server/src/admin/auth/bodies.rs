//! The JSON bodies of the requests and responses under `/v1/auth`.

use std::collections::BTreeMap;

use api::auth::wire::{Role, Rule};
use api::auth::{
    Binding, Changed, Limit, Listed, ListedUser, Named, PasswordHash, TokenHash, TokenId,
};
use serde::{Deserialize, Serialize};

/// A request to enable auth, and to create an admin token.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct EnableAuth {
    /// The hash of a secret of your own. Without it, the node generates the secret.
    pub(super) hash: Option<TokenHash>,
    /// Whether to also remove every permission from `anonymous`. It is required unless auth is
    /// enabled already, and is then false by default.
    pub(super) closed: Option<bool>,
}

/// A request to create a token.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "TokenRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewToken {
    /// The hash of a secret of your own. Without it, the node generates the secret.
    pub(super) hash: Option<TokenHash>,
    /// The name of the token's role.
    pub(super) role: String,
    /// The name of the token's principal. The default is the token's id.
    #[cfg_attr(test, schemars(regex(pattern = "^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$")))]
    pub(super) name: Option<String>,
    /// The token's lifetime. By default it never expires.
    #[cfg_attr(test, schemars(range(min = 1, max = api::limits::TOKEN_TTL_MAX_MS)))]
    pub(super) ttl_ms: Option<u64>,
}

/// A request to assign a role to client certificates.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "BindingRequest"))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewBinding {
    /// The role's name.
    pub(super) role: String,
    /// The common name, which must be the one in the path.
    pub(super) name: Option<String>,
    /// Ignored, so that an item of the list can be put back.
    #[serde(rename = "since_ms")]
    _since_ms: Option<u64>,
}

/// Rules and limits to set on a role. Those that are not named stay, unless the role is replaced.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RoleChange"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RoleBody {
    /// The role's name, which must be the one in the path.
    pub(super) name: Option<String>,
    /// Each rule replaces the one with the same collection and prefix. A rule without permissions
    /// removes it.
    pub(super) rules: Vec<Rule>,
    /// The limits to set. `None` restores a limit's default.
    #[cfg_attr(test, schemars(with = "api::wire::schema::Limits"))]
    pub(super) limits: BTreeMap<Limit, Option<u64>>,
}

/// The fields to set on a user. A new user needs both a role and a password.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "UserChange"))]
#[serde(deny_unknown_fields)]
pub(crate) struct UserBody {
    /// The name of the user's role.
    pub(super) role: Option<String>,
    /// The hash of the new password.
    pub(super) password: Option<PasswordHash>,
    /// The user's name, which must be the one in the path.
    pub(super) name: Option<String>,
    /// Ignored, so that an item of the list can be put back.
    #[serde(rename = "password_set_ms")]
    _password_set_ms: Option<u64>,
}

/// The response to a change of roles, tokens or certificates.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AuthChanged"))]
pub(crate) struct ChangeResponse {
    #[serde(flatten)]
    pub(super) changed: Changed,
    /// The new token's id, if the change created one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<TokenId>,
    /// The new token's secret, if the request had no `hash`. It is shown only once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<String>,
}

/// A role with its name.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Role"))]
pub(crate) struct NamedRole(pub(super) Named<Role>);

/// All roles.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RoleList {
    /// The roles, ordered by name.
    pub(super) roles: Vec<NamedRole>,
}

/// All tokens, without their secrets.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TokenList {
    /// The tokens, ordered by id.
    pub(super) tokens: Vec<Listed>,
}

/// All users, without the hashes of their passwords.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UserList {
    /// The users, ordered by name.
    pub(super) users: Vec<ListedUser>,
}

/// All client certificates that have a role.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CertificateList<'a> {
    /// The certificates, ordered by common name.
    pub(super) certs: Vec<Named<&'a Binding>>,
}
