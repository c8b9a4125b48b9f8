//! Exit: which exit codes does `rdbctl` use?

pub use api::exit::Exit;

/// The codes that this program ends with, and their meanings for `--help`.
pub const CODES: [(Exit, &str); 12] = [
    (Exit::Success, "success"),
    (Exit::Failure, "unexpected failure"),
    (Exit::Usage, "wrong command line or request"),
    (Exit::NotFound, "not found"),
    (Exit::Unreachable, "cannot connect, or TLS"),
    (Exit::Unavailable, "cluster not available, certainly not applied"),
    (Exit::Conflict, "conflict: the condition does not hold, or the cluster refuses the change"),
    (Exit::Denied, "no valid token or certificate, or it lacks the right"),
    (Exit::Unknown, "outcome unknown: the write may have taken effect, or the change goes on"),
    (Exit::Limit, "over a limit, certainly not applied"),
    (Exit::Unhealthy, "unhealthy (health, status --check, bench)"),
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
