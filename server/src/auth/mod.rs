//! Identifies the sender of a request, and knows its permissions and quotas. `guard` enforces them.
//!
//! * [`credentials`] extracts the token and certificate from a request.
//! * [`identity`] resolves them to a [`principal`], which checks its permissions, and [`range`]
//!   restricts its scans.
//! * [`quota`] limits each principal, and [`throttle`] slows down failed authentication.
//! * [`pool`] keeps urgent requests apart from bulk work, and [`reserve`] has their memory.
//! * [`revocation`] reports when credentials that are in use stop working.
//! * [`password`] checks the passwords of users.
//! * [`code`] identifies the operator where there are no client certificates.

pub(crate) mod before_auth;
pub(crate) mod code;
pub(crate) mod credentials;
pub(crate) mod identity;
pub(crate) mod password;
pub(crate) mod pool;
pub(crate) mod principal;
pub(crate) mod quota;
pub(crate) mod range;
mod rate;
pub(crate) mod reserve;
pub(crate) mod revocation;
pub(crate) mod throttle;

pub(crate) use principal::Need;
