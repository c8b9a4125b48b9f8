//! Records writes and their outcomes, and checks the cluster's data against them.
//!
//! There are two kinds of writes. An *append* adds a unique token to the value under a key, and is
//! retried with the same request id until a node acknowledges it. A *single put* puts a unique
//! value under a key of its own, and is never retried.
//!
//! # What must hold
//!
//! * An acknowledged token occurs, exactly once.
//! * No other token occurs twice, and none that was never sent.
//! * Tokens of one writer occur in the order in which it sent them.
//! * A read that began after an acknowledgement shows the acknowledged token.
//! * A single put that was acknowledged is there; one that was rejected as not applied
//!   is not, now or later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};

use crate::client::Client;
use crate::command::Command;
use crate::deadline::until;
use crate::response::Effect;

const READ_MAX: Duration = Duration::from_secs(30);
const READS_AT_ONCE: usize = 32;
const FAILURES_SHOWN: usize = 5;
const BROKEN_SHOWN: usize = 10;

/// The writes that were sent, and their outcomes.
#[derive(Debug)]
pub struct WriteLog {
    collection: String,
    state: Mutex<WriteLogState>,
}

#[derive(Debug, Default)]
struct WriteLogState {
    // By key, then token: whether it was acknowledged.
    appends: BTreeMap<String, BTreeMap<Token, bool>>,
    single_puts: BTreeMap<String, Effect>,
    acknowledgements: Vec<Acknowledgement>,
    broken: Vec<String>,
    failures: usize,
    last_failure: String,
    reads: usize,
    retries: usize,
}

/// What one append adds: unique, and ordered within its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token {
    /// The writer that appends the token.
    pub writer: u32,
    /// The sequence number within that writer.
    pub number: u32,
}

/// The acknowledgement of a write.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement {
    /// When.
    pub at: Instant,
    /// By which group.
    pub group: u32,
}

/// The numbers of operations that were checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckSummary {
    /// Appends that were acknowledged.
    pub acknowledged: usize,
    /// Appends whose outcome is unknown.
    pub unknown: usize,
    /// Single puts that were rejected and did not happen.
    pub refused: usize,
    /// Reads that were compared.
    pub reads: usize,
    /// Appends that had to be sent again.
    pub retries: usize,
}

impl Token {
    fn parse(text: &str) -> Option<Self> {
        let (writer, number) = text.strip_prefix('w')?.split_once('.')?;
        Some(Self { writer: writer.parse().ok()?, number: number.parse().ok()? })
    }

    /// The bytes that are appended.
    pub fn text(self) -> String {
        format!("w{}.{};", self.writer, self.number)
    }
}

impl WriteLog {
    /// An empty write log of one collection.
    pub fn new(collection: &str) -> Self {
        Self { collection: collection.to_owned(), state: Mutex::default() }
    }

    /// The collection.
    pub fn collection(&self) -> &str {
        &self.collection
    }

    /// Records an append before it is sent.
    pub fn attempt(&self, key: &str, token: Token) {
        self.state().appends.entry(key.to_owned()).or_default().insert(token, false);
    }

    /// Records that an append was acknowledged, after `sent` attempts.
    pub fn acknowledged(&self, key: &str, token: Token, group: u32, sent: usize) {
        let at = Instant::now();
        let mut state = self.state();
        state.appends.entry(key.to_owned()).or_default().insert(token, true);
        state.acknowledgements.push(Acknowledgement { at, group });
        state.retries += sent.saturating_sub(1);
    }

    /// Records why a request failed.
    pub fn failed(&self, why: String) {
        let mut state = self.state();
        state.failures += 1;
        if state.failures <= FAILURES_SHOWN {
            eprintln!("       failed: {why}");
        }
        state.last_failure = why;
    }

    /// The reason for the most recent failure.
    pub fn last_failure(&self) -> String {
        self.state().last_failure.clone()
    }

    /// Records the outcome of a single put.
    pub fn single_put(&self, key: &str, effect: Effect) {
        self.state().single_puts.insert(key.to_owned(), effect);
    }

    /// How many single puts there were, and which of them were not acknowledged. A single put is
    /// sent once, so each of these is a request that failed for its client.
    pub fn single_puts(&self) -> (usize, Vec<(String, Effect)>) {
        let state = self.state();
        let failed = state.single_puts.iter().filter(|(_, effect)| **effect != Effect::Done);
        (state.single_puts.len(), failed.map(|(key, effect)| (key.clone(), *effect)).collect())
    }

    /// Records a violated guarantee.
    pub fn broken(&self, what: String) {
        self.state().broken.push(what);
    }

    /// The tokens that a read of `key` that begins now must show.
    pub fn must_show(&self, key: &str) -> Vec<Token> {
        let state = self.state();
        let tokens = state.appends.get(key).into_iter().flatten();
        tokens.filter(|(_, acknowledged)| **acknowledged).map(|(token, _)| *token).collect()
    }

    /// Compares a read with the tokens it had to show when it began.
    pub fn read(&self, key: &str, value: &str, must_show: &[Token], by: &str) {
        let found = tokens(value);
        let mut state = self.state();
        state.reads += 1;
        for token in must_show.iter().filter(|token| !found.contains(token)) {
            state.broken.push(format!(
                "a read of {key} from {by} began after {} was acknowledged and lacks it",
                token.text()
            ));
        }
    }

    /// How many appends were acknowledged so far.
    pub fn count(&self) -> usize {
        self.state().acknowledgements.len()
    }

    /// The longest time after `from` in which nothing was acknowledged, by group. `between`
    /// measures the time from one instant to a later one.
    pub fn longest_gaps(
        &self,
        from: Instant,
        between: impl Fn(Instant, Instant) -> Duration,
    ) -> BTreeMap<u32, Duration> {
        let mut last: BTreeMap<u32, Instant> = BTreeMap::new();
        let mut gaps: BTreeMap<u32, Duration> = BTreeMap::new();
        let mut acknowledgements = self.state().acknowledgements.clone();
        acknowledgements.sort_by_key(|acknowledgement| acknowledgement.at);
        for Acknowledgement { at, group } in acknowledgements {
            let before = last.insert(group, at).unwrap_or(from).max(from);
            let gap = gaps.entry(group).or_default();
            *gap = (*gap).max(between(before, at));
        }
        gaps
    }

    /// Reads everything back through `clients` and compares.
    pub async fn verify(&self, clients: &[Client]) -> CheckSummary {
        let (appends, single_puts) = {
            let state = self.state();
            (state.appends.clone(), state.single_puts.clone())
        };
        let mut turn = clients.iter().cycle();
        for (key, sent) in &appends {
            let client = turn.next().expect("there is a client");
            let value = self.value(client, key).await;
            self.check_appends(key, &value, sent);
        }
        stream::iter(single_puts.iter().zip(turn))
            .for_each_concurrent(READS_AT_ONCE, |((key, effect), client)| async move {
                let value = self.value(client, key).await;
                self.check_single_put(key, &value, *effect);
            })
            .await;
        self.verdict()
    }

    fn check_appends(&self, key: &str, value: &str, sent: &BTreeMap<Token, bool>) {
        let mut seen = BTreeSet::new();
        let mut last: BTreeMap<u32, u32> = BTreeMap::new();
        let mut broken = Vec::new();
        for text in value.split_terminator(';') {
            let Some(token) = Token::parse(text).filter(|token| sent.contains_key(token)) else {
                broken.push(format!("{key} holds {text:?}, which was never appended"));
                continue;
            };
            if !seen.insert(token) {
                broken.push(format!("{key} holds {text} twice"));
            }
            let before = last.insert(token.writer, token.number);
            if before.is_some_and(|before| before > token.number) {
                broken.push(format!("{key} holds {text} after a later one of its writer"));
            }
        }
        for (token, _) in sent.iter().filter(|(token, done)| **done && !seen.contains(token)) {
            broken.push(format!("{key} lacks {}, which was acknowledged", token.text()));
        }
        self.state().broken.extend(broken);
    }

    fn check_single_put(&self, key: &str, value: &str, effect: Effect) {
        match effect {
            Effect::Done if value.is_empty() => {
                self.broken(format!("{key} was acknowledged and is not there"));
            }
            Effect::None if !value.is_empty() => {
                self.broken(format!("{key} was rejected as not applied and is there"));
            }
            Effect::Done | Effect::None | Effect::Unknown => {}
        }
    }

    fn verdict(&self) -> CheckSummary {
        let state = self.state();
        let broken = &state.broken;
        let shown = broken.iter().take(BROKEN_SHOWN).cloned().collect::<Vec<_>>().join("\n");
        assert!(broken.is_empty(), "{} violations, among them:\n{shown}", broken.len());
        let sent = || state.appends.values().flatten();
        let summary = CheckSummary {
            acknowledged: sent().filter(|(_, acknowledged)| **acknowledged).count(),
            unknown: sent().filter(|(_, acknowledged)| !**acknowledged).count(),
            refused: state.single_puts.values().filter(|effect| **effect == Effect::None).count(),
            reads: state.reads,
            retries: state.retries,
        };
        eprintln!("write log of {}: {summary:?}", self.collection);
        summary
    }

    async fn value(&self, client: &Client, key: &str) -> String {
        let command = Command::get_key(&self.collection, key);
        until(&format!("a read of {key} from {}", client.base()), READ_MAX, async || {
            let response = client.send(&command).await.map_err(|none| none.why)?;
            match response.status {
                200 => Ok(response.triple().value),
                status => Err(format!("{status}: {}", response.text())),
            }
        })
        .await
    }

    fn state(&self) -> MutexGuard<'_, WriteLogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn tokens(value: &str) -> BTreeSet<Token> {
    value.split_terminator(';').filter_map(Token::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Token = Token { writer: 1, number: 0 };
    const SECOND: Token = Token { writer: 1, number: 1 };

    fn broken(value: &str) -> Vec<String> {
        let write_log = WriteLog::new("c");
        write_log.attempt("k", FIRST);
        write_log.acknowledged("k", FIRST, 1, 1);
        write_log.attempt("k", SECOND);
        let sent = write_log.state().appends["k"].clone();
        write_log.check_appends("k", value, &sent);
        write_log.state().broken.clone()
    }

    #[test]
    fn check_accepts_acknowledged_appends_with_or_without_unknown_ones() {
        assert_eq!(broken("w1.0;"), [""; 0]);
        assert_eq!(broken("w1.0;w1.1;"), [""; 0]);
    }

    #[test]
    fn check_reports_lost_repeated_reordered_and_unsent_appends() {
        assert_eq!(broken("").len(), 1);
        assert_eq!(broken("w1.0;w1.0;").len(), 1);
        assert_eq!(broken("w1.1;w1.0;").len(), 1);
        assert_eq!(broken("w1.0;w9.9;").len(), 1);
        assert_eq!(broken("w1.0;rubbish").len(), 1);
    }

    #[test]
    fn a_read_must_show_what_was_acknowledged_before_it() {
        let write_log = WriteLog::new("c");
        write_log.attempt("k", FIRST);
        assert_eq!(write_log.must_show("k"), []);
        write_log.acknowledged("k", FIRST, 1, 1);
        let must_show = write_log.must_show("k");
        write_log.read("k", "w1.0;", &must_show, "n");
        assert!(write_log.state().broken.is_empty());
        write_log.read("k", "", &must_show, "n");
        assert_eq!(write_log.state().broken.len(), 1);
    }

    #[test]
    fn check_reports_single_puts_that_contradict_their_outcome() {
        let write_log = WriteLog::new("c");
        write_log.check_single_put("done", "v", Effect::Done);
        write_log.check_single_put("none", "", Effect::None);
        write_log.check_single_put("unknown", "v", Effect::Unknown);
        assert!(write_log.state().broken.is_empty());
        write_log.check_single_put("done", "", Effect::Done);
        write_log.check_single_put("none", "v", Effect::None);
        assert_eq!(write_log.state().broken.len(), 2);
    }

    #[test]
    fn gaps_are_measured_by_group_and_from_the_fault_on() {
        let write_log = WriteLog::new("c");
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        write_log.state().acknowledgements = vec![
            Acknowledgement { at: at(10), group: 1 },
            Acknowledgement { at: at(300), group: 1 },
            Acknowledgement { at: at(350), group: 1 },
            Acknowledgement { at: at(310), group: 2 },
        ];
        let gaps = write_log.longest_gaps(at(100), |from, to| to.saturating_duration_since(from));
        assert_eq!(gaps[&1], Duration::from_millis(200));
        assert_eq!(gaps[&2], Duration::from_millis(210));
    }
}
