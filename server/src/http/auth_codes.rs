//! The codes of the errors that access control causes.

use api::service::ErrorCode;

/// The error codes of authentication, authorization and quotas.
pub(crate) const AUTH_ERRORS: [ErrorCode; 8] = [
    ErrorCode::Unauthenticated,
    ErrorCode::UnknownToken,
    ErrorCode::TokenExpired,
    ErrorCode::WrongCode,
    ErrorCode::Forbidden,
    ErrorCode::TooManyGuesses,
    ErrorCode::RateLimited,
    ErrorCode::OverShare,
];

/// The `WWW-Authenticate` header of a 401 with this code (RFC 6750, 3).
pub(crate) fn challenge(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownToken | ErrorCode::TokenExpired => {
            r#"Bearer realm="rdb", error="invalid_token""#
        }
        _ => r#"Bearer realm="rdb""#,
    }
}
