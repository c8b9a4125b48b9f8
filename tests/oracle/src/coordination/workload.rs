//! The coordination workload, which the simulator and chaos runs share.
//!
//! [`run`] creates an ordered and a hashed collection, and watches both while some clients write.
//! Then it waits for everything to expire, and writes a last value to each of the [`KEYS`]. Every
//! watcher must receive those values. The audits come last.

mod writers;

use std::cell::Cell;
use std::collections::BTreeSet;

use futures::future::{join, join_all};

use super::client::{Client, Driver, RETRY_PAUSE_MS};
use super::protocol::{AUDITOR, Clocks, Lifetime, Request, Response};
use crate::history::Line;

pub use self::writers::write_randomly;

/// The name of the ordered collection.
pub const ORDERED: &str = "ordered";
/// The name of the hashed collection.
pub const HASHED: &str = "hashed";

/// The keys that clients share. A hashed collection must have no others.
pub const KEYS: [&str; 6] = ["a/0", "a/1", "a/2", "b/0", "b/1", "b/2"];

/// How long rows and leases may take to expire after the last write, including their TTLs.
const EXPIRY_TIMEOUT_MS: u64 = 25_000;
const POLL_INTERVAL_MS: u64 = 250;

/// How often a watcher resumes without progress at the end before it gives up. Its missing events
/// are then reported.
const CATCH_UP_ROUNDS: u64 = 10;

/// A client that resumes its watch from the last cursor.
struct Watcher<'d, D> {
    client: Client<'d, D>,
    prefix: &'static str,
    cursor: Option<String>,
    values: BTreeSet<String>,
}

/// Runs the workload, with `writers` as the clients that write. They must end after the cluster has
/// been healed.
///
/// # Errors
///
/// If a watch cannot be opened, or does not deliver the last values.
pub async fn run(
    driver: &impl Driver,
    clocks: Clocks,
    writers: impl Future<Output = ()>,
) -> Result<(), String> {
    driver.record(Line::Clocks(clocks));
    let (mut watchers, mut audits) = (Vec::new(), Vec::new());
    for collection in [ORDERED, HASHED] {
        let client = || Client::new(driver, collection);
        client().insist(Request::Create { ordered: collection == ORDERED }).await;
        let mut watcher = Watcher::new(client(), "", None);
        while watcher.cursor.is_none() {
            watcher.resume(0).await?;
        }
        let auditor = Client { number: AUDITOR, ..client() };
        audits.push(Watcher::new(auditor, "", watcher.cursor.clone()));
        watchers.extend([watcher, Watcher::new(client(), "a/", None)]);
    }
    let etcd = Client::of_etcd(driver, ORDERED, 2).into_iter().zip(["", "a/"]);
    watchers.extend(etcd.map(|(client, prefix)| Watcher::new(client, prefix, None)));
    let is_over = Cell::new(false);
    let write = async {
        writers.await;
        wait_for_expiry(driver, clocks).await;
        is_over.set(true);
    };
    let watch = join_all(watchers.iter_mut().map(|watcher| watcher.follow(&is_over)));
    join(write, watch).await.1.into_iter().collect::<Result<(), _>>()?;

    let mut last = Vec::new();
    for collection in [ORDERED, HASHED] {
        let client = Client::new(driver, collection);
        for key in KEYS {
            let put = client.put(key, Lifetime::Forever);
            last.push((collection, key, put.value.clone()));
            client.insist(Request::Put(put)).await;
        }
    }
    let caught_up = join_all(watchers.iter_mut().map(|watcher| watcher.catch_up(&last))).await;
    for audit in &mut audits {
        audit.catch_up(&last).await?;
    }
    caught_up.into_iter().collect()
}

/// Waits until no lease and no row with a TTL is left, but not for ever.
async fn wait_for_expiry(driver: &impl Driver, clocks: Clocks) {
    let clients = [ORDERED, HASHED].map(|collection| Client::new(driver, collection));
    let [ordered, _] = &clients;
    for _ in 0..EXPIRY_TIMEOUT_MS / POLL_INTERVAL_MS {
        let mut is_done = ordered.insist(Request::Leases).await == Response::Leases(Vec::new());
        for client in clients.iter().filter(|_| clocks.skew_ms.is_some()) {
            let listed = client.insist(Request::List { revision: None }).await;
            is_done &=
                matches!(listed, Response::Rows { rows, .. } if rows.iter().all(|it| !it.has_ttl));
        }
        if is_done {
            break;
        }
        driver.sleep(POLL_INTERVAL_MS).await;
    }
    if clocks.skew_ms.is_none() {
        // These rows could expire at any time, also after the audit.
        ordered.insist(Request::Txn(writers::delete_long_lived())).await;
    }
}

impl<'d, D: Driver> Watcher<'d, D> {
    fn new(client: Client<'d, D>, prefix: &'static str, cursor: Option<String>) -> Self {
        Self { client, prefix, cursor, values: BTreeSet::new() }
    }

    /// Watches through one node after another. A watcher of a prefix also starts late and pauses.
    async fn follow(&mut self, is_over: &Cell<bool>) -> Result<(), String> {
        let driver = self.client.driver;
        while !is_over.get() || self.cursor.is_none() {
            if !self.prefix.is_empty() {
                driver.sleep(driver.roll(2_000)).await;
            }
            self.resume(200 + driver.roll(2_500)).await?;
        }
        Ok(())
    }

    /// Watches until the last value of each key has arrived. The audit then lists the rows.
    async fn catch_up(&mut self, last: &[(&str, &str, String)]) -> Result<(), String> {
        let (name, prefix) = (self.client.collection, self.prefix);
        let due = last.iter().filter(|it| it.0 == name && it.1.starts_with(prefix));
        let due: BTreeSet<_> = due.map(|it| it.2.clone()).collect();

        let mut round = 1;
        while round <= CATCH_UP_ROUNDS {
            let known_values = self.values.len();
            self.resume(300 * round).await?;
            if due.is_subset(&self.values) {
                if self.client.number == AUDITOR {
                    self.client.insist(Request::List { revision: None }).await;
                }
                return Ok(());
            }

            // With tiny pages and distant nodes, reading the whole history takes many rounds.
            if self.values.len() == known_values {
                round += 1;
            }
        }
        Err(format!("watcher {} of {name} never got the last values", self.client.number))
    }

    async fn resume(&mut self, for_ms: u64) -> Result<(), String> {
        let (prefix, cursor) = (self.prefix.to_owned(), self.cursor.clone());
        let response = self.client.call(Request::Watch { prefix, cursor, for_ms }).await;
        if let Response::Rejected(why) = response {
            return Err(format!("a watch of {} was rejected: {why}", self.client.collection));
        }
        for message in response.messages() {
            self.cursor = Some(message.cursor.clone());
            self.values.extend(message.events.iter().map(|event| event.row.value.clone()));
        }
        if response.messages().is_empty() {
            self.client.driver.sleep(RETRY_PAUSE_MS).await;
        }
        Ok(())
    }
}
