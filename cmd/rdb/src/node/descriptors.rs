//! Descriptors: how many connections may this process have, besides its own files?
//!
//! A process that has as many files open as it may cannot write a snapshot, which is
//! a storage fault: then clients could end a node by connecting to it. So the soft
//! limit is raised to the hard one, and clients get what the node itself does not need.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::exit::Failure;

/// What a node opens for itself: log and states, snapshots on their way in and out,
/// connections of the other nodes, its listeners.
const OWN: u64 = 256;

/// For the states of groups that are added while the node runs. Under a low limit they get half
/// of what is to spare.
const GROUPS: u64 = 3 * api::limits::GROUPS_MAX as u64;

/// A node that could accept fewer clients refuses to start.
const CONNECTIONS_MIN: u64 = 16;

/// How many of the `wanted` connections the process has descriptors for.
pub(super) fn connections(wanted: usize) -> Result<usize, Failure> {
    let Some(limit) = raise() else { return Ok(wanted) };
    let available = clients(limit, wanted)?;
    if available < wanted {
        tracing::warn!(
            limits.connections_max = wanted,
            connections = available,
            descriptors = limit,
            "fewer clients at once: the process may open too few files; raise `ulimit -Hn`"
        );
    }
    Ok(available)
}

/// Raises the limit as far as it may be, and returns it. `None`: the system has none.
pub(crate) fn raise() -> Option<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let raised = soft >= hard || setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok();
    Some(if raised { hard } else { soft })
}

fn clients(limit: u64, wanted: usize) -> Result<usize, Failure> {
    match limit.saturating_sub(OWN) {
        available if available < CONNECTIONS_MIN => Err(Failure::usage(format!(
            "this process may open {limit} files and connections, and a node needs {OWN} for \
             itself and {CONNECTIONS_MIN} for clients; raise the limit (`ulimit -Hn`, \
             LimitNOFILE= in systemd)"
        ))),
        available => {
            let groups = GROUPS.min((available - CONNECTIONS_MIN) / 2);
            Ok(usize::try_from(available - groups).unwrap_or(usize::MAX).min(wanted))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_the_node_does_not_need() {
        assert_eq!(clients(OWN + 5000, 4096).unwrap(), 4096);
        assert_eq!(clients(1024, 4096).unwrap(), 576);
        assert_eq!(clients(OWN + 36, 4096).unwrap(), 26);
        assert_eq!(clients(OWN + CONNECTIONS_MIN, 4096).unwrap(), 16);
        assert_eq!(clients(u64::MAX, 7).unwrap(), 7);
        let why = clients(64, 4096).unwrap_err().to_string();
        assert!(why.contains("64") && why.contains("ulimit"), "{why}");
    }
}
