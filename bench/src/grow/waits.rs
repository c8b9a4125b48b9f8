//! Waits: how long does a row wait while its shard changes groups?
//!
//! A shard's hand-over lies between the last answer of its old group and the first of its new
//! one. Its wait is the longest of its calls that overlap that time. The control is the same
//! figure, over the same time, of one shard that stays. Few calls meet the whole freeze, so
//! its length is also taken from the logs of the targets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use load::{Connection, Latencies, Operation, Target};
use parking_lot::Mutex;

use crate::grpc::{Nodes, ToNode, WRONG_ANSWER};

/// A call that was answered, with all its attempts.
#[derive(Clone, Copy)]
pub(super) struct Call {
    shard: u32,
    group: u32,
    begun: Instant,
    ended: Instant,
}

/// Nodes, or a connection to them, that note each call.
pub(super) struct Recorded<T> {
    pub(super) inner: T,
    pub(super) calls: Arc<Mutex<Vec<Call>>>,
    /// At how many other nodes a failed call is tried again.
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
            match self.inner.ask(operation, retries).await {
                Err(why) if retries < self.retries && why != WRONG_ANSWER => retries += 1,
                answer => break answer?,
            }
        };
        let number = |name| headers.get(name)?.to_str().ok()?.parse().ok();
        let (shard, group) =
            number("rdb-shard").zip(number("rdb-group")).ok_or("no route named")?;
        self.calls.lock().push(Call { shard, group, begun, ended: Instant::now() });
        Ok(())
    }
}

/// One sample of each figure per shard and round.
#[derive(Default)]
pub(super) struct Waits {
    moving: Figures,
    staying: Figures,
    /// One per move: from asking for the freeze until the activation is visible.
    pauses: Latencies,
}

#[derive(Default)]
struct Figures {
    hand_over: Latencies,
    /// The longest call of the whole round.
    round: Latencies,
    /// The longest time between two answers: clients that wait for one shard ask for no other.
    silence: Latencies,
}

impl Waits {
    /// Takes in the calls of one round, in the order in which they ended.
    pub(super) fn add(&mut self, calls: impl Iterator<Item = Call>) {
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        calls.for_each(|call| shards.entry(call.shard).or_default().push(call));
        let (moving, staying): (Vec<_>, Vec<_>) =
            shards.values().partition(|calls| hand_over(calls).is_some());
        staying.iter().for_each(|calls| self.staying.add(calls));
        let mut controls = staying.iter().cycle();
        for (calls, time) in moving.iter().filter_map(|calls| Some((calls, hand_over(calls)?))) {
            self.moving.add(calls);
            self.moving.hand_over.record(longest(calls, time).unwrap_or_default());
            let control = controls.by_ref().take(staying.len()).find_map(|it| longest(it, time));
            control.into_iter().for_each(|wait| self.staying.hand_over.record(wait));
        }
    }

    /// Takes in the moves of one node's log, be that text or JSON.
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
            line(shard, "call at hand-over", &it.hand_over);
            line(shard, "call of the round", &it.round);
            line(shard, "time unanswered", &it.silence);
        }
    }
}

impl Figures {
    fn add(&mut self, calls: &[Call]) {
        self.round.record(calls.iter().map(|it| it.ended - it.begun).max().unwrap_or_default());
        let gaps = calls.iter().zip(calls.iter().skip(1)).map(|(it, next)| next.ended - it.ended);
        self.silence.record(gaps.max().unwrap_or_default());
    }
}

/// From when to when the shard of these calls changed groups. `None`: it stayed.
fn hand_over(calls: &[Call]) -> Option<(Instant, Instant)> {
    let old = calls.first()?.group;
    let first = calls.iter().find(|call| call.group != old)?.ended;
    let last = calls.iter().rfind(|call| call.group == old)?.ended;
    // An answer of the old group may arrive late.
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
    fn only_calls_that_overlap_a_hand_over_are_its_wait() {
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
        let maxima = |it: Figures| [it.hand_over, it.round, it.silence].map(|it| it.max().unwrap());
        assert_eq!(maxima(waits.moving), [40, 90, 40].map(ms));
        assert_eq!(maxima(waits.staying), [3, 80, 107].map(ms));
    }
}
