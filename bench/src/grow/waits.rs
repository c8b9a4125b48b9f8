//! Measures how long calls wait while their shard moves to another group.
//!
//! A shard's handover lasts from the last response of its old group to the first response of its
//! new group. Its wait is the longest of its calls that overlap the handover. The control is the
//! same measurement, over the same time, on a shard that does not move. Few calls span the whole
//! freeze, so its length is also read from the targets' logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use load::{Connection, Latencies, Operation, Target};
use parking_lot::Mutex;

use crate::grpc::{Nodes, ToNode, WRONG_VALUE};

/// A successful call, including its retries.
#[derive(Clone, Copy)]
pub(super) struct Call {
    shard: u32,
    group: u32,
    begun: Instant,
    ended: Instant,
}

/// Wraps a target or a connection, and records each call.
pub(super) struct Recorded<T> {
    pub(super) inner: T,
    pub(super) calls: Arc<Mutex<Vec<Call>>>,
    /// The number of other nodes on which a failed call is retried.
    pub(super) retries: usize,
}

impl Target for Recorded<Nodes> {
    type Connection = Recorded<ToNode>;

    async fn connect(&self) -> Result<Self::Connection, String> {
        let inner = self.inner.connect().await?;
        Ok(Recorded { inner, calls: Arc::clone(&self.calls), retries: self.retries })
    }
}

impl Connection for Recorded<ToNode> {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let (begun, mut retries) = (Instant::now(), 0);
        let headers = loop {
            match self.inner.send(operation, retries).await {
                Err(why) if retries < self.retries && why != WRONG_VALUE => retries += 1,
                response => break response?,
            }
        };
        let number = |name| headers.get(name)?.to_str().ok()?.parse().ok();
        let (shard, group) = number("rdb-shard")
            .zip(number("rdb-group"))
            .ok_or("the response names no shard or group")?;
        self.calls.lock().push(Call { shard, group, begun, ended: Instant::now() });
        Ok(())
    }
}

/// One sample of each measurement per shard and round.
#[derive(Default)]
pub(super) struct Waits {
    moving: WaitStats,
    staying: WaitStats,
    /// One sample per move: from the freeze request until the activation is visible.
    pauses: Latencies,
}

#[derive(Default)]
struct WaitStats {
    handover: Latencies,
    /// The longest call of the whole round.
    round: Latencies,
    /// The longest gap between responses. Clients that wait for one shard send nothing to others.
    silence: Latencies,
}

impl Waits {
    /// Adds the calls of one round, which must be ordered by their end.
    pub(super) fn add(&mut self, calls: impl Iterator<Item = Call>) {
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        calls.for_each(|call| shards.entry(call.shard).or_default().push(call));
        let (moving, staying): (Vec<_>, Vec<_>) =
            shards.values().partition(|calls| handover(calls).is_some());
        staying.iter().for_each(|calls| self.staying.add(calls));
        let mut controls = staying.iter().cycle();
        for (calls, time) in moving.iter().filter_map(|calls| Some((calls, handover(calls)?))) {
            self.moving.add(calls);
            self.moving.handover.record(longest(calls, time).unwrap_or_default());
            let control = controls.by_ref().take(staying.len()).find_map(|it| longest(it, time));
            control.into_iter().for_each(|wait| self.staying.handover.record(wait));
        }
    }

    /// Adds the freeze durations from one node's log, in text or JSON format.
    pub(super) fn add_pauses(&mut self, log: &str) {
        let number =
            |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).find_map(|it| it.parse().ok());
        for ms in log.split("paused_ms").skip(1).filter_map(number) {
            self.pauses.record(Duration::from_millis(ms));
        }
    }

    pub(super) fn print(&self) {
        println!("SHARD    LONGEST            SAMPLES  P50 MS  P99 MS  MAX MS");
        let line = |shard: &str, what: &str, times: &Latencies| {
            let [p50, p99, max] = [50.0, 99.0, 100.0]
                .map(|at| times.percentile(at).unwrap_or_default().as_secs_f64() * 1e3);
            let samples = times.count();
            println!("{shard:<8} {what:<18} {samples:>7} {p50:>7.1} {p99:>7.1} {max:>7.1}");
        };
        line("moving", "freeze of a move", &self.pauses);
        for (shard, it) in [("moving", &self.moving), ("staying", &self.staying)] {
            line(shard, "call at handover", &it.handover);
            line(shard, "call of the round", &it.round);
            line(shard, "response gap", &it.silence);
        }
    }
}

impl WaitStats {
    fn add(&mut self, calls: &[Call]) {
        self.round.record(calls.iter().map(|it| it.ended - it.begun).max().unwrap_or_default());
        let gaps = calls.iter().zip(calls.iter().skip(1)).map(|(it, next)| next.ended - it.ended);
        self.silence.record(gaps.max().unwrap_or_default());
    }
}

/// Returns the start and end of a shard's handover, or `None` if the shard did not move.
fn handover(calls: &[Call]) -> Option<(Instant, Instant)> {
    let old = calls.first()?.group;
    let first = calls.iter().find(|call| call.group != old)?.ended;
    let last = calls.iter().rfind(|call| call.group == old)?.ended;
    // A response from the old group may arrive late.
    Some((last.min(first), last.max(first)))
}

fn longest(calls: &[Call], (from, to): (Instant, Instant)) -> Option<Duration> {
    let overlapping = calls.iter().filter(|call| call.begun <= to && call.ended >= from);
    overlapping.map(|call| call.ended - call.begun).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_that_overlap_a_handover_are_its_wait() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let moving = [(7, 1, 0, 90), (7, 1, 95, 100), (7, 3, 130, 140), (7, 3, 105, 145)];
        let staying = [(8, 1, 0, 80), (9, 1, 110, 113), (9, 1, 150, 220)];
        let mut waits = Waits::default();
        waits.add(moving.into_iter().chain(staying).map(|(shard, group, begun, ended)| Call {
            shard,
            group,
            begun: start + ms(begun),
            ended: start + ms(ended),
        }));
        let maxima =
            |it: WaitStats| [it.handover, it.round, it.silence].map(|it| it.max().unwrap());
        assert_eq!(maxima(waits.moving), [40, 90, 40].map(ms));
        assert_eq!(maxima(waits.staying), [3, 80, 107].map(ms));
    }
}
