//! Takes a lock without waiting for it.

use std::time::Duration;

use super::{Claim, Lock};
use crate::calls::Client;
use crate::error::Error;

impl Client {
    /// Takes the lock `name` and publishes `value` if it is free, and otherwise returns `None`.
    pub async fn try_campaign(
        &self,
        collection: &str,
        name: &str,
        value: &[u8],
        ttl: Duration,
    ) -> Result<Option<Lock>, Error> {
        let claim = Claim(Some(self.lease(collection, ttl).await?));
        match claim.request(name, value, false).await {
            Ok(Some(acquired)) => Ok(Some(Lock::new(claim, name, acquired))),
            Err(error) if error.code() != Some("locked") => Err(error),
            Ok(None) | Err(_) => claim.revoke().await.map(|()| None),
        }
    }
}
