//! The access control role of a node: roles, tokens, certificates and the audit log.

use std::sync::Arc;

use super::{Call, Response};
use crate::auth::audit::{Act, ActOutcome, Record, Start};
use crate::auth::{AuthStore, Change, Changed, Enforcement, TokenId};

/// Stores the access control rules that the server authorizes each request against.
pub trait Auth {
    /// Commits a change in the meta group, and waits briefly until all nodes enforce it.
    fn change_auth(&self, call: Call, change: Change) -> impl Response<Changed>;

    /// Reads the roles, tokens and certificates linearizably.
    fn auth_store(&self, call: Call) -> impl Response<Arc<AuthStore>>;

    /// Returns a page of audit records, oldest first; an empty one at the end.
    fn audit(&self, call: Call, start: Start) -> impl Response<Vec<Record>>;

    /// Adds the act of a call to the audit log in the background, if the call has an actor. The
    /// node's log gets a record that cannot be stored.
    fn report_act(&self, call: Call, act: Act, outcome: ActOutcome);

    /// Returns the rules that this node enforces now. It is called for every request, so it must
    /// be cheap.
    fn enforcement(&self) -> Enforcement;

    /// Records that a token was used. The node reports it to the meta group in the background.
    fn record_use(&self, token: TokenId);
}
