//! Limits open connections, in total and per peer.
//!
//! A slot is released on drop. Without a free slot a connection is closed, never queued.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::http::proxy::peer_of;

/// The count of open connections, and its limits.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    max: usize,
    max_per_peer: usize,
    /// Held for a look-up only, never across an await.
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    by_peer: HashMap<IpAddr, usize>,
}

/// One connection's slot.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<ConnectionSlots>,
    peer: IpAddr,
}

/// Why a connection gets no slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoSlot {
    /// The total limit is reached.
    Full,
    /// The limit per peer is reached.
    PeerFull,
}

impl ConnectionSlots {
    pub(crate) fn new(max: usize, max_per_peer: usize) -> Arc<Self> {
        Arc::new(Self { max, max_per_peer, taken: Mutex::default() })
    }

    /// Takes a slot for a connection from `address`.
    pub(crate) fn take(self: &Arc<Self>, address: IpAddr) -> Result<Slot, NoSlot> {
        let peer = peer_of(address);
        let mut taken = self.taken.lock();
        if taken.all >= self.max {
            return Err(NoSlot::Full);
        }
        let of_peer = taken.by_peer.entry(peer).or_insert(0);
        if *of_peer >= self.max_per_peer {
            return Err(NoSlot::PeerFull);
        }
        *of_peer += 1;
        taken.all += 1;
        Ok(Slot { slots: Arc::clone(self), peer })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        taken.all -= 1;
        if let Some(of_peer) = taken.by_peer.get_mut(&self.peer) {
            *of_peer -= 1;
            if *of_peer == 0 {
                taken.by_peer.remove(&self.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn slots_are_released_when_dropped() {
        let slots = ConnectionSlots::new(3, 2);
        let first = slots.take(address("10.0.0.1")).unwrap();
        let _second = slots.take(address("10.0.0.1")).unwrap();
        assert_eq!(slots.take(address("10.0.0.1")).unwrap_err(), NoSlot::PeerFull);
        let _third = slots.take(address("10.0.0.2")).unwrap();
        assert_eq!(slots.take(address("10.0.0.3")).unwrap_err(), NoSlot::Full);
        drop(first);
        let _again = slots.take(address("10.0.0.1")).unwrap();
    }

    #[test]
    fn a_peer_is_forgotten_with_its_last_slot() {
        let slots = ConnectionSlots::new(3, 2);
        drop(slots.take(address("10.0.0.1")).unwrap());
        assert!(slots.taken.lock().by_peer.is_empty());
    }

    #[test]
    fn one_ipv6_network_is_one_peer() {
        assert_eq!(peer_of(address("2001:db8::1")), peer_of(address("2001:db8::ffff:1")));
        assert_ne!(peer_of(address("2001:db8::1")), peer_of(address("2001:db8:0:1::1")));
        assert_eq!(peer_of(address("::ffff:10.0.0.1")), address("10.0.0.1"));
    }
}
