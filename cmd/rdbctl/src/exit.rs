//! The exit codes of `rdbctl`.

pub use cli::exit::Exit;

/// Every exit code of this program, with its description for `--help`.
pub const CODES: [(Exit, &str); 12] = [
    (Exit::Success, "success"),
    (Exit::Failure, "unexpected failure"),
    (Exit::Usage, "invalid command line or request"),
    (Exit::NotFound, "not found"),
    (Exit::Unreachable, "connection or TLS failure"),
    (Exit::Unavailable, "cluster unavailable; the request was not applied"),
    (Exit::Conflict, "conflict: the condition failed, or the cluster rejected the change"),
    (Exit::Denied, "no valid token or certificate, or permission denied"),
    (Exit::Unknown, "outcome unknown: a write may have been applied, or a change is in progress"),
    (Exit::Limit, "limit exceeded; the request was not applied"),
    (Exit::Unhealthy, "unhealthy (health, status --check, backups status, bench)"),
    (Exit::Interrupted, "interrupted"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_keep_their_meaning() {
        assert_eq!(CODES.map(|(exit, _)| exit.code()), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 130]);
    }
}
