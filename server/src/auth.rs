//! Auth: who asks, and may they?
//!
//! No door calls the service for rows or collections by itself. Each request gets a [`Guard`],
//! which judges the call and then makes it.
//!
//! * [`credentials`]: what a request shows.
//! * [`principal`]: who that is by the node's rights, and what it may do. Pure.
//! * [`guard`]: the service as one request may use it; [`range`] cuts its scans.
//! * [`quota`]: how much one principal may take; [`guesses`] slows wrong secrets down.
//! * [`code`]: how the operator is known where there are no certificates.
//! * [`routes`]: `/v1/auth`, where the rights are changed.
//!
//! # Invariants
//!
//! * Z2: a call reaches the service only if the node's rights allow it at that moment, however old
//!   its connection, its stream or its head is.
//! * Z3: no answer has a value or a key that its principal may not read.

pub(crate) mod code;
pub(crate) mod credentials;
mod guard;
pub(crate) mod guesses;
mod pace;
mod principal;
pub(crate) mod quota;
mod range;
pub(crate) mod routes;

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::auth::{ANONYMOUS, EVERYTHING, Enforcement, Permission};
use api::service::Service;
use api::status::AuthStatus;
use tokio::time::sleep;

pub(crate) use guard::{Guard, Shown};
pub(crate) use principal::{Need, REFUSALS, challenge};

use crate::door::Door;

/// How often a node looks whether its port is open to everybody.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl<S: Service> Door<S> {
    /// Whom the port lets in.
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

    /// Logs each warning about the rights when it arises.
    pub(crate) async fn warn_of_rights(&self) {
        let mut said = Vec::new();
        loop {
            sleep(LOOK_EVERY).await;
            let warnings = Vec::from_iter(self.auth_status().warnings());
            for warning in warnings.iter().filter(|warning| !said.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            said = warnings;
        }
    }
}
