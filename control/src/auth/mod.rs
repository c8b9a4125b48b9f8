//! Rights: what does this node judge requests by, and how fresh is that?
//!
//! The meta group keeps the rights, and every node applies its log. No request asks another node,
//! so a meta group without a majority stops no data group. `admin` are what administrators ask
//! for. The judging itself is the `server` crate's.
//!
//! # Invariants
//!
//! * Z1: a node that knows that rights are on never acts as if they were off, whatever its copy
//!   of the meta group's state lacks.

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
use raft::group::reader::ROUND_TRIPS;
use raft::group::view::Cluster;
use raft::node::Node;
use raft::request::INTERNAL_CALL;

/// How often a node makes sure of the meta group, and reports the tokens that it has seen.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long a node that has started waits for the meta group, before it judges by what it has.
const START_PATIENCE: Duration = Duration::from_secs(3);

/// What a node keeps in memory about rights. Each lock is held for a look-up only.
#[derive(Default)]
pub(crate) struct AuthState {
    contact: Mutex<Contact>,
    /// The tokens whose use is not reported yet.
    used: Mutex<BTreeSet<TokenId>>,
}

/// What this process has heard from a majority of the meta group.
#[derive(Clone, Copy, Default)]
enum Contact {
    /// It is about to ask.
    #[default]
    Starting,
    Never,
    /// It has everything that was decided before this time.
    Since(Instant),
}

impl AuthState {
    /// The rules that this node enforces now.
    pub(crate) fn enforcement(&self, node: &Node) -> Enforcement {
        let Some(cluster) = node.member.get() else { return Enforcement::Unknown };
        let auth = cluster.meta().ok().map(|meta| meta.auth.clone());
        let Some(auth) = auth.filter(|auth| auth.switch.is_some()) else {
            let is_on = cluster.topology().auth_enabled;
            return if is_on { Enforcement::Pending } else { Enforcement::Off };
        };
        // A new replica passes through all earlier rights.
        let is_copy = cluster.group(GroupId::META).is_ok_and(|meta| !meta.has_caught_up());
        let may_be_old = match *self.contact.lock() {
            Contact::Since(at) => at.elapsed() >= AUTH_STALE_AFTER,
            Contact::Never if !is_copy => true,
            Contact::Never | Contact::Starting => return Enforcement::Pending,
        };
        Enforcement::On { auth, may_be_old }
    }

    pub(crate) fn note_use(&self, token: TokenId) {
        self.used.lock().insert(token);
    }

    /// This node has applied all that the meta group had decided at this time.
    pub(crate) fn caught_up(&self, asked: Instant) {
        *self.contact.lock() = Contact::Since(asked);
    }
}

/// Keeps in touch with the meta group while rights are on.
pub(crate) async fn run(control: &Control, cluster: &Cluster) {
    let (upkeep, started) = (&control.auth, Instant::now());
    let step = || async {
        let (asked, is_on) = (Instant::now(), cluster.topology().auth_enabled);
        let contact = *upkeep.contact.lock();
        let travel = ROUND_TRIPS * cluster.round_trip();
        let is_fresh = match (contact, cluster.group(GroupId::META)) {
            // Rights that are switched on come from the meta group at that moment.
            (Contact::Since(_), _) if !is_on => true,
            (_, Ok(meta)) if is_on => meta.catch_up(LOOK_EVERY + travel).await.is_ok(),
            _ => false,
        };
        if is_fresh {
            upkeep.caught_up(asked);
            report_use(control, cluster).await;
        } else if started.elapsed() >= START_PATIENCE + travel {
            let mut contact = upkeep.contact.lock();
            if matches!(*contact, Contact::Starting) {
                *contact = Contact::Never;
            }
        }
        Ok(Step::Idle)
    };
    sleep(LOOK_EVERY).await;
    ControlLoop::every(LOOK_EVERY).run(step).await;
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
