//! Decides in which order a call tries the addresses of an endpoint.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dial::Host;
use parking_lot::Mutex;
use reqwest::Url;

use super::address::Address;
use crate::attempt::{Failed, unreachable};
use crate::retry::Trouble;

/// The age of the last lookup at which a call starts another: normally, and if no address responds.
const REFRESH_AFTER: Duration = Duration::from_secs(8);
const REFRESH_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// The age at which a call briefly waits for that lookup. A busy client refreshes before then.
const AGE_MAX: Duration = Duration::from_secs(10);

/// How often one call has tried each address.
#[derive(Debug, Default)]
pub(crate) struct Tried(BTreeMap<SocketAddr, u32>);

/// An endpoint's URL, with the addresses that its host had at the last successful lookup.
#[derive(Debug)]
pub(crate) struct Name {
    pub(crate) url: Url,
    host: Host,
    /// The state of each address that the host had when it was last asked. Held for a comparison.
    addresses: Mutex<Vec<Arc<Address>>>,
}

impl Name {
    pub(crate) fn new(url: Url) -> Self {
        let name = url.host_str().unwrap_or_default();
        let port = url.port_or_known_default().unwrap_or_default();
        let host = Host::new(&format!("{name}:{port}"));
        Self::with_host(url, host)
    }

    pub(super) fn with_host(url: Url, host: Host) -> Self {
        Self { url, host, addresses: Mutex::default() }
    }

    /// Returns the endpoint as `https://host:port`.
    pub(crate) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Whether every address has lately failed to respond.
    pub(crate) fn is_avoided(&self) -> bool {
        let addresses = self.addresses.lock();
        !addresses.is_empty() && addresses.iter().all(|address| address.is_avoided())
    }

    /// Runs `attempt` at the best address, and at the next ones while it cannot connect.
    ///
    /// The best address is one that this call has tried least often, and whose last failure is
    /// longest ago. So calls stay with an address until it fails. `attempt` also gets the number of
    /// addresses that are left, including its own.
    pub(crate) async fn reach<T, F: Future<Output = Result<T, Failed>>>(
        &self,
        tried: &mut Tried,
        lookup_timeout: Duration,
        attempt: impl Fn(Arc<Address>, u32) -> F,
    ) -> Result<T, Failed> {
        let mut addresses = self.addresses(lookup_timeout).await?;
        addresses.sort_by_cached_key(|address| (tried.count(address), address.rank()));

        let mut failures = Vec::new();
        let count = u32::try_from(addresses.len()).expect("a name has few addresses");
        for (address, left) in addresses.into_iter().zip((1..=count).rev()) {
            *tried.0.entry(address.socket).or_default() += 1;
            match attempt(address, left).await {
                Err(failed) if failed.trouble == Trouble::Unreachable => failures.push(failed),
                result => return result,
            }
        }

        // `localhost` often has an address without a listener, whose failure explains nothing.
        let most_telling = failures.into_iter().max_by_key(|failed| {
            (failed.message.contains("certificate"), !failed.message.contains("tcp connect error"))
        });
        Err(most_telling.expect("a resolved name has an address"))
    }

    /// Whether a call has yet to try one of the known addresses.
    pub(super) fn has_untried(&self, tried: &Tried) -> bool {
        self.addresses.lock().iter().any(|address| tried.count(address) == 0)
    }

    /// Returns the host's addresses, each with what earlier calls have learned about it.
    pub(super) async fn addresses(
        &self,
        lookup_timeout: Duration,
    ) -> Result<Vec<Arc<Address>>, Failed> {
        self.host.refresh(if self.is_avoided() { REFRESH_AFTER_FAILURE } else { REFRESH_AFTER });
        let found = self.host.addresses(AGE_MAX, lookup_timeout).await;
        let found = found.map_err(|error| unreachable(&error.to_string()))?;

        let mut addresses = self.addresses.lock();
        if !addresses.iter().map(|address| &address.socket).eq(found.iter()) {
            let state = |socket: &SocketAddr| {
                let known = addresses.iter().find(|address| address.socket == *socket);
                known.map_or_else(|| Arc::new(Address::new(*socket)), Arc::clone)
            };
            *addresses = found.iter().map(state).collect();
        }
        Ok(addresses.clone())
    }
}

impl Tried {
    fn count(&self, address: &Address) -> u32 {
        self.0.get(&address.socket).copied().unwrap_or_default()
    }
}
