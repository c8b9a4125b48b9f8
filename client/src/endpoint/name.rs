//! Decides which of an endpoint's addresses a call uses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dial::tls::{self, ClientConfig};
use dial::{Host, STAGGER, race};
use futures::TryFutureExt;
use parking_lot::Mutex;
use url::Url;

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

    /// Returns the configuration of TLS, unless the endpoint is plain.
    pub(crate) fn tls(
        &self,
        settings: &tls::Settings,
        protocols: &[&str],
    ) -> Result<Option<Arc<ClientConfig>>, Failed> {
        let config = (self.url.scheme() == "https").then(|| settings.config(protocols));
        config.transpose().map_err(|error| unreachable(&format!("cannot set up TLS: {error}")))
    }

    /// Whether every address has lately failed to respond.
    pub(crate) fn is_avoided(&self) -> bool {
        let addresses = self.addresses.lock();
        !addresses.is_empty() && addresses.iter().all(|address| address.is_avoided())
    }

    /// Whether every address has lately let a request time out.
    pub(crate) fn is_hung(&self) -> bool {
        let addresses = self.addresses.lock();
        !addresses.is_empty() && addresses.iter().all(|address| address.is_hung())
    }

    /// Connects to the best address, and beside it to the next ones while it is slow or fails.
    ///
    /// The best address is one that this call has tried least often, and whose last failure is
    /// longest ago. So calls stay with an address until it fails.
    ///
    /// `connect` ends once the address has a connection, and returns the rest of the attempt. Only
    /// one such rest runs at a time, and another only if it has sent nothing.
    pub(crate) async fn reach<T, Connect, Rest>(
        &self,
        tried: &mut Tried,
        lookup_timeout: Duration,
        setup_timeout: Duration,
        connect: impl Fn(Arc<Address>) -> Connect,
    ) -> Result<T, Failed>
    where
        Connect: Future<Output = Result<Rest, Failed>>,
        Rest: Future<Output = Result<T, Failed>>,
    {
        let mut untried = self.addresses(lookup_timeout).await?;
        untried.sort_by_cached_key(|address| (tried.count(address), address.rank()));

        // Even a short call must get to every address.
        let count = u32::try_from(untried.len()).expect("a name has few addresses");
        let stagger = STAGGER.min(setup_timeout / count);

        let mut failures = Vec::new();
        loop {
            let attempts = untried
                .iter()
                .cloned()
                .enumerate()
                .map(|(index, address)| connect(address).map_ok(move |rest| (index, rest)));
            let attempts: Vec<_> = attempts.collect();
            let Some((winner, rest)) = race(attempts, stagger, &mut failures).await else { break };

            // Later calls must not wait for the addresses that the winner has overtaken.
            untried.iter().take(winner).for_each(|address| address.record_silence());
            tried.add(untried.drain(..=winner));
            match rest.await {
                Err(failed) if failed.trouble == Trouble::Unreachable => failures.push(failed),
                result => return result,
            }
        }

        tried.add(untried);
        let causes: Vec<_> = failures.into_iter().map(|failed| failed.message).collect();
        Err(unreachable(&format!("cannot connect to {}: {}", self.origin(), causes.join("; "))))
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
    fn add(&mut self, addresses: impl IntoIterator<Item = Arc<Address>>) {
        for address in addresses {
            *self.0.entry(address.socket).or_default() += 1;
        }
    }

    fn count(&self, address: &Address) -> u32 {
        self.0.get(&address.socket).copied().unwrap_or_default()
    }
}
