//! Throttles failed authentication, per client address.
//!
//! A valid secret is never delayed: clients share addresses, and one must not lock out the others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use api::service::ErrorCode;
use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::rate::RateLimiter;
use crate::http::error::HttpError;
use crate::http::proxy::peer_of;

/// The sustained rate of error responses to one address.
const PER_SECOND: u64 = 5;

/// The burst that is not delayed, as time at that rate, so that an honest mistake costs nothing.
const BURST: Duration = Duration::from_secs(4);

/// The longest delay. Beyond it the response is 429, so that guesses tie up few connections.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The most addresses that are tracked separately. All further ones share one limit.
const ADDRESSES_MAX: usize = 4_096;

/// The recent authentication failures of each address.
#[derive(Debug, Default)]
pub(crate) struct AuthThrottle {
    /// Held for a look-up only.
    limiters: Mutex<HashMap<Option<IpAddr>, RateLimiter>>,
}

impl AuthThrottle {
    /// Returns the error for an invalid secret after the address's delay, or 429 at once.
    pub(crate) async fn slow_down(&self, address: IpAddr, error: HttpError) -> HttpError {
        let Some(wait) = self.wait(address, Instant::now()) else {
            let text = "too many failed authentication attempts from this address; check your \
                        token or code";
            return HttpError::new(StatusCode::TOO_MANY_REQUESTS, ErrorCode::TooManyGuesses, text);
        };
        sleep(wait).await;
        error
    }

    fn wait(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let mut limiters = self.limiters.lock();
        let peer = Some(peer_of(address));
        let is_full = |limiters: &HashMap<_, _>| limiters.len() >= ADDRESSES_MAX;
        // Evict only while the shared limit has capacity, so that a flood cannot force a full scan
        // on every request.
        if is_full(&limiters) && limiters.get(&None).is_none_or(|others| others.debt(now) < BURST) {
            limiters.retain(|_, limiter| !limiter.debt(now).is_zero());
        }
        let peer = peer.filter(|_| limiters.contains_key(&peer) || !is_full(&limiters));
        let limiter = limiters.entry(peer).or_insert(RateLimiter::new(PER_SECOND, now));
        let wait =
            Some(limiter.debt(now).saturating_sub(BURST)).filter(|wait| *wait <= WAIT_MAX)?;
        limiter.charge(1, now);
        Some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_wait_ever_longer_by_address_and_are_forgotten() {
        let (throttle, now) = (AuthThrottle::default(), Instant::now());
        let address = |n: u32| IpAddr::from(n.to_be_bytes());
        let waits = (0..28).map(|_| throttle.wait(address(0), now).map(|wait| wait.as_millis()));
        let expected = [0; 21].into_iter().chain([200, 400, 600, 800, 1000]).map(Some);
        assert!(waits.eq(expected.chain([None, None])));
        assert_eq!(throttle.wait(address(1), now), Some(Duration::ZERO));
        (2..10_000).for_each(|n| _ = throttle.wait(address(n), now));
        assert_eq!(throttle.limiters.lock().len(), ADDRESSES_MAX + 1);
        assert_eq!(throttle.wait(address(10_000), now), None);
        assert_eq!(throttle.wait(address(0), now + 2 * BURST), Some(Duration::ZERO));
        assert_eq!(throttle.limiters.lock().len(), 1);
    }
}
