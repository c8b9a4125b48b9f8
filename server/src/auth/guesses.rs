//! Guesses: slows down the answers to an address that shows wrong secrets.
//!
//! A right secret is never held up: clients share addresses, and one must not lock out the others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::pace::Pace;
use super::principal::TOO_MANY_GUESSES;
use crate::admission::peer_of;
use crate::refused::Refused;

/// Answers a second, in the long run.
const PER_SECOND: u64 = 5;

/// So many seconds' worth are answered at once: a mistake costs nothing.
const BURST: Duration = Duration::from_secs(4);

/// Beyond this wait the answer is 429, so that guesses hold few of the node's places.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Addresses that are told apart. All further ones count as one.
const ADDRESSES_MAX: usize = 4_096;

/// The wrong secrets of each address, lately.
#[derive(Debug, Default)]
pub(crate) struct Guesses {
    /// Held for a look-up only.
    paces: Mutex<HashMap<Option<IpAddr>, Pace>>,
}

impl Guesses {
    /// Gives the refusal of a wrong secret when the address has its turn.
    pub(super) async fn slow_down(&self, address: IpAddr, refused: Refused) -> Refused {
        let Some(wait) = self.wait(address, Instant::now()) else {
            let text = "too many wrong secrets from this address; correct yours";
            return Refused::new(StatusCode::TOO_MANY_REQUESTS, TOO_MANY_GUESSES, text);
        };
        sleep(wait).await;
        refused
    }

    fn wait(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let (mut paces, peer) = (self.paces.lock(), Some(peer_of(address)));
        let is_full = |paces: &HashMap<_, _>| paces.len() >= ADDRESSES_MAX;
        // Only while the others have their turn, so that a flood does not make this pass each time.
        if is_full(&paces) && paces.get(&None).is_none_or(|others| others.debt(now) < BURST) {
            paces.retain(|_, pace| !pace.debt(now).is_zero());
        }
        let peer = peer.filter(|_| paces.contains_key(&peer) || !is_full(&paces));
        let pace = paces.entry(peer).or_insert(Pace::new(PER_SECOND, now));
        let wait = Some(pace.debt(now).saturating_sub(BURST)).filter(|wait| *wait <= WAIT_MAX)?;
        pace.charge(1, now);
        Some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_wait_ever_longer_by_address_and_are_forgotten() {
        let (guesses, now) = (Guesses::default(), Instant::now());
        let address = |n: u32| IpAddr::from(n.to_be_bytes());
        let waits = (0..28).map(|_| guesses.wait(address(0), now).map(|wait| wait.as_millis()));
        let expected = [0; 21].into_iter().chain([200, 400, 600, 800, 1000]).map(Some);
        assert!(waits.eq(expected.chain([None, None])));
        assert_eq!(guesses.wait(address(1), now), Some(Duration::ZERO));
        (2..10_000).for_each(|n| _ = guesses.wait(address(n), now));
        assert_eq!(guesses.paces.lock().len(), ADDRESSES_MAX + 1);
        assert_eq!(guesses.wait(address(10_000), now), None);
        assert_eq!(guesses.wait(address(0), now + 2 * BURST), Some(Duration::ZERO));
        assert_eq!(guesses.paces.lock().len(), 1);
    }
}
