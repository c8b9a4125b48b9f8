//! Sums the recent load of each client, and samples the keys of requests.
//!
//! Time is divided into windows, of which the current and the previous one are kept. Whoever takes
//! the lock starts a new window if it is due, so no timer is needed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::mem;
use std::net::IpAddr;
use std::time::Duration;

use api::activity::{self, ClientUsage, HotKey, TopReport, Totals};
use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::keys::{self, Keys, ShortKey};
use super::rounded;

const WINDOW: Duration = Duration::from_secs(10);

/// Further requests of a window share one entry without labels (DIAG-1).
const ENTRIES_MAX: usize = 512;

/// The requests in a window's sample, in which a key with 2% of all requests occurs five times.
const SAMPLE_SIZE: usize = 256;

const HOT_KEYS_MAX: usize = 20;

/// The recent load on one node.
#[derive(Debug)]
pub(crate) struct Top {
    /// Held for one update, or for a copy.
    windows: Mutex<Windows>,
}

/// Who requested what.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Labels {
    pub(super) principal: Option<String>,
    pub(super) address: Option<IpAddr>,
    pub(super) collection: Option<String>,
    pub(super) op: Option<&'static str>,
}

#[derive(Clone, Debug)]
struct Windows {
    /// `None` during the node's first window.
    previous: Option<Window>,
    current: Window,
    current_since: Instant,
}

#[derive(Clone, Debug, Default)]
struct Window {
    usage: HashMap<Labels, Totals>,
    /// The number of requests for a single key.
    keyed_requests: u64,
    /// A uniform sample of those, each with its collection.
    sample: Vec<(String, ShortKey)>,
}

impl Top {
    pub(super) fn new() -> Self {
        let windows =
            Windows { previous: None, current: Window::default(), current_since: Instant::now() };
        Self { windows: Mutex::new(windows) }
    }

    pub(super) fn add(&self, labels: Labels, keys: Keys, totals: Totals) {
        let now = Instant::now();
        let mut windows = self.windows.lock();
        windows.advance(now);

        if let (Some(collection), Keys::One(key)) = (&labels.collection, &keys) {
            windows.current.sample(collection, key);
        }
        windows.current.add(&labels, totals);
    }

    pub(crate) fn report(&self) -> TopReport {
        let now = Instant::now();
        let mut windows = self.windows.lock().clone();
        windows.advance(now);

        let mut covered = now - windows.current_since;
        if windows.previous.is_some() {
            covered += WINDOW;
        }
        let both = [windows.previous.unwrap_or_default(), windows.current];
        TopReport {
            // Readers divide by it.
            window_ms: u64::try_from(covered.as_millis()).unwrap_or(u64::MAX).max(1),
            usage: usage(&both),
            keys: hot_keys(&both),
        }
    }
}

impl Windows {
    fn advance(&mut self, now: Instant) {
        let age = now - self.current_since;
        if age >= 2 * WINDOW {
            self.previous = Some(Window::default());
            self.current = Window::default();
            self.current_since = now;
        } else if age >= WINDOW {
            self.previous = Some(mem::take(&mut self.current));
            self.current_since += WINDOW;
        }
    }
}

impl Window {
    fn add(&mut self, labels: &Labels, totals: Totals) {
        if let Some(sum) = self.usage.get_mut(labels) {
            *sum += totals;
            return;
        }

        // A filling window keeps fewer labels, so that neither a large fleet nor a client with many
        // collections hides who sends the load. Each level may add entries up to its own limit.
        let levels: [(usize, &dyn Fn() -> Labels); 4] = [
            (384, &|| labels.clone()),
            (432, &|| Labels { address: None, ..labels.clone() }),
            (480, &|| Labels { collection: None, ..labels.clone() }),
            (ENTRIES_MAX, &|| Labels { address: None, collection: None, ..labels.clone() }),
        ];
        let fitting = levels.into_iter().find_map(|(entries_max, reduce)| {
            let reduced = reduce();
            (self.usage.len() < entries_max || self.usage.contains_key(&reduced)).then_some(reduced)
        });
        *self.usage.entry(fitting.unwrap_or_default()).or_default() += totals;
    }

    /// Offers a request to the sample, by reservoir sampling.
    fn sample(&mut self, collection: &str, key: &ShortKey) {
        self.keyed_requests += 1;
        if self.sample.len() < SAMPLE_SIZE {
            self.sample.push((collection.to_owned(), key.clone()));
            return;
        }

        let random = xxh3_64(&self.keyed_requests.to_be_bytes()) % self.keyed_requests;
        if let Some(slot) = self.sample.get_mut(usize::try_from(random).unwrap_or(usize::MAX)) {
            *slot = (collection.to_owned(), key.clone());
        }
    }
}

impl From<&Labels> for activity::Labels {
    fn from(labels: &Labels) -> Self {
        Self {
            principal: labels.principal.clone(),
            address: labels.address.map(|address| address.to_string()),
            collection: labels.collection.clone(),
            op: labels.op.map(str::to_owned),
        }
    }
}

fn usage(windows: &[Window]) -> Vec<ClientUsage> {
    let mut sums = BTreeMap::<activity::Labels, Totals>::new();
    for (labels, totals) in windows.iter().flat_map(|window| &window.usage) {
        *sums.entry(labels.into()).or_default() += *totals;
    }

    let mut usage = Vec::new();
    for (labels, mut totals) in sums {
        totals.duration_ms = rounded(totals.duration_ms);
        usage.push(ClientUsage { labels, totals });
    }
    usage.sort_by(|left, right| right.totals.duration_ms.total_cmp(&left.totals.duration_ms));
    usage
}

fn hot_keys(windows: &[Window]) -> Vec<HotKey> {
    let mut estimates = BTreeMap::<_, u64>::new();
    for window in windows {
        let mut occurrences = BTreeMap::<_, u64>::new();
        for request in &window.sample {
            *occurrences.entry(request).or_default() += 1;
        }

        // Any key may be sampled once, and would then seem to have many requests.
        let sampled = window.sample.len() as u64;
        occurrences.retain(|_, count| *count > 1 || sampled == window.keyed_requests);
        for (request, count) in occurrences {
            *estimates.entry(request).or_default() += count * window.keyed_requests / sampled;
        }
    }

    let mut estimates: Vec<_> = estimates.into_iter().collect();
    estimates.sort_by_key(|(_, requests)| Reverse(*requests));
    let hottest = estimates.into_iter().take(HOT_KEYS_MAX).map(|((collection, key), requests)| {
        let ([key], encoding) = keys::encode([key]);
        HotKey { collection: collection.clone(), key, encoding, requests }
    });
    hottest.collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::time::advance;

    use super::*;

    fn get(top: &Top, address: u32, collection: &str, key: &str) {
        let labels = Labels {
            principal: Some("p".repeat(137)),
            address: Some(Ipv4Addr::from_bits(address).into()),
            collection: Some(collection.to_owned()),
            op: Some("get"),
        };
        top.add(labels, Keys::one(key.as_bytes()), Totals { requests: 1, ..Totals::default() });
    }

    fn requests(report: &TopReport) -> u64 {
        report.usage.iter().map(|entry| entry.totals.requests).sum()
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_covers_the_current_and_the_previous_window() {
        let top = Top::new();
        for (seconds, expected) in
            [(4, (4_000, 1)), (8, (12_000, 2)), (9, (11_000, 1)), (60, (10_000, 0))]
        {
            get(&top, 1, "c", "k");
            advance(Duration::from_secs(seconds)).await;
            let report = top.report();
            assert_eq!((report.window_ms, requests(&report)), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn excess_clients_lose_their_labels_one_by_one_but_still_count() {
        let top = Top::new();
        (0..1000).for_each(|address| get(&top, address, "fleet", "k"));
        (0..1000).for_each(|number| get(&top, 1, &number.to_string(), "k"));
        (2..1002).for_each(|address| get(&top, address, "late", "k"));
        for number in 0..1000 {
            let labels = Labels { principal: Some(number.to_string()), ..Labels::default() };
            top.add(labels, Keys::Unknown, Totals { requests: 1, ..Totals::default() });
        }

        let report = top.report();
        assert_eq!((report.usage.len(), requests(&report)), (ENTRIES_MAX + 1, 4000));
        let sums = report.usage.iter().filter(|entry| entry.totals.requests > 1).map(|entry| {
            let activity::Labels { principal, address, collection, .. } = &entry.labels;
            (principal.is_some(), address.as_deref(), collection.as_deref(), entry.totals.requests)
        });
        let expected = [
            (false, None, None, 1000 - 31),
            (true, None, None, 1000 - 47),
            (true, None, Some("fleet"), 1000 - 384),
            (true, Some("0.0.0.1"), None, 1000 - 47),
        ];
        assert_eq!(sums.collect::<Vec<_>>(), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_window_of_the_longest_names_takes_under_600_kib() {
        let top = Top::new();
        let used = allocation_counter::measure(|| {
            for number in 0..10_000 {
                get(&top, number, &format!("{number:0255}"), &format!("{number:01500}"));
            }
        });
        assert!(used.bytes_max < 600 << 10, "{used:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_hot_key_is_found_and_keys_with_one_request_are_not() {
        let top = Top::new();
        for number in 0..20_000 {
            let is_hot = number >= 10_000 && number % 2 == 0;
            get(&top, 1, "c", &if is_hot { "hot".to_owned() } else { number.to_string() });
        }

        let [hot] = &top.report().keys[..] else { panic!("{:?}", top.report().keys) };
        assert_eq!(hot.key, "hot");
        assert!((3500..6500).contains(&hot.requests), "{hot:?}");
    }
}
