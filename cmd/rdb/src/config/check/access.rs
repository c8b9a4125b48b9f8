//! Turns the settings of access without auth into one policy.

use api::status::BeforeAuth;

use super::Checker;
use crate::config::setting;

/// The stricter setting wins, because Compose and the chart set `node.open_access` for the user.
pub(super) fn before_auth(check: &Checker<'_>) -> BeforeAuth {
    if check.is_on(&setting::NODE_REQUIRE_AUTH) {
        BeforeAuth::Operator
    } else if check.is_on(&setting::NODE_OPEN_ACCESS) {
        BeforeAuth::Everyone
    } else {
        BeforeAuth::Trusted
    }
}
