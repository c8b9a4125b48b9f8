//! Converts errors into a message, a hint about what to do next, and an exit code.

use api::health::{ADD_A_GROUP, SEE_MOVES};
use api::limits::CLIENT_ID_TTL;
use client::Error;
use client::lease::Loss;

use crate::exit::Exit;

const STATUS: &str = "`rdbctl status` shows what is wrong";

/// The error of a failed command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error: {message}\nhint: {hint}")]
pub(crate) struct CommandError {
    /// The exit code of the process.
    pub(crate) exit: Exit,
    /// What happened.
    pub(crate) message: String,
    /// What to do next.
    pub(crate) hint: String,
}

/// The kind of request that failed. It determines whether and how the user can retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind<'a> {
    /// A request that changes nothing.
    Read,
    /// A write with this idempotency key.
    Write(&'a str),
    /// A conditional put that cannot have an idempotency key.
    UnkeyedPut,
    /// An admin operation that is safe to repeat.
    Admin,
    /// `group add`, which adds another group each time it is repeated.
    NewGroup,
}

impl CommandError {
    /// The error for a row that does not exist.
    pub(crate) fn not_found() -> Self {
        Self {
            exit: Exit::NotFound,
            message: "row not found".to_owned(),
            hint: "`rdbctl scan <COLLECTION>` lists rows, and `rdbctl collections list` lists \
                   collections"
                .to_owned(),
        }
    }

    /// Converts an error of the client library.
    pub(crate) fn from_client(error: &Error, kind: RequestKind<'_>) -> Self {
        let (exit, hint) = match error {
            Error::Conflict { present } => {
                let version = present.as_ref().map(|row| row.version.unwrap_or(0));
                (Exit::Conflict, conflict_hint(version))
            }
            Error::Rejected { message, .. } if message.starts_with("plain HTTP on a TLS port") => {
                (Exit::Usage, "write the endpoint with https://, or without a scheme".to_owned())
            }
            Error::Rejected { status, code, .. } => rejected(*status, code),
            Error::NotApplied { code, message } => not_applied(code, message),
            Error::Unknown { .. } => (Exit::Unknown, retry_hint(kind)),
            Error::Garbled { .. } => match kind {
                RequestKind::Write(_)
                | RequestKind::UnkeyedPut
                | RequestKind::Admin
                | RequestKind::NewGroup => (Exit::Unknown, retry_hint(kind)),
                RequestKind::Read => (
                    Exit::Failure,
                    "check that every endpoint is an rdb node or a proxy for one".to_owned(),
                ),
            },
        };
        Self { exit, message: message(error), hint }
    }
}

/// Converts the error of a read.
pub(crate) fn read_error(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Read)
}

/// An error in the command line or in a file that it names.
pub(crate) fn usage(message: String, hint: &str) -> CommandError {
    CommandError { exit: Exit::Usage, message, hint: hint.to_owned() }
}

/// The error for a lease or a lock that was lost.
pub(crate) fn lost(loss: &Loss, hint: &str) -> CommandError {
    CommandError { exit: Exit::Conflict, message: loss.to_string(), hint: hint.to_owned() }
}

/// An error that has no specific exit code.
pub(crate) fn failed(message: &str, hint: &str) -> CommandError {
    CommandError { exit: Exit::Failure, message: message.to_owned(), hint: hint.to_owned() }
}

/// Adds the hint that the command has changed nothing.
pub(crate) fn nothing_written(failure: CommandError) -> CommandError {
    with_state(failure, "nothing was written")
}

/// Adds a hint about the state in which a failure leaves the target.
pub(crate) fn with_state(failure: CommandError, state: &str) -> CommandError {
    let hint = match failure.hint.as_str() {
        "" => state.to_owned(),
        hint => format!("{hint}\nhint: {state}"),
    };
    CommandError { hint, ..failure }
}

/// Returns an error that lists each endpoint's failure, or `None` if any endpoint succeeded. The
/// first failure determines the exit code and the hint.
pub(crate) fn all_failed<'s>(
    results: impl Iterator<Item = (&'s str, Option<&'s Error>)>,
    what: &str,
) -> Option<CommandError> {
    let failures: Vec<_> =
        results.map(|(endpoint, error)| Some((endpoint, error?))).collect::<Option<_>>()?;
    let (_, first) = failures.first()?;
    let each =
        failures.iter().map(|(endpoint, error)| format!("\n  {endpoint}: {}", error_reason(error)));
    let message = format!("{what}:{}", each.collect::<String>());
    Some(CommandError { message, ..read_error((*first).clone()) })
}

fn message(error: &Error) -> String {
    match error {
        Error::Conflict { .. } => format!("{error}; nothing changed"),
        // The node's message is complete without the status and the code.
        Error::Rejected { message, .. } => message.clone(),
        Error::NotApplied { code, message } if code == "unreachable" => message.clone(),
        Error::NotApplied { .. } | Error::Unknown { .. } | Error::Garbled { .. } => {
            error.to_string()
        }
    }
}

/// Describes why a read from an endpoint failed, without the "not applied" that only writes need.
pub(crate) fn error_reason(error: &Error) -> String {
    match error {
        Error::NotApplied { message, .. } => message.clone(),
        other => message(other),
    }
}

fn conflict_hint(version: Option<u64>) -> String {
    match version {
        None | Some(0) => "the row does not exist; `put --if-absent` creates it".to_owned(),
        Some(version) => {
            format!("the row is now at version {version}; read it again, then use --if-version")
        }
    }
}

/// Returns the exit code and hint for the errors of layouts, history, leases and transactions.
fn coordination(code: &str) -> Option<(Exit, &'static str)> {
    Some(match code {
        // The messages of these three say what to do.
        "needs_ordered" => (Exit::Conflict, "`rdbctl collections list` shows each layout"),
        "loading" => (Exit::Conflict, "if the import is still running, wait until it ends"),
        "not_empty" => (Exit::Conflict, "`rdbctl collections show` describes the collection"),
        "layout_mismatch" => (
            Exit::Conflict,
            "a collection's layout is fixed; create an ordered one with `rdbctl collections create \
             NEW --ordered`, and copy the rows with `rdbctl export OLD | rdbctl import --into NEW`",
        ),
        "key_taken" => (Exit::Conflict, "nothing changed; `rdbctl scan` shows the entries"),
        "no_such_key" => (Exit::NotFound, "nothing changed; use `put` to create the row"),
        "history_disabled" => {
            (Exit::Conflict, "enable it with `rdbctl collections set COLLECTION --history on`")
        }
        "compacted" => (
            Exit::Conflict,
            "read the current rows and continue from there; `rdbctl collections show` has the \
             limits of the history",
        ),
        "future_revision" => (Exit::Usage, "`rdbctl collections show` has the current revision"),
        "dropped" | "no_such_collection" => {
            (Exit::NotFound, "`rdbctl collections list` shows the collections")
        }
        "no_such_lease" => (
            Exit::NotFound,
            "the lease has ended or belongs to another collection; see `rdbctl lease list`",
        ),
        "too_many_leases" => (Exit::Limit, "revoke unused leases with `rdbctl lease revoke`"),
        "locked" | "lease_exists" => (Exit::Conflict, "`rdbctl lease list` shows the leases"),
        "duplicate_key" => (Exit::Usage, "write each key at most once in a transaction"),
        _ => return None,
    })
}

fn rejected(status: u16, code: &str) -> (Exit, String) {
    if let Some((exit, hint)) = coordination(code) {
        return (exit, hint.to_owned());
    }
    let (exit, hint) = match code {
        "too_large" => (Exit::Limit, "GET /v1/limits on a node lists the current limits"),
        "too_many_collections" => {
            (Exit::Limit, "drop an unused collection with `rdbctl collections drop`")
        }
        "map_full" => (Exit::Limit, "delete data, or raise storage.map_size on every node"),
        "quota_exceeded" => (Exit::Limit, "`rdbctl collections show` has the quota and its usage"),
        "disk_full" => (Exit::Limit, "delete data, or free disk space on the nodes"),
        "value_key_conflict" => {
            (Exit::Conflict, "this value's key holds other data; delete that row by key first")
        }
        "no_such_node" => (Exit::NotFound, "`rdbctl node list` shows the nodes"),
        "change_refused" => (Exit::Conflict, "nothing changed; `rdbctl status` shows the cluster"),
        "no_such_group" => (Exit::NotFound, "`rdbctl group list` shows the groups"),
        "no_such_map" => (Exit::NotFound, "`rdbctl map` shows the latest map"),
        "backup_failed" => (Exit::Unavailable, "check `rdbctl status`, and take another backup"),
        "no_groups" => (Exit::Unavailable, ADD_A_GROUP),
        "upgrade_pending" => (
            Exit::Conflict,
            "nothing changed; once every node is upgraded, `rdbctl cluster finish-upgrade` enables \
             the new features",
        ),
        "unauthenticated" | "unknown_token" | "token_expired" | "too_many_guesses" => (
            Exit::Denied,
            "pass a token with RDBCTL_TOKEN or --token-file, or a certificate with --cert and \
             --key",
        ),
        "wrong_code" => (Exit::Denied, "--endpoints must include the node that issued the code"),
        "forbidden" => {
            (Exit::Denied, "an administrator can grant permissions with `rdbctl auth role put`")
        }
        "rights_off" => (Exit::Conflict, "`rdbctl auth enable --help` has examples"),
        "not_found" => (
            Exit::NotFound,
            "`rdbctl auth role list`, `token list`, `user list` and `cert list` show what exists",
        ),
        "not_a_number" | "overflow" => {
            (Exit::Conflict, "nothing changed; `rdbctl get` shows the row")
        }
        "not_text" => (Exit::Failure, "`rdbctl get` and `rdbctl scan` read any bytes by key"),
        "bad_cursor" => (Exit::Usage, "start again without --cursor or --revision"),
        "idempotency_key_reused" => {
            (Exit::Usage, "repeat exactly the same request, or use a new idempotency key")
        }
        _ if (400..500).contains(&status) => (Exit::Usage, "the command's --help has examples"),
        _ => (Exit::Failure, STATUS),
    };
    (exit, hint.to_owned())
}

fn not_applied(code: &str, message: &str) -> (Exit, String) {
    let (exit, hint) = match code {
        "unreachable" if message.contains("not valid for name") => (
            Exit::Unreachable,
            "connect by a name that is in the server's certificate, or reissue it with this one",
        ),
        "unreachable" if is_certificate_error(message) => (
            Exit::Unreachable,
            "set --cacert or RDBCTL_CACERT to the cluster's CA certificate; \
             for `rdb dev`, that is rdb-dev/certs/ca.crt",
        ),
        "unreachable" => {
            (Exit::Unreachable, "start the node there, or set --endpoints or RDBCTL_ENDPOINTS")
        }
        "busy" => (Exit::Limit, "the cluster is overloaded; retry later"),
        "rate_limited" | "over_share" => (Exit::Limit, "`rdbctl auth role get` shows the limits"),
        "shard_moving" => (Exit::Unavailable, SEE_MOVES),
        "indexing" => (Exit::Unavailable, "retry later; the build pauses while disks are low"),
        "no_answer" if message.contains("CertificateRequired") => {
            (Exit::Unreachable, "the server requires a client certificate; set --cert and --key")
        }
        "no_answer" => (
            Exit::Unavailable,
            "raise --timeout; check that the endpoint is a node, and its scheme (https or http)",
        ),
        _ => (Exit::Unavailable, STATUS),
    };
    (exit, hint.to_owned())
}

/// Whether a connection failed because of a certificate. Only the error's text reveals that.
fn is_certificate_error(message: &str) -> bool {
    ["certificate", "UnknownIssuer"].iter().any(|word| message.contains(word))
}

/// The hint for a request whose outcome is unknown.
pub(crate) fn retry_hint(kind: RequestKind<'_>) -> String {
    match kind {
        RequestKind::Read => STATUS.to_owned(),
        RequestKind::Admin => format!("the same command is safe to repeat; {STATUS}"),
        RequestKind::NewGroup => {
            "check `rdbctl group list` first: a group may have been created, and \
             repeating the command adds another"
                .to_owned()
        }
        RequestKind::UnkeyedPut => {
            "check the row with `rdbctl get`: the write may have been applied or may still be, and \
             repeating it then reports a conflict; a write with --if-version can be repeated safely"
                .to_owned()
        }
        RequestKind::Write(key) => format!(
            "repeat the command with --idempotency-key {key} within {} minutes, \
             and it is applied at most once",
            CLIENT_ID_TTL.as_secs() / 60,
        ),
    }
}

#[cfg(test)]
mod tests {
    use client::Row;

    use super::*;

    fn write_error(error: Error) -> CommandError {
        CommandError::from_client(&error, RequestKind::Write("k1"))
    }

    fn rejected(status: u16, code: &str) -> Exit {
        let message = "no".to_owned();
        write_error(Error::Rejected { status, code: code.to_owned(), message }).exit
    }

    fn not_applied(code: &str, message: &str) -> CommandError {
        write_error(Error::NotApplied { code: code.to_owned(), message: message.to_owned() })
    }

    #[test]
    fn a_failure_is_two_lines() {
        let present = Row { key: "k".to_owned(), value: None, version: Some(7) };
        assert_eq!(
            write_error(Error::Conflict { present: Some(present) }).to_string(),
            "error: the condition does not hold; nothing changed\n\
             hint: the row is now at version 7; read it again, then use --if-version"
        );
        assert_eq!(
            write_error(Error::Conflict { present: None }).hint,
            "the row does not exist; `put --if-absent` creates it"
        );
    }

    #[test]
    fn an_unknown_outcome_comes_with_the_way_to_settle_it() {
        let unknown =
            Error::Unknown { code: "no_answer".to_owned(), message: "timed out".to_owned() };
        assert_eq!(
            write_error(unknown).to_string(),
            "error: outcome unknown (no_answer): timed out\n\
             hint: repeat the command with --idempotency-key k1 within 10 minutes, \
             and it is applied at most once"
        );
        let garbled = Error::Garbled { message: "no JSON".to_owned() };
        assert_eq!(write_error(garbled.clone()).exit, Exit::Unknown);
        assert_eq!(CommandError::from_client(&garbled, RequestKind::Read).exit, Exit::Failure);
    }

    #[test]
    fn the_reason_decides_the_code() {
        assert_eq!(rejected(413, "too_large"), Exit::Limit);
        assert_eq!(rejected(409, "too_many_collections"), Exit::Limit);
        assert_eq!(rejected(507, "disk_full"), Exit::Limit);
        assert_eq!(rejected(409, "value_key_conflict"), Exit::Conflict);
        assert_eq!(rejected(409, "not_text"), Exit::Failure);
        assert_eq!(rejected(400, "bad_request"), Exit::Usage);
        assert_eq!(rejected(422, "idempotency_key_reused"), Exit::Usage);
        assert_eq!(rejected(501, "new"), Exit::Failure);
        assert_eq!(not_applied("busy", "").exit, Exit::Limit);
        assert_eq!(not_applied("no_leader", "").exit, Exit::Unavailable);
        assert_eq!(not_applied("no_answer", "").exit, Exit::Unavailable);
    }

    #[test]
    fn certificate_errors_and_connection_errors_have_different_hints() {
        let untrusted = not_applied("unreachable", "invalid peer certificate: UnknownIssuer");
        assert_eq!(untrusted.exit, Exit::Unreachable);
        assert!(untrusted.hint.contains("--cacert"), "{untrusted}");
        let anonymous = not_applied("no_answer", "received fatal alert: CertificateRequired");
        assert_eq!(anonymous.exit, Exit::Unreachable);
        assert!(anonymous.hint.contains("--cert"), "{anonymous}");
        let absent = not_applied("unreachable", "connection refused");
        assert_eq!(absent.exit, Exit::Unreachable);
        assert!(absent.hint.contains("--endpoints"), "{absent}");
    }
}
