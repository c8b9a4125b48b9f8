//! Reports whether access control protects the client port.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::auth::{ANONYMOUS, EVERYTHING, Enforcement, Permission};
use api::status::{AuthStatus, BeforeAuth};
use tokio::time::sleep;

use crate::state::ServerState;

/// How often a node checks for new auth warnings, such as a port that is open to everyone.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl ServerState {
    /// Returns the state of access control on the client port.
    pub(crate) fn auth_status(&self) -> AuthStatus {
        let policy = self.options.before_auth;
        let (enabled, is_open, may_be_old) = match self.service.enforcement() {
            Enforcement::Off => (false, policy == BeforeAuth::Everyone, false),
            Enforcement::Unknown => (false, false, false),
            Enforcement::Pending => (true, false, false),
            Enforcement::On { auth, may_be_old } => {
                let anonymous = auth.roles.get(ANONYMOUS);
                let is_open =
                    anonymous.is_some_and(|role| role.allows(Permission::Admin, EVERYTHING, b""));
                (true, is_open, may_be_old)
            }
        };
        let open = is_open && self.is_exposed.load(Ordering::Relaxed);
        AuthStatus { enabled, open, may_be_old, before_auth: (!enabled).then_some(policy) }
    }

    /// Logs each auth warning when it first applies. Never returns.
    pub(crate) async fn log_auth_warnings(&self) {
        let mut logged = Vec::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let warnings: Vec<_> = self.auth_status().warnings().collect();
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
        }
    }
}
