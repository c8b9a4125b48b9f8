//! Looks up a host's addresses in the background, and keeps the last result.

use std::fmt;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long callers wait for a lookup before they use old addresses.
const FRESH_LOOKUP_WAIT: Duration = Duration::from_millis(250);

/// Looks up a host's addresses. It may block.
type Resolver = dyn Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// A host and port, with the addresses that it had at the last successful lookup.
pub struct Host {
    pub(crate) name: String,
    /// `None` for an IP address.
    resolver: Option<Arc<Resolver>>,
    known: watch::Sender<Known>,
}

#[derive(Debug, Default)]
struct Known {
    addresses: Arc<[SocketAddr]>,
    /// When the running lookup started.
    running_since: Option<Instant>,
    /// When the last lookup ended, with or without a result.
    ended_at: Option<Instant>,
    /// Why the last lookup failed.
    error: String,
}

impl Host {
    /// Creates a host from `host:port`, which the system's resolver looks up when it is needed.
    /// Without a port, its addresses have port 0.
    pub fn new(name: &str) -> Self {
        let Ok(address) = name.parse::<SocketAddr>() else {
            let query = if name.contains(':') { name.to_owned() } else { format!("{name}:0") };
            return Self::with_resolver(name, move || Ok(query.to_socket_addrs()?.collect()));
        };

        let known = Known { addresses: [address].into(), ..Known::default() };
        Self { name: name.to_owned(), resolver: None, known: watch::Sender::new(known) }
    }

    /// Creates a host that `resolver` looks up. `name` is only for messages.
    pub fn with_resolver(
        name: &str,
        resolver: impl Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let resolver: Arc<Resolver> = Arc::new(resolver);
        Self { name: name.to_owned(), resolver: Some(resolver), known: watch::Sender::default() }
    }

    /// Returns the last addresses, in the order in which to try them.
    pub(crate) fn known(&self) -> Arc<[SocketAddr]> {
        Arc::clone(&self.known.borrow().addresses)
    }

    /// Returns the address at which a connection starts at once, unless it may wait for a lookup.
    pub fn first_to_dial(&self) -> Option<SocketAddr> {
        let known = self.known.borrow();
        if known.running_since.is_some() { None } else { known.addresses.first().copied() }
    }

    /// Returns the addresses. If they are older than `age_max`, it waits briefly for fresh ones.
    ///
    /// # Errors
    ///
    /// Fails with `NotFound` if the host has never had an address, and gets none within `timeout`.
    pub async fn addresses(
        &self,
        age_max: Duration,
        timeout: Duration,
    ) -> io::Result<Arc<[SocketAddr]>> {
        self.refresh(age_max);
        let wait_until = self.known.borrow().wait_until(age_max, timeout);
        if let Some(deadline) = wait_until {
            let mut known = self.known.subscribe();
            let ended = known.wait_for(|known| known.running_since.is_none());
            drop(timeout_at(deadline, ended).await);
        }

        let known = self.known.borrow();
        if !known.addresses.is_empty() {
            return Ok(Arc::clone(&known.addresses));
        }
        let is_running = known.running_since.is_some();
        let cause = if is_running { "the resolver did not respond in time" } else { &known.error };
        let message = format!("cannot resolve {}: {cause}", self.name);
        Err(io::Error::new(io::ErrorKind::NotFound, message))
    }

    /// Starts a lookup, unless one is running or the addresses are younger than `age_max`.
    ///
    /// A lookup has its own thread, because it cannot be interrupted. In the runtime's pool, it
    /// would wait for the application's work, and delay the runtime's shutdown.
    pub fn refresh(&self, age_max: Duration) {
        let Some(resolver) = &self.resolver else { return };
        if !self.known.send_if_modified(|known| known.start_lookup_if_due(age_max)) {
            return;
        }

        let resolver = Arc::clone(resolver);
        let known = self.known.clone();
        let thread = std::thread::Builder::new().name("rdb-dns".to_owned()).spawn(move || {
            let found = resolver();
            known.send_modify(|known| known.end_lookup(found));
        });
        if let Err(error) = thread {
            self.known.send_modify(|known| known.end_lookup(Err(error)));
        }
    }

    /// Makes later connections try this address first.
    pub(crate) fn prefer(&self, address: SocketAddr) {
        self.known.send_modify(|known| {
            let mut addresses = known.addresses.to_vec();
            addresses.sort_by_key(|other| *other != address);
            known.addresses = addresses.into();
        });
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:?}", self.name, self.known())
    }
}

impl Known {
    fn start_lookup_if_due(&mut self, age_max: Duration) -> bool {
        let is_fresh =
            !self.addresses.is_empty() && self.ended_at.is_some_and(|at| at.elapsed() < age_max);
        if is_fresh || self.running_since.is_some() {
            return false;
        }

        self.running_since = Some(Instant::now());
        true
    }

    /// Returns until when a caller waits for the running lookup, if at all.
    fn wait_until(&self, age_max: Duration, timeout: Duration) -> Option<Instant> {
        let started = self.running_since?;
        let deadline = Instant::now() + timeout;
        if self.addresses.is_empty() {
            return Some(deadline);
        }

        // A lookup that began in time delays nobody, however long it takes.
        let was_old = self.ended_at.is_none_or(|ended| started.duration_since(ended) >= age_max);
        was_old.then(|| deadline.min(started + FRESH_LOOKUP_WAIT))
    }

    /// If the lookup has failed, the last addresses stay in use.
    fn end_lookup(&mut self, found: io::Result<Vec<SocketAddr>>) {
        self.running_since = None;
        self.ended_at = Some(Instant::now());
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.error = error.to_string();
                return;
            }
        };

        // Known addresses keep their order, so that a rotating resolver does not move a client.
        let mut addresses = self.addresses.to_vec();
        addresses.retain(|address| found.contains(address));
        for address in alternate_families(&found) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        self.addresses = addresses.into();
    }
}

/// Orders the addresses so that IPv4 and IPv6 alternate, because a network may drop all of one.
fn alternate_families(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let (mut ipv4, mut ipv6) = (0, 0);
    let mut numbered = Vec::new();
    for address in addresses {
        let count = if address.is_ipv4() { &mut ipv4 } else { &mut ipv6 };
        *count += 1;
        numbered.push((*count, *address));
    }

    numbered.sort_by_key(|(number, _)| *number);
    numbered.into_iter().map(|(_, address)| address).collect()
}
