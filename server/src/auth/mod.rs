//! Identifies the sender of a request, and knows its permissions and quotas. `guard` enforces them.
//!
//! * [`credentials`] extracts the token and certificate from a request.
//! * [`identity`] resolves them to a [`principal`], which checks its permissions, and [`range`]
//!   restricts its scans.
//! * [`quota`] limits each principal, and [`throttle`] slows down failed authentication.
//! * [`code`] identifies the operator where there are no client certificates.

pub(crate) mod code;
pub(crate) mod credentials;
pub(crate) mod identity;
pub(crate) mod principal;
pub(crate) mod quota;
pub(crate) mod range;
mod rate;
pub(crate) mod throttle;

pub(crate) use principal::Need;
