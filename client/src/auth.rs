//! Enables access control, and manages roles, tokens, users and certificates.
//!
//! A request is authenticated by a token ([`Builder::token`](crate::Builder::token)) or a client
//! certificate ([`Builder::identity_pem`](crate::Builder::identity_pem)). Each token and
//! certificate has one [`Role`], whose rules grant permissions on collections and key prefixes. A
//! request without credentials has the role `anonymous`.
//!
//! ```no_run
//! # async fn example(admin: client::Client) -> Result<(), client::Error> {
//! use client::auth::{Permission, RoleChange, Rule};
//! let collection = "users".to_owned();
//! let prefix = String::new();
//! let rules = vec![Rule { collection, prefix, allow: [Permission::Read].into() }];
//! admin.change_role("reader", &RoleChange { rules, ..RoleChange::default() }).await?;
//! let secret = admin.create_token("reader", Some("web"), None).await?.token;
//! # Ok(())
//! # }
//! ```
//!
//! To create a token, the client generates the secret locally and sends only its hash.
//!
//! A change waits briefly for all nodes to apply it. [`Changed::unconfirmed`] lists the nodes that
//! may still authorize requests by the previous state.
//!
//! # Errors
//!
//! A change requires the `admin` permission on `*`, a read requires `audit`, and neither is open to
//! `anonymous`. The exceptions are [`Client::enable_auth`] and [`Client::whoami`]. While access
//! control is disabled, the calls fail with [`Error::Rejected`] and the code `rights_off`.

use std::fmt;
use std::time::Duration;

pub use api::auth::audit::{Actor, Record};
pub use api::auth::wire::{Caller, Role, RoleChange, Rule};
pub use api::auth::{Binding, Changed, Limit, Listed, ListedUser, Named, Permission, TokenId};
use api::auth::{PasswordHash, Token, TokenHash, UserChange};
#[cfg(feature = "passwords")]
use api::{auth::Salt, limits::PASSWORD_BYTES_MAX};
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;
use crate::response::json;

/// A newly created token. The `Debug` output does not include the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The token's public id, for [`Client::revoke_token`].
    pub id: TokenId,
    /// The secret, for [`Builder::token`](crate::Builder::token). The cluster stores only its hash,
    /// so a lost secret cannot be recovered.
    pub token: String,
    /// The confirmation of the change, which lists the nodes that may not accept the token yet.
    pub changed: Changed,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NewToken({})", self.id)
    }
}

/// The salted hash of a password, for [`Client::put_user`].
#[derive(Clone, PartialEq, Eq)]
pub struct Password(PasswordHash);

#[cfg(feature = "passwords")]
impl Password {
    /// Hashes a password with a new salt, which blocks the thread for tens of milliseconds. Returns
    /// `None` if the password is empty, or longer than 1,024 bytes.
    pub fn hash(password: &str) -> Option<Self> {
        let fits = (1..=PASSWORD_BYTES_MAX).contains(&password.len());
        fits.then(|| Self(PasswordHash::new(password, Salt(rand::random()))))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

impl Client {
    /// Enables access control, and creates a token with the role `admin`.
    ///
    /// The caller must either present an operator certificate (`OU=admin`), or pass the one-time
    /// `code` of one of the endpoints. A node keeps its code in the file `admin-code` in its data
    /// directory.
    ///
    /// If `closed` is true, the role `anonymous` also loses all its permissions, so requests
    /// without credentials fail from then on.
    ///
    /// Access control cannot be disabled again. If it is already enabled, the call adds another
    /// token, so it can also replace a lost one.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `wrong_code` if no endpoint accepts `code`.
    pub async fn enable_auth(&self, closed: bool, code: Option<&str>) -> Result<NewToken, Error> {
        self.new_token("enable", code, |hash| json!({"hash": hash, "closed": closed})).await
    }

    /// Creates another token with the role `admin`, in place of a lost one, and changes no role.
    /// The caller is authenticated as for [`Self::enable_auth`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `bad_request` if access control is not enabled.
    pub async fn replace_admin_token(&self, code: Option<&str>) -> Result<NewToken, Error> {
        self.new_token("enable", code, |hash| json!({"hash": hash})).await
    }

    /// Returns the principal that this client's credentials identify, with its role.
    pub async fn whoami(&self) -> Result<Caller, Error> {
        self.manage(RestRequest::new("whoami", Method::GET, &["auth", "whoami"])).await
    }

    /// Creates a token with the given role.
    ///
    /// Tokens with the same `name` are one principal, and so share idempotency keys and rate
    /// limits. To rotate a token, create another with the same name and revoke the old one. Without
    /// a name, the token is named after its id. The token expires after `ttl`, or never if that is
    /// `None`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if the role does not exist.
    ///
    /// Every call generates a new secret. After [`Error::Unknown`], the cluster may have a token
    /// whose secret is lost: find it with [`Self::tokens`], revoke it, and create another.
    pub async fn create_token(
        &self,
        role: &str,
        name: Option<&str>,
        ttl: Option<Duration>,
    ) -> Result<NewToken, Error> {
        let ttl_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        let body = |hash| json!({"hash": hash, "role": role, "name": name, "ttl_ms": ttl_ms});
        self.new_token("tokens", None, body).await
    }

    /// Lists the tokens that have not been revoked, without their secrets. The list may include
    /// expired tokens.
    pub async fn tokens(&self) -> Result<Vec<Listed>, Error> {
        self.list_auth("tokens").await
    }

    /// Revokes a token, so that requests which present it are rejected.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if there is no such token.
    pub async fn revoke_token(&self, id: TokenId) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "tokens", &id.to_string(), Value::Null).await
    }

    /// Creates a user of etcd's API, or changes its role or password. A new user needs both.
    ///
    /// Setting a password ends the user's logins. Each user needs its own [`Password::hash`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if the role does not exist, or if the
    /// user does not and an argument is `None`.
    pub async fn put_user(
        &self,
        name: &str,
        role: Option<&str>,
        password: Option<Password>,
    ) -> Result<Changed, Error> {
        let password = password.map(|password| password.0);
        let change = UserChange { role: role.map(str::to_owned), password };
        self.auth(Method::PATCH, "users", name, json!(change)).await
    }

    /// Lists the users.
    pub async fn users(&self) -> Result<Vec<ListedUser>, Error> {
        self.list_auth("users").await
    }

    /// Deletes a user, which ends its logins.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if there is no such user.
    pub async fn delete_user(&self, name: &str) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "users", name, Value::Null).await
    }

    /// Creates a role, or merges `change` into an existing one.
    ///
    /// Each rule in `change` replaces the role's rule for the same collection and prefix, and a
    /// rule without permissions removes it. The role keeps its other rules and limits. As an
    /// exception, the first rule for `anonymous` replaces that role's initial full access.
    ///
    /// The call is idempotent. The role `admin` cannot be changed.
    pub async fn change_role(&self, name: &str, change: &RoleChange) -> Result<Changed, Error> {
        self.auth(Method::PATCH, "roles", name, json!(change)).await
    }

    /// Creates a role, or replaces all rules and limits of an existing one with those in `change`.
    ///
    /// The call is idempotent. The role `admin` cannot be changed.
    pub async fn replace_role(&self, name: &str, change: &RoleChange) -> Result<Changed, Error> {
        self.auth(Method::PUT, "roles", name, json!(change)).await
    }

    /// Returns the rules and limits of a role.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if there is no such role.
    pub async fn role(&self, name: &str) -> Result<Named<Role>, Error> {
        self.auth(Method::GET, "roles", name, Value::Null).await
    }

    /// Lists all roles with their rules and limits.
    pub async fn roles(&self) -> Result<Vec<Named<Role>>, Error> {
        self.list_auth("roles").await
    }

    /// Deletes a role.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] if the role does not exist, if a token or certificate still has
    /// it, or if it is one of the built-in roles `admin` and `anonymous`.
    pub async fn delete_role(&self, name: &str) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "roles", name, Value::Null).await
    }

    /// Assigns a role to the client certificates whose common name is `name`.
    ///
    /// This replaces any role that they had, so the call is idempotent.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if the role does not exist.
    pub async fn put_certificate(&self, name: &str, role: &str) -> Result<Changed, Error> {
        self.auth(Method::PUT, "certs", name, json!({"role": role})).await
    }

    /// Lists the common names that have been assigned a role.
    pub async fn certificates(&self) -> Result<Vec<Named<Binding>>, Error> {
        self.list_auth("certs").await
    }

    /// Removes the role of the client certificates whose common name is `name`. Their requests then
    /// have the role `anonymous`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_found` if the name has no role.
    pub async fn delete_certificate(&self, name: &str) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "certs", name, Value::Null).await
    }

    /// Returns one page of the audit log: records with a number greater than `after`, oldest first.
    ///
    /// To read the whole log, start with 0 and continue with the number of the last record, until
    /// a page is empty. The cluster keeps the latest 100,000 records.
    pub async fn audit(&self, after: u64) -> Result<Vec<Record>, Error> {
        let query = [("after", &*after.to_string())];
        let request = RestRequest {
            query: &query,
            ..RestRequest::new("audit", Method::GET, &["auth", "audit"])
        };
        self.send(request).await?.split_inclusive(|byte| *byte == b'\n').map(json).collect()
    }

    async fn new_token(
        &self,
        route: &str,
        code: Option<&str>,
        body: impl FnOnce(TokenHash) -> Value,
    ) -> Result<NewToken, Error> {
        let token = Token::secret(rand::random());
        let hash = TokenHash::of(&token);
        let path = ["auth", route];
        let request =
            RestRequest { body: body(hash), code, ..RestRequest::new(route, Method::POST, &path) };
        Ok(NewToken { id: hash.id(), token, changed: self.manage(request).await? })
    }

    async fn list_auth<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, Error> {
        let lists: Value =
            self.manage(RestRequest::new(kind, Method::GET, &["auth", kind])).await?;
        json(lists.get(kind).unwrap_or(&lists).to_string().as_bytes())
    }

    async fn auth<T: DeserializeOwned>(
        &self,
        method: Method,
        kind: &str,
        name: &str,
        body: Value,
    ) -> Result<T, Error> {
        self.manage(RestRequest { body, ..RestRequest::new(kind, method, &["auth", kind, name]) })
            .await
    }
}
