//! Resolves the host names of S3 as rdb resolves all others, so that a dead name server fails no
//! backup.

use std::time::Duration;

use dial::{AGE_MAX, Hosts};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

/// Shorter than the timeout of a connection, so that the error names the lookup. That goes on in
/// the background, and a retry gets its result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Resolver(Hosts);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        // reqwest adds the port of the URL.
        let host = self.0.get(name.as_str());
        Box::pin(async move {
            let addresses = host.addresses(AGE_MAX, LOOKUP_TIMEOUT).await?.to_vec();
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
