//! Resolves the name of an endpoint, and decides in which order a call tries its addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::address::Address;
use crate::attempt::{Failed, unreachable};
use crate::retry::Trouble;

/// The age of the last lookup at which a call starts another: normally, and if no address responds.
const REFRESH_AFTER: Duration = Duration::from_secs(10);
const REFRESH_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// Looks up the addresses of a URL's host. It may block.
pub(super) type Resolver = fn(&Url) -> io::Result<Vec<SocketAddr>>;

/// How often one call has tried each address.
#[derive(Debug, Default)]
pub(crate) struct Tried(BTreeMap<SocketAddr, u32>);

/// An endpoint's URL, with the addresses that its host had at the last successful lookup.
#[derive(Debug)]
pub(crate) struct Name {
    pub(crate) url: Url,
    resolver: Resolver,
    known: watch::Sender<Known>,
}

#[derive(Debug, Default)]
struct Known {
    addresses: Vec<Arc<Address>>,
    /// When the last lookup started.
    looked_up_at: Option<Instant>,
    is_looking_up: bool,
    /// Why the last lookup failed.
    error: String,
}

impl Name {
    pub(crate) fn new(url: Url) -> Self {
        Self::with_resolver(url, |url| url.socket_addrs(|| None))
    }

    pub(super) fn with_resolver(url: Url, resolver: Resolver) -> Self {
        let mut known = Known::default();
        let is_ip_address = url.domain().is_none();
        if is_ip_address {
            known.update(resolver(&url));
        }
        Self { url, resolver, known: watch::Sender::new(known) }
    }

    /// Returns the endpoint as `https://host:port`.
    pub(crate) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Whether every address has lately failed to respond.
    pub(crate) fn is_avoided(&self) -> bool {
        let addresses = &self.known.borrow().addresses;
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
        self.known.borrow().addresses.iter().any(|address| tried.count(address) == 0)
    }

    /// Returns the known addresses. It waits for a lookup only if there are none.
    pub(super) async fn addresses(
        &self,
        lookup_timeout: Duration,
    ) -> Result<Vec<Arc<Address>>, Failed> {
        if self.url.domain().is_some() {
            self.refresh();
        }

        let mut known = self.known.subscribe();
        let is_ready = |known: &Known| !known.addresses.is_empty() || !known.is_looking_up;
        let cause = match timeout(lookup_timeout, known.wait_for(is_ready)).await {
            Ok(Ok(known)) if !known.addresses.is_empty() => return Ok(known.addresses.clone()),
            Ok(Ok(known)) => known.error.clone(),
            _ => "the resolver did not respond in time".to_owned(),
        };
        Err(unreachable(&format!("cannot resolve {}: {cause}", self.origin())))
    }

    /// Starts a lookup, unless one is running or the last one is recent.
    ///
    /// A lookup has its own thread, because it cannot be interrupted. In the runtime's pool, it
    /// would wait for the application's work, and delay the runtime's shutdown.
    fn refresh(&self) {
        if !self.known.send_if_modified(Known::start_lookup_if_due) {
            return;
        }

        let url = self.url.clone();
        let resolver = self.resolver;
        let known = self.known.clone();
        let thread = std::thread::Builder::new().name("rdb-dns".to_owned()).spawn(move || {
            let found = resolver(&url);
            known.send_modify(|known| known.update(found));
        });
        if let Err(error) = thread {
            self.known.send_modify(|known| known.update(Err(error)));
        }
    }
}

impl Known {
    fn start_lookup_if_due(&mut self) -> bool {
        let age_max = if self.addresses.is_empty() {
            Duration::ZERO
        } else if self.addresses.iter().all(|address| address.is_avoided()) {
            REFRESH_AFTER_FAILURE
        } else {
            REFRESH_AFTER
        };
        if self.is_looking_up || self.looked_up_at.is_some_and(|at| at.elapsed() < age_max) {
            return false;
        }

        self.is_looking_up = true;
        self.looked_up_at = Some(Instant::now());
        true
    }

    /// Ends a lookup. If it has failed, the last addresses stay in use.
    fn update(&mut self, found: io::Result<Vec<SocketAddr>>) {
        self.is_looking_up = false;
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.error = error.to_string();
                return;
            }
        };

        // Known addresses keep their order, so that a rotating resolver does not move the client.
        self.addresses.retain(|address| found.contains(&address.socket));
        for socket in alternate_families(&found) {
            if self.addresses.iter().all(|address| address.socket != socket) {
                self.addresses.push(Arc::new(Address::new(socket)));
            }
        }
    }
}

impl Tried {
    fn count(&self, address: &Address) -> u32 {
        self.0.get(&address.socket).copied().unwrap_or_default()
    }
}

/// Orders the addresses so that IPv4 and IPv6 alternate, because a network may drop all of one.
fn alternate_families(sockets: &[SocketAddr]) -> Vec<SocketAddr> {
    let (mut ipv4, mut ipv6) = (0, 0);
    let mut numbered = Vec::new();
    for socket in sockets {
        let count = if socket.is_ipv4() { &mut ipv4 } else { &mut ipv6 };
        *count += 1;
        numbered.push((*count, *socket));
    }

    numbered.sort_by_key(|(number, _)| *number);
    numbered.into_iter().map(|(_, socket)| socket).collect()
}
