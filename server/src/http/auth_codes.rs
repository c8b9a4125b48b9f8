//! The codes of the errors that access control causes.

pub(crate) const UNAUTHENTICATED: &str = "unauthenticated";
pub(crate) const UNKNOWN_TOKEN: &str = "unknown_token";
pub(crate) const TOKEN_EXPIRED: &str = "token_expired";
pub(crate) const WRONG_CODE: &str = "wrong_code";
pub(crate) const FORBIDDEN: &str = "forbidden";
pub(crate) const TOO_MANY_GUESSES: &str = "too_many_guesses";
pub(crate) const RATE_LIMITED: &str = "rate_limited";
pub(crate) const OVER_SHARE: &str = "over_share";

/// The error codes of authentication, authorization and quotas.
pub(crate) const AUTH_ERRORS: [&str; 8] = [
    UNAUTHENTICATED,
    UNKNOWN_TOKEN,
    TOKEN_EXPIRED,
    WRONG_CODE,
    FORBIDDEN,
    TOO_MANY_GUESSES,
    RATE_LIMITED,
    OVER_SHARE,
];

/// The `WWW-Authenticate` header of a 401 with this code (RFC 6750, 3).
pub(crate) fn challenge(code: &str) -> &'static str {
    match code {
        UNKNOWN_TOKEN | TOKEN_EXPIRED => r#"Bearer realm="rdb", error="invalid_token""#,
        _ => r#"Bearer realm="rdb""#,
    }
}
