//! Limits open connections, in total and per peer.
//!
//! The proxy opens a connection for each watch and each health check, and closes a node's watches
//! when its checks fail. So a full node has spare slots, which take no watches:
//!
//! * Half of them replace slots that the proxy's watches have taken, and are open to any peer.
//! * A quarter are for the proxy only.
//! * A quarter are provisional. They let a connection's handshake prove that it is the proxy's.
//!   A new one evicts the oldest of the peer that has the most, so they are never used up.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::http::proxy::peer_of;
use crate::options::Options;

/// The count of open connections, and its limits.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    max: usize,
    max_per_peer: usize,
    rationed: usize,
    spare: usize,
    provisional: Arc<Semaphore>,
    /// Held for a look-up only, never across an await.
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    by_peer: HashMap<IpAddr, usize>,
    /// The number of the proxy's connections that carry a watch.
    watches: usize,
    /// The tokens that evict each peer's provisional connections, by their ids.
    evictions: HashMap<IpAddr, BTreeMap<u64, CancellationToken>>,
    next_id: u64,
}

/// One connection's slot, which is released on drop.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<ConnectionSlots>,
    peer: IpAddr,
    kind: SlotKind,
}

#[derive(Debug)]
enum SlotKind {
    Regular,
    ProxyWatch,
    Provisional { id: u64, reason: NoSlot, _permit: OwnedSemaphorePermit },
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
    pub(crate) fn new(options: &Options) -> Arc<Self> {
        Arc::new(Self {
            max: options.connections_max,
            max_per_peer: options.connections_per_peer_max,
            rationed: options.connections_rationed(),
            spare: options.connections_spare,
            provisional: Arc::new(Semaphore::new(options.connections_spare.div_ceil(4))),
            taken: Mutex::default(),
        })
    }

    /// Takes a slot for a connection from `address`.
    pub(crate) fn take(self: &Arc<Self>, address: IpAddr) -> Result<Slot, NoSlot> {
        let spare = self.taken.lock().watches.min(self.spare / 2);
        self.take_within(peer_of(address), spare)
    }

    fn take_within(self: &Arc<Self>, peer: IpAddr, spare: usize) -> Result<Slot, NoSlot> {
        let mut taken = self.taken.lock();
        if taken.all.saturating_sub(spare) >= self.max {
            return Err(NoSlot::Full);
        }
        let of_peer = taken.by_peer.entry(peer).or_insert(0);
        if of_peer.saturating_sub(spare) >= self.max_per_peer {
            return Err(NoSlot::PeerFull);
        }
        *of_peer += 1;
        taken.all += 1;
        Ok(Slot { slots: Arc::clone(self), peer, kind: SlotKind::Regular })
    }

    /// Takes a provisional slot for a connection that must close when `eviction` is cancelled.
    /// Waits only until the connection that it replaces has closed.
    pub(crate) async fn take_provisional(
        self: &Arc<Self>,
        address: IpAddr,
        reason: NoSlot,
        eviction: CancellationToken,
    ) -> Slot {
        let permit = match Arc::clone(&self.provisional).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                self.taken.lock().evict();
                let acquiring = Arc::clone(&self.provisional).acquire_owned();
                acquiring.await.expect("the semaphore is never closed")
            }
        };
        let peer = peer_of(address);
        let mut taken = self.taken.lock();
        let id = taken.next_id;
        taken.next_id += 1;
        taken.evictions.entry(peer).or_default().insert(id, eviction);
        let kind = SlotKind::Provisional { id, reason, _permit: permit };
        Slot { slots: Arc::clone(self), peer, kind }
    }
}

impl Taken {
    fn evict(&mut self) {
        let most = self.evictions.values_mut().max_by_key(|of_peer| of_peer.len());
        if let Some((_, oldest)) = most.and_then(BTreeMap::pop_first) {
            oldest.cancel();
        }
    }
}

impl Slot {
    /// The limit that the connection exceeds, if its slot is provisional.
    pub(crate) fn exceeded(&self) -> Option<NoSlot> {
        match self.kind {
            SlotKind::Provisional { reason, .. } => Some(reason),
            SlotKind::Regular | SlotKind::ProxyWatch => None,
        }
    }

    /// Exchanges a provisional slot for one of the proxy's, if one is free.
    pub(crate) fn for_proxy(self) -> Self {
        self.slots.take_within(self.peer, self.slots.spare * 3 / 4).unwrap_or(self)
    }

    /// Whether only rationed connections were left for this one.
    pub(crate) fn is_node_nearly_full(&self) -> bool {
        self.slots.taken.lock().all > self.slots.max - self.slots.rationed
    }

    /// Dedicates a connection of the proxy to a watch, unless spare slots are in use.
    pub(crate) fn admit_proxy_watch(&mut self) -> bool {
        let mut taken = self.slots.taken.lock();
        if matches!(self.kind, SlotKind::Regular) && taken.all <= self.slots.max {
            taken.watches += 1;
            self.kind = SlotKind::ProxyWatch;
        }
        matches!(self.kind, SlotKind::ProxyWatch)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        if let SlotKind::Provisional { id, .. } = self.kind {
            if let Some(of_peer) = taken.evictions.get_mut(&self.peer) {
                of_peer.remove(&id);
                if of_peer.is_empty() {
                    taken.evictions.remove(&self.peer);
                }
            }
            return;
        }
        taken.all -= 1;
        taken.watches -= usize::from(matches!(self.kind, SlotKind::ProxyWatch));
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
    use futures::FutureExt;

    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn slots() -> Arc<ConnectionSlots> {
        ConnectionSlots::new(&Options {
            connections_max: 3,
            connections_per_peer_max: 2,
            connections_spare: 12,
            ..Options::new("n1")
        })
    }

    #[test]
    fn slots_are_released_when_dropped() {
        let slots = slots();
        let first = slots.take(address("10.0.0.1")).unwrap();
        let _second = slots.take(address("10.0.0.1")).unwrap();
        assert_eq!(slots.take(address("10.0.0.1")).unwrap_err(), NoSlot::PeerFull);
        let _third = slots.take(address("10.0.0.2")).unwrap();
        assert_eq!(slots.take(address("10.0.0.3")).unwrap_err(), NoSlot::Full);
        drop(first);
        let _again = slots.take(address("10.0.0.1")).unwrap();
    }

    #[test]
    fn the_proxys_watches_leave_slots_for_other_requests() {
        let slots = slots();
        let mut held = Vec::new();
        while let Ok(mut slot) = slots.take(address("10.0.0.1")) {
            assert_eq!(slot.admit_proxy_watch(), held.len() < 3);
            held.push(slot);
        }
        assert_eq!(held.len(), 5);
        drop(held);
        assert_eq!(slots.taken.lock().watches, 0);
    }

    #[test]
    fn a_flood_of_provisional_connections_evicts_only_its_own() {
        let slots = slots();
        let tokens = [(); 4].map(|()| CancellationToken::new());
        let take = |peer, index: usize| {
            slots.take_provisional(address(peer), NoSlot::Full, tokens[index].clone()).boxed()
        };
        let check = take("10.0.0.1", 0).now_or_never().unwrap();
        let flood = [1, 2].map(|index| take("10.0.0.2", index).now_or_never().unwrap());
        let mut next = take("10.0.0.2", 3);
        assert!((&mut next).now_or_never().is_none());
        let evicted = tokens.each_ref().map(CancellationToken::is_cancelled);
        assert_eq!(evicted, [false, true, false, false]);
        drop(flood);
        assert!(!next.now_or_never().unwrap().admit_proxy_watch());
        assert_eq!(check.for_proxy().exceeded(), None);
        assert!(slots.taken.lock().evictions.is_empty());
    }

    #[test]
    fn a_peer_is_forgotten_with_its_last_slot() {
        let slots = slots();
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
