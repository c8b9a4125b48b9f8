//! Auth: switches rights on, and shows and changes roles, tokens and certificates.
//!
//! ```no_run
//! # async fn example(admin: client::Client) -> Result<(), client::Error> {
//! use client::auth::{Permission, RoleChange, Rule};
//! let (collection, prefix) = ("users".to_owned(), String::new());
//! let rules = vec![Rule { collection, prefix, allow: [Permission::Read].into() }];
//! admin.change_role("reader", &RoleChange { rules, ..RoleChange::default() }).await?;
//! let secret = admin.create_token("reader", Some("web"), None).await?.token;
//! # Ok(())
//! # }
//! ```
//!
//! Tokens are made here, and only their hashes are sent.

use std::fmt;
use std::time::Duration;

#[doc(hidden)]
pub use api::auth::Right;
pub use api::auth::audit::{Actor, Record};
pub use api::auth::{
    Binding, Changed, Limit, Listed, Named, Permission, Role, RoleChange, Rule, TokenId,
};
use api::auth::{Token, TokenHash};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::answer::json;
use crate::calls::Client;
use crate::error::Error;
use crate::manage::Request;

/// A token that the cluster has taken. Its debug form shows no secret.
#[derive(Clone, PartialEq, Eq)]
pub struct NewToken {
    /// What revokes it.
    pub id: TokenId,
    /// The secret. Nobody else has it.
    pub token: String,
    /// Which nodes may not know it yet.
    pub changed: Changed,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NewToken({})", self.id)
    }
}

impl Client {
    /// Switches rights on, unless they are, and makes an administrator's token. `closed` also
    /// takes every right from `anonymous`. The client must have the operator's certificate, or the
    /// one-time `code` of one of its endpoints.
    pub async fn enable_auth(&self, closed: bool, code: Option<&str>) -> Result<NewToken, Error> {
        self.new_token("enable", code, |hash| json!({"hash": hash, "closed": closed})).await
    }

    /// Makes a token. Those of one `name` are one principal, and so share idempotency keys and
    /// limits.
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

    /// All tokens that are not revoked.
    pub async fn tokens(&self) -> Result<Vec<Listed>, Error> {
        self.list("tokens").await
    }

    /// Ends a token.
    pub async fn revoke_token(&self, id: TokenId) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "tokens", &id.to_string(), Value::Null).await
    }

    /// Makes a role, or gives it these rules and limits beside its others.
    pub async fn change_role(&self, name: &str, change: &RoleChange) -> Result<Changed, Error> {
        self.auth(Method::PATCH, "roles", name, json!(change)).await
    }

    /// The same in place of all that it had.
    pub async fn replace_role(&self, name: &str, change: &RoleChange) -> Result<Changed, Error> {
        self.auth(Method::PUT, "roles", name, json!(change)).await
    }

    /// One role.
    pub async fn role(&self, name: &str) -> Result<Named<Role>, Error> {
        self.auth(Method::GET, "roles", name, Value::Null).await
    }

    /// All roles.
    pub async fn roles(&self) -> Result<Vec<Named<Role>>, Error> {
        self.list("roles").await
    }

    /// Deletes a role that no token and no certificate has.
    pub async fn delete_role(&self, name: &str) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "roles", name, Value::Null).await
    }

    /// Gives the clients' certificates of this common name a role.
    pub async fn put_certificate(&self, name: &str, role: &str) -> Result<Changed, Error> {
        self.auth(Method::PUT, "certs", name, json!({"role": role})).await
    }

    /// All certificates that have a role.
    pub async fn certificates(&self) -> Result<Vec<Named<Binding>>, Error> {
        self.list("certs").await
    }

    /// Makes a certificate `anonymous` again.
    pub async fn delete_certificate(&self, name: &str) -> Result<Changed, Error> {
        self.auth(Method::DELETE, "certs", name, Value::Null).await
    }

    /// Some records of the audit log behind this number, oldest first; none after the last.
    pub async fn audit(&self, after: u64) -> Result<Vec<Record>, Error> {
        let query = [("after", &*after.to_string())];
        let request =
            Request { query: &query, ..Request::new("audit", Method::GET, &["auth", "audit"]) };
        self.send(request).await?.split_inclusive(|byte| *byte == b'\n').map(json).collect()
    }

    async fn new_token(
        &self,
        route: &str,
        code: Option<&str>,
        body: impl FnOnce(TokenHash) -> Value,
    ) -> Result<NewToken, Error> {
        let token = Token::secret(rand::random());
        let (hash, path) = (TokenHash::of(&token), ["auth", route]);
        let request =
            Request { body: body(hash), code, ..Request::new(route, Method::POST, &path) };
        Ok(NewToken { id: hash.id(), token, changed: self.manage(request).await? })
    }

    async fn list<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, Error> {
        let lists: Value = self.manage(Request::new(kind, Method::GET, &["auth", kind])).await?;
        json(lists.get(kind).unwrap_or(&lists).to_string().as_bytes())
    }

    async fn auth<T: DeserializeOwned>(
        &self,
        method: Method,
        kind: &str,
        name: &str,
        body: Value,
    ) -> Result<T, Error> {
        self.manage(Request { body, ..Request::new(kind, method, &["auth", kind, name]) }).await
    }
}
