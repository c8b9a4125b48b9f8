//! Tells streams and slow requests when their credentials stop working.
//!
//! An idle or unread stream makes no call that could be rejected. So one task checks the
//! credentials that are in use, each only once however many streams have it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::auth::TokenHash;
use api::service::Consistency;
use certificates::Subject;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::sleep;

use super::Need;
use super::credentials::Credentials;
use super::identity::Identity;
use crate::backend::Backend;
use crate::http::error::HttpError;

/// How often the credentials in use are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The end of some credentials: the token was revoked or has expired, or the role has no rules.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revocation(Arc<SetOnce<HttpError>>);

/// The credentials whose end something waits for. The lock is held for a lookup or a copy.
#[derive(Debug, Default)]
pub(crate) struct Revocations(Mutex<BTreeMap<Key, (Credentials, Revocation)>>);

/// Credentials without the client's address.
type Key = (Option<TokenHash>, Option<Arc<Subject>>);

impl Revocation {
    /// Waits for the end of the credentials, and returns the error that they now get.
    pub(crate) async fn wait(self) -> HttpError {
        self.0.wait().await.clone()
    }

    /// Like [`Self::wait`], but returns later by `grace`.
    pub(crate) async fn after(self, grace: Duration) -> HttpError {
        let error = self.wait().await;
        sleep(grace).await;
        error
    }
}

impl Revocations {
    pub(crate) fn subscribe(&self, credentials: &Credentials) -> Revocation {
        let mut in_use = self.0.lock();
        let entry = in_use.entry(key(credentials));
        entry.or_insert_with(|| (credentials.clone(), Revocation::default())).1.clone()
    }

    /// Checks the credentials in use periodically. Never returns.
    pub(crate) async fn run(&self, service: &dyn Backend) {
        loop {
            sleep(CHECK_INTERVAL).await;
            for (credentials, revocation) in self.in_use() {
                // A node that is catching up on its roles says nothing about the credentials.
                if let Err(error) = check(&credentials, service)
                    && error.status.is_client_error()
                {
                    self.0.lock().remove(&key(&credentials));
                    drop(revocation.0.set(error));
                }
            }
        }
    }

    fn in_use(&self) -> Vec<(Credentials, Revocation)> {
        let mut in_use = self.0.lock();
        in_use.retain(|_, (_, revocation)| Arc::strong_count(&revocation.0) > 1);
        in_use.values().cloned().collect()
    }
}

fn key(credentials: &Credentials) -> Key {
    (credentials.token, credentials.certificate.clone())
}

fn check(credentials: &Credentials, service: &dyn Backend) -> Result<(), HttpError> {
    let identity = Identity::new(credentials.clone());
    let principal = identity.principal(service, Consistency::Linearizable)?;
    principal.map_or(Ok(()), |principal| principal.meets(Need::Any))
}
