//! Tracks which auth store this node enforces, and how fresh that copy is.
//!
//! The meta group stores the roles, tokens and certificates, and every node applies its log.
//! Requests are authorized against the local copy, so data groups keep serving while the meta group
//! has no majority. The `server` crate does the authorization itself, and `admin` serves the calls
//! that manage the store. `acts` reports to the audit log what happens outside of the meta group.
//!
//! # Invariants
//!
//! * Z1: a node that knows that auth is enabled never acts as if it were disabled, even if its copy
//!   of the meta group's state is incomplete.

pub(crate) mod acts;
pub(crate) mod admin;

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use api::auth::{Change, Enforcement, TokenId};
use api::limits::AUTH_STALE_AFTER;
use api::{GroupId, MetaOperation};

use crate::Control;
use crate::control_loop::{ControlLoop, Step};
use node::Node;
use raft::group::reader::ROUND_TRIPS;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// How often a node catches up with the meta group, and reports which tokens were used.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a starting node waits for the meta group before it enforces its local auth store.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's in-memory auth state. Each lock is held only for a lookup or a small update.
#[derive(Default)]
pub(crate) struct AuthState {
    contact: Mutex<Contact>,
    /// The tokens whose use has not been reported to the meta group yet.
    used: Mutex<BTreeSet<TokenId>>,
}

/// This process's last contact with a majority of the meta group.
#[derive(Clone, Copy, Default)]
enum Contact {
    /// The process has just started, and is still waiting for its first contact.
    #[default]
    Starting,
    /// There was no contact before the startup timeout, and none since.
    Never,
    /// The node has applied everything that was committed before this time.
    Since(Instant),
}

impl AuthState {
    /// Returns the rules that this node enforces now.
    pub(crate) fn enforcement(&self, node: &Node) -> Enforcement {
        let Some(cluster) = node.member.get() else { return Enforcement::Unknown };
        let auth = cluster.meta().ok().map(|meta| meta.auth.clone());
        let Some(auth) = auth.filter(|auth| auth.switch.is_some()) else {
            let is_on = cluster.topology().auth_enabled;
            return if is_on { Enforcement::Pending } else { Enforcement::Off };
        };
        // A new replica replays old versions of the auth store, which must not be enforced.
        let is_new_replica = cluster.group(GroupId::META).is_ok_and(|meta| !meta.has_caught_up());
        let may_be_old = match *self.contact.lock() {
            Contact::Since(at) => at.elapsed() >= AUTH_STALE_AFTER,
            Contact::Never if !is_new_replica => true,
            Contact::Never | Contact::Starting => return Enforcement::Pending,
        };
        Enforcement::On { auth, may_be_old }
    }

    pub(crate) fn record_use(&self, token: TokenId) {
        self.used.lock().insert(token);
    }

    /// Records that this node has applied everything that the meta group had committed by `as_of`.
    pub(crate) fn caught_up(&self, as_of: Instant) {
        *self.contact.lock() = Contact::Since(as_of);
    }
}

/// Periodically catches up with the meta group while auth is enabled, and reports used tokens.
pub(crate) async fn run(control: &Control, cluster: &Cluster) {
    let auth = &control.auth;
    let started = Instant::now();
    let step = || async {
        // Catching up proves freshness only as of its start, so the time is read first.
        let as_of = Instant::now();
        let is_on = cluster.topology().auth_enabled;
        let contact = *auth.contact.lock();
        let latency = ROUND_TRIPS * cluster.round_trip();
        let is_fresh = match (contact, cluster.group(GroupId::META)) {
            // While auth is disabled there is nothing to refresh. The entry that enables it comes
            // from the meta group, so the store is fresh at that moment.
            (Contact::Since(_), _) if !is_on => true,
            (_, Ok(meta)) if is_on => meta.catch_up(POLL_INTERVAL + latency).await.is_ok(),
            _ => false,
        };

        if is_fresh {
            auth.caught_up(as_of);
            report_use(control, cluster).await;
        } else if started.elapsed() >= STARTUP_TIMEOUT + latency {
            let mut contact = auth.contact.lock();
            if matches!(*contact, Contact::Starting) {
                *contact = Contact::Never;
            }
        }
        Ok(Step::Idle)
    };

    sleep(POLL_INTERVAL).await;
    ControlLoop::every(POLL_INTERVAL).run(step).await;
}

async fn report_use(control: &Control, cluster: &Cluster) {
    let used = &control.auth.used;
    let tokens = std::mem::take(&mut *used.lock());
    if tokens.is_empty() {
        return;
    }
    let report = MetaOperation::Auth(Change::Used(tokens.clone()));
    if control.router.meta_write(cluster, INTERNAL_CALL, report).await.is_err() {
        used.lock().extend(tokens);
    }
}
