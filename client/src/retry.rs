//! Decides whether to retry a failed attempt, and how long to back off first.
//!
//! Most applications need only [`Policy`], which they pass to
//! [`Builder::retries`](crate::Builder::retries). The module does no I/O and reads no clock.
//!
//! Every attempt is safe to retry, because reads change nothing and all attempts of a write carry
//! the same idempotency key. The policy therefore only considers whether a retry can succeed, and
//! how much load it adds to the cluster.
//!
//! # Limits
//!
//! A call makes at most [`Policy::attempts_max`] attempts. Each client also has a [`Budget`], which
//! limits retries to a fraction of the calls during a long outage.

use std::time::Duration;

use api::Applied;

/// The kind of failure of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The client could not connect, so nothing was sent.
    Unreachable,
    /// The request may have been sent, but no response from a node arrived.
    Lost,
    /// The node reported a temporary error, for example that there is no leader, that it is
    /// stopping, or that the outcome is unknown.
    Unavailable(Applied),
    /// The node did not apply the request because a queue is full or a rate limit is reached.
    Busy,
    /// The error is permanent: a retry would fail in the same way.
    Final(Applied),
}

impl Trouble {
    /// Classifies a node's error response.
    pub(crate) fn from_response(applied: Applied, is_busy: bool, retryable: bool) -> Self {
        match (is_busy, retryable) {
            // If a proxy retried the request, an earlier attempt may have taken effect.
            (true, _) if applied == Applied::No => Self::Busy,
            (_, true) => Self::Unavailable(applied),
            (_, false) => Self::Final(applied),
        }
    }

    /// Returns whether the attempt may have taken effect.
    #[must_use]
    pub fn applied(self) -> Applied {
        match self {
            Self::Unreachable | Self::Busy => Applied::No,
            Self::Lost => Applied::Unknown,
            Self::Unavailable(applied) | Self::Final(applied) => applied,
        }
    }
}

/// The state of a call after a failed attempt, as input for [`Policy::decide`].
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of attempts so far, all of which failed.
    pub attempts: u32,
    /// The number of endpoints that the client has.
    pub endpoints: u32,
    /// The time left until the call's deadline.
    pub remaining: Duration,
    /// A random number in `0.0..1.0`, which keeps clients from retrying at the same time.
    pub jitter: f64,
}

/// What to do after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Retry at the next endpoint after this pause.
    Again(Duration),
    /// Stop retrying and fail the call.
    GiveUp,
}

/// The limits on a call's attempts, and the exponential backoff between them.
///
/// A call first tries each endpoint once without a pause, unless the cluster is busy. After that,
/// it pauses before each attempt, and the pause doubles with each round over the endpoints. Jitter
/// shortens each pause by up to half.
///
/// # Example
///
/// ```no_run
/// use client::retry::Policy;
///
/// let policy = Policy { attempts_max: 5, ..Policy::default() };
/// let builder = client::Client::builder().retries(policy);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The maximum number of attempts per call, including the first. The default is 30.
    pub attempts_max: u32,
    /// The first pause. The default is 25 ms.
    pub pause_min: Duration,
    /// The longest pause. The default is 800 ms, which is about as long as an election takes.
    pub pause_max: Duration,
    /// The least time that must remain for another attempt. The default is 100 ms.
    ///
    /// An attempt that the deadline interrupts would turn a write that is known not to be applied
    /// into one with an unknown outcome.
    pub attempt_min: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            attempts_max: 30,
            pause_min: Duration::from_millis(25),
            pause_max: Duration::from_millis(800),
            attempt_min: Duration::from_millis(100),
        }
    }
}

impl Policy {
    /// Decides whether to retry after an attempt failed with `trouble`, and after what pause.
    #[must_use]
    pub fn decide(&self, trouble: Trouble, progress: Progress) -> Decision {
        let rounds = progress.attempts / progress.endpoints.max(1);
        let pause = match trouble {
            Trouble::Final(_) => return Decision::GiveUp,
            // Another endpoint may succeed right away.
            Trouble::Unreachable | Trouble::Lost | Trouble::Unavailable(_) if rounds == 0 => {
                Duration::ZERO
            }
            Trouble::Unreachable | Trouble::Lost | Trouble::Unavailable(_) => {
                self.pause(rounds, progress.jitter)
            }
            // The full queue is probably the leader's, and all nodes forward to the same leader.
            Trouble::Busy => self.pause(progress.attempts, progress.jitter),
        };
        let late = progress.remaining < pause + self.attempt_min;
        if progress.attempts >= self.attempts_max || late {
            return Decision::GiveUp;
        }
        Decision::Again(pause)
    }

    /// Like [`Self::decide`], but respects the `Retry-After` of a rate limit.
    pub(crate) fn decide_with(
        &self,
        trouble: Trouble,
        retry_after: Option<Duration>,
        progress: Progress,
    ) -> Decision {
        // Each node has its own limit, so all are tried before the wait.
        let wait = retry_after.filter(|_| progress.attempts >= progress.endpoints);
        match (self.decide(trouble, progress), wait) {
            (Decision::Again(pause), Some(wait))
                if wait + self.attempt_min <= progress.remaining =>
            {
                Decision::Again(pause.max(wait))
            }
            // The header is rounded up to seconds, so the limit may end up to a second earlier.
            (_, Some(wait)) if wait >= progress.remaining + Duration::from_secs(1) => {
                Decision::GiveUp
            }
            (decision, _) => decision,
        }
    }

    /// Returns the backoff for `round`, scaled by `jitter` to between 50% and 100%.
    pub(crate) fn pause(&self, round: u32, jitter: f64) -> Duration {
        let doublings = round.saturating_sub(1).min(16);
        let whole = self.pause_min.saturating_mul(1 << doublings).min(self.pause_max);
        whole.mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }
}

/// A token bucket that limits the retries of all calls of one client.
///
/// The bucket starts full, with 2,000 tokens. Each call adds half a token and each retry takes one,
/// so a long outage causes at most one retry per two calls.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    tokens: f64,
}

/// The capacity of the bucket: enough for every call in flight to survive one election.
const TOKENS_MAX: f64 = 2_000.0;

/// The tokens that each call adds, which is the long-run limit of retries per call.
const TOKENS_PER_CALL: f64 = 0.5;

impl Default for Budget {
    fn default() -> Self {
        Self { tokens: TOKENS_MAX }
    }
}

impl Budget {
    /// Adds the tokens for one new call.
    pub fn earn(&mut self) {
        self.tokens = (self.tokens + TOKENS_PER_CALL).min(TOKENS_MAX);
    }

    /// Takes the token for one retry. Returns false if there is none, and the call must then fail.
    pub fn spend(&mut self) -> bool {
        let enough = self.tokens >= 1.0;
        if enough {
            self.tokens -= 1.0;
        }
        enough
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UNAVAILABLE: Trouble = Trouble::Unavailable(Applied::No);

    fn progress(attempts: u32) -> Progress {
        Progress { attempts, endpoints: 3, remaining: Duration::from_secs(5), jitter: 1.0 }
    }

    fn pause(trouble: Trouble, attempts: u32) -> Duration {
        match Policy::default().decide(trouble, progress(attempts)) {
            Decision::Again(pause) => pause,
            Decision::GiveUp => panic!("gave up after {attempts}"),
        }
    }

    #[test]
    fn every_node_is_tried_once_before_the_first_pause() {
        for trouble in [Trouble::Unreachable, Trouble::Lost, UNAVAILABLE] {
            assert_eq!(pause(trouble, 1), Duration::ZERO);
            assert_eq!(pause(trouble, 2), Duration::ZERO);
            assert_eq!(pause(trouble, 3), Duration::from_millis(25));
            assert_eq!(pause(trouble, 6), Duration::from_millis(50));
        }
    }

    #[test]
    fn a_full_queue_is_given_time_at_once() {
        assert_eq!(pause(Trouble::Busy, 1), Duration::from_millis(25));
        assert_eq!(pause(Trouble::Busy, 2), Duration::from_millis(50));
        assert_eq!(pause(Trouble::Busy, 20), Duration::from_millis(800));
    }

    #[test]
    fn a_rate_limit_is_waited_for_after_all_nodes_were_tried() {
        let decided = |seconds, progress| {
            let wait = Some(Duration::from_secs(seconds));
            Policy::default().decide_with(Trouble::Busy, wait, progress)
        };
        assert_eq!(decided(60, progress(2)), Decision::Again(Duration::from_millis(50)));
        assert_eq!(decided(4, progress(3)), Decision::Again(Duration::from_secs(4)));
        assert_eq!(decided(6, progress(3)), Decision::GiveUp);
        let hurried = Progress { remaining: Duration::from_millis(500), ..progress(3) };
        assert_eq!(decided(1, hurried), Decision::Again(Duration::from_millis(100)));
    }

    #[test]
    fn policy_gives_up_on_a_final_error_or_without_attempts_or_time() {
        let policy = Policy::default();
        let give_up = |trouble, progress| {
            assert_eq!(policy.decide(trouble, progress), Decision::GiveUp);
        };
        give_up(Trouble::Final(Applied::No), progress(1));
        give_up(UNAVAILABLE, progress(policy.attempts_max));
        give_up(UNAVAILABLE, Progress { remaining: Duration::from_millis(20), ..progress(3) });
        give_up(UNAVAILABLE, Progress { remaining: Duration::ZERO, ..progress(1) });
    }

    #[test]
    fn an_attempt_that_would_be_cut_short_is_not_made() {
        let decided = |remaining| {
            let remaining = Duration::from_millis(remaining);
            Policy::default().decide(UNAVAILABLE, Progress { remaining, ..progress(3) })
        };
        assert_eq!(decided(124), Decision::GiveUp);
        assert_eq!(decided(125), Decision::Again(Duration::from_millis(25)));
    }

    #[test]
    fn when_all_fails_retries_are_a_fraction_of_the_calls() {
        let mut budget = Budget::default();
        while budget.spend() {}
        let retries = (0..1000)
            .filter(|_| {
                budget.earn();
                budget.spend()
            })
            .count();
        assert_eq!(retries, 500);
    }

    proptest! {
        #[test]
        fn pauses_stay_within_their_bounds(
            attempts in 0_u32..10_000,
            endpoints in 0_u32..10,
            jitter in 0.0..1.0_f64,
        ) {
            let policy = Policy { attempts_max: u32::MAX, ..Policy::default() };
            let remaining = Duration::from_secs(5);
            let progress = Progress { attempts, endpoints, remaining, jitter };
            for trouble in [Trouble::Lost, Trouble::Busy, UNAVAILABLE] {
                match policy.decide(trouble, progress) {
                    Decision::Again(pause) => prop_assert!(pause <= policy.pause_max),
                    Decision::GiveUp => prop_assert!(false, "there is time left"),
                }
            }
        }
    }
}
