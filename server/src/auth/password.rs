//! Checks passwords, with bounded CPU and memory.
//!
//! A node computes one hash at a time, on the blocking pool. It remembers the last right and the
//! last wrong password of each user, so a fleet of clients with the same password costs one hash.
//!
//! The logins of one user from one address form a *lane*, and only the first of each lane is
//! checked. A flood therefore delays the other lanes by one hash. It cannot use the remembered
//! password to guess faster either: a wrong guess blocks its lane until its hash is computed, even
//! if its client has left.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use api::auth::{PasswordHash, TokenHash};
use api::limits::USERS_MAX;
use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::http::error::HttpError;
use crate::http::proxy::peer_of;

/// The most logins that wait at a node. One lane may have half of them.
const WAITING_MAX: usize = 4_096;

/// How long a login waits. It is less than the gateway's timeout for a response.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Held by the first login of a lane. tokio's mutex is fair.
type Lane = AsyncMutex<()>;

/// A node's password checks. Users are identified by their stored hash, which a new password
/// changes.
pub(crate) struct Passwords {
    waiting: Arc<Semaphore>,
    /// Held for a lookup only.
    lanes: Mutex<HashMap<(IpAddr, TokenHash), Weak<Lane>>>,
    /// Held while a hash is computed.
    hasher: AsyncMutex<()>,
    /// Held for a lookup only.
    recent: Mutex<HashMap<TokenHash, Recent>>,
}

/// The last attempts for one user, by their fingerprints.
#[derive(Default)]
struct Recent {
    /// The right password, with its token.
    right: Option<(TokenHash, String)>,
    wrong: Option<TokenHash>,
}

/// The user's token, or `None` if the password is wrong.
type Checked = Option<String>;

impl Default for Passwords {
    fn default() -> Self {
        Self {
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            lanes: Mutex::default(),
            hasher: AsyncMutex::default(),
            recent: Mutex::default(),
        }
    }
}

impl std::fmt::Debug for Passwords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Passwords").finish_non_exhaustive()
    }
}

impl Passwords {
    /// Checks a password that was sent from `address`. It fails if too many logins are ahead.
    pub(crate) async fn check(
        self: Arc<Self>,
        address: IpAddr,
        stored: PasswordHash,
        password: String,
    ) -> Result<Checked, HttpError> {
        let checked = async {
            let permit = Arc::clone(&self.waiting).try_acquire_owned().ok()?;
            let first_in_lane = self.lane(address, &stored)?.lock_owned().await;
            let task = tokio::spawn(async move {
                let _held = (permit, first_in_lane);
                self.verify(stored, password).await
            });
            task.await.ok()
        };
        timeout(WAIT_MAX, checked).await.ok().flatten().ok_or_else(overloaded)
    }

    /// Returns the lane of a login, or `None` if it is full.
    fn lane(&self, address: IpAddr, stored: &PasswordHash) -> Option<Arc<Lane>> {
        let mut lanes = self.lanes.lock();
        if lanes.len() >= 2 * WAITING_MAX {
            lanes.retain(|_, lane| lane.strong_count() > 0);
        }
        let entry = lanes.entry((peer_of(address), stored.hash)).or_default();
        let lane = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lane);
        (entry.strong_count() <= WAITING_MAX / 2).then_some(lane)
    }

    async fn verify(&self, stored: PasswordHash, password: String) -> Checked {
        let fingerprint = TokenHash::of([&stored.salt.0, password.as_bytes()].concat());
        if let Some(checked) = self.recall(&stored, fingerprint) {
            return checked;
        }
        let _hasher = self.hasher.lock().await;
        // Another lane may have sent the same password meanwhile.
        if let Some(checked) = self.recall(&stored, fingerprint) {
            return checked;
        }
        let token = spawn_blocking(move || stored.salt.derive_token(&password)).await.ok()?;
        let mut all = self.recent.lock();
        // Only the entries of former passwords can exceed this.
        if all.len() > USERS_MAX {
            all.clear();
        }
        let recent = all.entry(stored.hash).or_default();
        if TokenHash::of(&token) != stored.hash {
            recent.wrong = Some(fingerprint);
            return None;
        }
        recent.right = Some((fingerprint, token.clone()));
        Some(token)
    }

    fn recall(&self, stored: &PasswordHash, fingerprint: TokenHash) -> Option<Checked> {
        let all = self.recent.lock();
        let recent = all.get(&stored.hash)?;
        match &recent.right {
            Some((right, token)) if *right == fingerprint => Some(Some(token.clone())),
            _ => (recent.wrong == Some(fingerprint)).then_some(None),
        }
    }
}

/// Go's client of etcd repeats a login only after `UNAVAILABLE`, which this status maps to.
fn overloaded() -> HttpError {
    let busy = HttpError::busy("busy: too many logins are waiting; try again");
    HttpError { status: StatusCode::SERVICE_UNAVAILABLE, ..busy }
}

#[cfg(test)]
mod tests {
    use api::auth::Salt;
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    async fn check(
        passwords: &Arc<Passwords>,
        host: u32,
        stored: PasswordHash,
        password: &str,
    ) -> Result<Checked, HttpError> {
        Arc::clone(passwords).check(host.to_be_bytes().into(), stored, password.to_owned()).await
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_passwords_need_no_hash() {
        let passwords = Arc::default();
        let stored = PasswordHash::new("right", Salt::default());
        let logins = (0..1_000).map(|n| check(&passwords, n % 500, stored, "right"));
        for token in join_all(logins).await {
            assert_eq!(token.unwrap().map(TokenHash::of), Some(stored.hash));
        }
        assert_eq!(check(&passwords, 0, stored, "old").await, Ok(None));
        let _busy = passwords.hasher.lock().await;
        assert_eq!(check(&passwords, 0, stored, "old").await, Ok(None));
        assert!(check(&passwords, 0, stored, "right").await.unwrap().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_guess_blocks_only_its_own_lane_until_it_is_hashed() {
        let passwords = Arc::default();
        let stored = PasswordHash::new("right", Salt::default());
        let token = check(&passwords, 0, stored, "right").await;
        let busy = passwords.hasher.lock().await;
        assert_eq!(check(&passwords, 0, stored, "guess").now_or_never(), None);
        assert_eq!(check(&passwords, 0, stored, "right").await, Err(overloaded()));
        assert_eq!(check(&passwords, 1, stored, "right").await, token);
        drop(busy);
        assert_eq!(check(&passwords, 0, stored, "right").await, token);
    }
}
