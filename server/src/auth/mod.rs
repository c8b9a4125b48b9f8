//! Authenticates and authorizes requests, and enforces quotas.
//!
//! No front end calls the service directly for rows or collections. Each request gets a [`Guard`],
//! which authorizes the call and then makes it.
//!
//! * [`credentials`] extracts the token and certificate from a request.
//! * [`identity`] resolves them to a [`principal`], which checks its permissions.
//! * [`guard`] admits a request. [`kv`], [`txn`], [`collections`], [`leases`] and [`watch`]
//!   authorize its calls, and [`range`] restricts its scans.
//! * [`quota`] limits each principal, and [`throttle`] slows down failed authentication.
//! * [`code`] identifies the operator where there are no client certificates.
//! * [`routes`] serves `/v1/auth`, which manages roles, tokens and certificates. Its JSON is in
//!   [`bodies`].
//!
//! # Invariants
//!
//! * Z2: a call reaches the service only if the node's auth store allows it at that moment, however
//!   long ago its connection, stream or headers were accepted.
//! * Z3: no response contains a value or a key that its principal may not read.

pub(crate) mod bodies;
pub(crate) mod code;
mod collections;
pub(crate) mod credentials;
mod guard;
mod identity;
mod kv;
mod leases;
mod principal;
pub(crate) mod quota;
mod range;
mod rate;
pub(crate) mod routes;
pub(crate) mod throttle;
mod txn;
mod watch;

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::auth::{ANONYMOUS, EVERYTHING, Enforcement, Permission};
use api::status::AuthStatus;
use tokio::time::sleep;

pub(crate) use guard::Guard;
pub(crate) use kv::Shown;
pub(crate) use principal::{AUTH_ERRORS, Need, challenge};
pub(crate) use watch::Guarded;

use crate::state::ServerState;

/// How often a node checks for new auth warnings, such as a port that is open to everyone.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl ServerState {
    /// Returns the state of access control on the client port.
    pub(crate) fn auth_status(&self) -> AuthStatus {
        let (enabled, is_open, may_be_old) = match self.service.enforcement() {
            Enforcement::Off => (false, true, false),
            Enforcement::Unknown => (false, false, false),
            Enforcement::Pending => (true, false, false),
            Enforcement::On { auth, may_be_old } => {
                let anonymous = auth.roles.get(ANONYMOUS);
                let is_open =
                    anonymous.is_some_and(|it| it.allows(Permission::Admin, EVERYTHING, b""));
                (true, is_open, may_be_old)
            }
        };
        AuthStatus { enabled, open: is_open && self.is_exposed.load(Ordering::Relaxed), may_be_old }
    }

    /// Logs each auth warning when it first applies. Never returns.
    pub(crate) async fn log_auth_warnings(&self) {
        let mut logged = Vec::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let warnings = Vec::from_iter(self.auth_status().warnings());
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
        }
    }
}
