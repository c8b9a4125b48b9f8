//! Counts successes, failures and latencies by action.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::latency::Latencies;
use crate::target::Failure;
use crate::workload::Action;

/// The results of all calls of a run.
#[derive(Clone, Debug)]
pub struct Tally<F> {
    /// The results by action.
    pub calls: BTreeMap<Action, Calls>,
    /// The number of failures by kind.
    pub failures: BTreeMap<String, u64>,
    /// The first failure.
    pub example: Option<F>,
    /// The number of calls that were due at a fixed rate, but never started.
    pub missed: u64,
}

/// The results of the calls of one action.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    /// Latencies of the successful calls.
    pub ok: Latencies,
    /// The number of failed calls.
    pub failed: u64,
}

impl<F> Default for Tally<F> {
    fn default() -> Self {
        Self { calls: BTreeMap::new(), failures: BTreeMap::new(), example: None, missed: 0 }
    }
}

impl<F: Failure> Tally<F> {
    /// Records the result of one call.
    pub fn record(&mut self, action: Action, took: Duration, done: Result<(), F>) {
        let calls = self.calls.entry(action).or_default();
        match done {
            Ok(()) => calls.ok.record(took),
            Err(failure) => {
                calls.failed += 1;
                *self.failures.entry(failure.kind()).or_default() += 1;
                self.example.get_or_insert(failure);
            }
        }
    }
}

impl<F> Tally<F> {
    /// Successful calls.
    pub fn ok(&self) -> u64 {
        self.calls.values().map(|calls| calls.ok.count()).sum()
    }

    /// Failed calls.
    pub fn failed(&self) -> u64 {
        self.calls.values().map(|calls| calls.failed).sum()
    }

    /// Latencies of the successful calls of all actions.
    pub fn latencies(&self) -> Latencies {
        let mut all = Latencies::default();
        self.calls.values().for_each(|calls| all.merge(&calls.ok));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_counted_by_kind_and_not_as_times() {
        let took = Duration::from_millis(1);
        let failed = |kind: &str| Err(kind.to_owned());
        let mut tally = Tally::default();
        tally.record(Action::Put, took, Ok(()));
        tally.record(Action::Put, took, failed("busy"));
        tally.record(Action::Get, took, failed("busy"));
        tally.record(Action::Get, took, failed("no leader"));
        assert_eq!((tally.ok(), tally.failed()), (1, 3));
        assert_eq!(tally.latencies().count(), 1);
        assert_eq!((tally.calls[&Action::Put].failed, tally.calls[&Action::Get].failed), (1, 2));
        let kinds: Vec<_> = tally.failures.iter().map(|(kind, n)| format!("{kind} {n}")).collect();
        assert_eq!(kinds, ["busy 2", "no leader 1"]);
        assert_eq!(tally.example.as_deref(), Some("busy"));
    }
}
