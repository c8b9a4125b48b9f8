//! Limits client connections to the file descriptors that the node can spare.
//!
//! A process that runs out of descriptors cannot write a snapshot, which is a storage fault.
//! Clients could then stop a node just by connecting to it. To prevent that, the node raises its
//! soft limit to the hard limit, reserves what it needs, and gives clients only the remainder.

use api::limits::{CONTROLLERS_MAX, GROUPS_MAX, NODES_MAX};
use platform::current::raise_open_file_limit;

use crate::exit::Failure;

/// Descriptors reserved for the node itself: the log, the states, snapshot transfers, listeners,
/// and the peer connections of a small cluster.
const RESERVED: u64 = 256;

/// Descriptors reserved for the states of groups that are added while the node runs.
const RESERVED_FOR_GROUPS: u64 = 3 * GROUPS_MAX as u64;

/// Descriptors reserved for nodes that join while this one runs. Each takes up to ten sockets.
const RESERVED_FOR_PEERS: u64 = 10 * (NODES_MAX + CONTROLLERS_MAX - 1) as u64;

/// The node does not start unless it can accept at least this many client connections.
const CONNECTIONS_MIN: u64 = 16;

/// This many spare connections fit into [`RESERVED`].
const SPARE_CONNECTIONS_MIN: usize = 16;

/// Returns how many of the `wanted` connections the process has descriptors for.
pub(super) fn connections(wanted: usize) -> Result<usize, Failure> {
    let Some(limit) = raise_open_file_limit() else { return Ok(wanted) };
    let available = clients(limit, wanted)?;
    if available < wanted {
        tracing::warn!(
            limits.connections_max = wanted,
            connections = available,
            descriptors = limit,
            "accepting fewer connections because the open file limit is low; raise `ulimit -Hn`"
        );
    }
    Ok(available)
}

/// Returns how many of the `wanted` spare connections fit beside the `regular` ones.
pub(super) fn spare_connections(regular: usize, wanted: usize) -> usize {
    let all = raise_open_file_limit().and_then(|limit| clients(limit, regular + wanted).ok());
    all.map_or(wanted, |all| all.saturating_sub(regular).max(SPARE_CONNECTIONS_MIN))
}

fn clients(limit: u64, wanted: usize) -> Result<usize, Failure> {
    match limit.saturating_sub(RESERVED) {
        available if available < CONNECTIONS_MIN => Err(Failure::usage(format!(
            "the open file limit of {limit} is too low: a node needs {RESERVED} file descriptors \
             for itself and {CONNECTIONS_MIN} for clients; raise the limit (`ulimit -Hn`, or \
             LimitNOFILE= in systemd)"
        ))),
        available => {
            // Under a low limit, groups and peers get only half of the spare descriptors.
            let spare = available - CONNECTIONS_MIN;
            let growth = (RESERVED_FOR_GROUPS + RESERVED_FOR_PEERS).min(spare / 2);
            Ok(usize::try_from(available - growth).unwrap_or(usize::MAX).min(wanted))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_the_node_does_not_need() {
        assert_eq!(clients(RESERVED + 5000, 4096).unwrap(), 4096);
        assert_eq!(clients(4096, 4096).unwrap(), 4096 - 256 - 192 - 340);
        assert_eq!(clients(1024, 4096).unwrap(), 392);
        assert_eq!(clients(RESERVED + 36, 4096).unwrap(), 26);
        assert_eq!(clients(RESERVED + CONNECTIONS_MIN, 4096).unwrap(), 16);
        assert_eq!(clients(u64::MAX, 7).unwrap(), 7);
        let why = clients(64, 4096).unwrap_err().to_string();
        assert!(why.contains("64") && why.contains("ulimit"), "{why}");
    }
}
