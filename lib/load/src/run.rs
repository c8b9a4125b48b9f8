//! Drives concurrent clients for a fixed time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::pace::{Arrivals, Pace, Schedule};
use crate::tally::Tally;
use crate::target::{Connection, FailureOf, Target};
use crate::workload::{Generator, Workload};

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The calls that the clients make.
    pub workload: Workload,
    /// The number of concurrent clients.
    pub clients: u32,
    /// When the clients start their calls.
    pub pace: Pace,
    /// The length of the warm-up, during which only failures are counted.
    pub warmup: Duration,
    /// The length of the measured period, which follows the warm-up.
    pub time: Duration,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult<F> {
    /// The counts and latencies of the calls.
    pub tally: Tally<F>,
    /// The actual length of the measured period.
    pub elapsed: Duration,
}

impl<F> RunResult<F> {
    /// Successful calls per second.
    #[expect(clippy::cast_precision_loss, reason = "a run makes far fewer than 2^52 calls")]
    pub fn per_second(&self) -> f64 {
        self.tally.ok() as f64 / self.elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
    }
}

/// A handle to follow the progress of a run, or to stop it.
#[derive(Debug, Default)]
pub struct Watch {
    stopped: AtomicBool,
    done: AtomicU64,
}

impl Watch {
    /// How many calls have ended.
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Stops the run early.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

/// Connects all clients, then runs the workload until the time is up.
///
/// # Errors
///
/// If a client cannot connect. No call has been made in that case.
pub async fn run<T: Target>(
    target: &T,
    plan: &Plan,
    watch: &Arc<Watch>,
) -> Result<RunResult<FailureOf<T>>, FailureOf<T>> {
    let mut connections = Vec::new();
    for _ in 0..plan.clients {
        connections.push(target.connect().await?);
    }

    let start = Instant::now();
    let from = start + plan.warmup;
    let ends = from + plan.time;
    let arrivals = Arrivals::new(&plan.pace, start, SmallRng::seed_from_u64(rand::random()));
    let schedule = arrivals.map(|arrivals| {
        let watch = Arc::clone(watch);
        Schedule::begin(arrivals, ends, move || watch.is_stopped())
    });

    let generator = Arc::new(Generator::new(&plan.workload));
    let tally = Arc::new(Mutex::new(Tally::default()));
    let mut clients = JoinSet::new();
    for connection in connections {
        let client = Client {
            connection,
            generator: Arc::clone(&generator),
            rng: SmallRng::seed_from_u64(rand::random()),
            pace: plan.pace.clone(),
            schedule: schedule.clone(),
            watch: Arc::clone(watch),
            tally: Arc::clone(&tally),
            from,
            ends,
        };
        clients.spawn(client.drive());
    }

    while let Some(ended) = clients.join_next().await {
        ended.expect("no client panics or is cancelled");
    }
    let mut tally = std::mem::take(&mut *tally.lock());
    tally.missed = schedule.map_or(0, |schedule| schedule.left());
    let elapsed = Instant::now().min(ends).saturating_duration_since(from);
    Ok(RunResult { tally, elapsed })
}

struct Client<C: Connection> {
    connection: C,
    generator: Arc<Generator>,
    rng: SmallRng,
    pace: Pace,
    schedule: Option<Arc<Schedule>>,
    watch: Arc<Watch>,
    /// Shared by all clients, because a thousand tallies would not fit into the CPU cache.
    tally: Arc<Mutex<Tally<C::Failure>>>,
    from: Instant,
    ends: Instant,
}

impl<C: Connection> Client<C> {
    async fn drive(mut self) {
        while let Some(begun) = self.begin().await {
            let operation = self.generator.draw(&mut self.rng);
            let done = self.connection.call(&operation).await;
            let ended = Instant::now();
            self.watch.done.fetch_add(1, Ordering::Relaxed);
            if done.is_err() || self.counts(begun, ended) {
                self.tally.lock().record(operation.action, ended - begun, done);
            }
        }
    }

    /// In a closed loop, a call counts if it ended in the measured period. At a fixed
    /// rate it counts if it was due in it, or the slowest calls would be left out.
    fn counts(&self, begun: Instant, ended: Instant) -> bool {
        let decides = if self.schedule.is_some() { begun } else { ended };
        (self.from..self.ends).contains(&decides)
    }

    /// Waits until the next call is due, and returns its start time, or `None` once time is up.
    async fn begin(&mut self) -> Option<Instant> {
        if let Pace::Closed { think } = &self.pace
            && !think.is_empty()
        {
            let think = self.rng.random_range(think.clone());
            sleep(think.min(self.ends.saturating_duration_since(Instant::now()))).await;
        }
        match &self.schedule {
            Some(schedule) => schedule.next().await,
            None => {
                let now = Instant::now();
                (now < self.ends && !self.watch.is_stopped()).then_some(now)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::{Action, Mix, Operation, Spread};

    /// A target with a fixed latency, on which every `fails_one_in`-th call fails.
    #[derive(Clone)]
    struct Slow {
        takes: Duration,
        calls: u32,
        fails_one_in: u32,
    }

    impl Target for Slow {
        type Connection = Self;

        async fn connect(&self) -> Result<Self, String> {
            Ok(self.clone())
        }
    }

    impl Connection for Slow {
        type Failure = String;

        async fn call(&mut self, _: &Operation) -> Result<(), String> {
            sleep(self.takes).await;
            self.calls += 1;
            match self.fails_one_in {
                0 => Ok(()),
                one_in if self.calls.is_multiple_of(one_in) => Err("tired".to_owned()),
                _ => Ok(()),
            }
        }
    }

    fn plan(clients: u32, pace: Pace) -> Plan {
        let mix = Mix::only(Action::Put);
        let (keys, spread, collections, value_bytes) = (10, Spread::Uniform, 1, 10);
        Plan {
            workload: Workload { mix, keys, spread, collections, value_bytes },
            clients,
            pace,
            warmup: Duration::ZERO,
            time: Duration::from_millis(400),
        }
    }

    fn slow(millis: u64) -> Slow {
        Slow { takes: Duration::from_millis(millis), calls: 0, fails_one_in: 0 }
    }

    #[tokio::test]
    async fn in_a_closed_loop_a_slow_target_gets_fewer_calls() {
        let ran = run(&slow(100), &plan(2, Pace::at_once()), &Arc::default()).await.unwrap();
        assert!((2..=8).contains(&ran.tally.ok()), "{}", ran.tally.ok());
        assert!(ran.tally.latencies().percentile(1.0) >= Some(Duration::from_millis(90)));
    }

    #[tokio::test]
    async fn at_a_fixed_rate_calls_that_wait_for_a_client_are_slow_and_none_is_left_out() {
        let ran = run(&slow(100), &plan(2, Pace::Open { rate: 100.0 }), &Arc::default()).await;
        let tally = ran.unwrap().tally;
        // Forty were due, and two clients can do eight.
        assert_eq!(tally.ok() + tally.missed, 40);
        assert!(tally.missed >= 30, "{}", tally.missed);
        assert!(tally.latencies().max() >= Some(Duration::from_millis(300)));
    }

    #[tokio::test]
    async fn failures_are_counted_and_a_run_can_be_stopped() {
        let watch = Arc::new(Watch::default());
        let mut target = slow(1);
        target.fails_one_in = 2;
        let long = Plan { time: Duration::from_secs(600), ..plan(1, Pace::at_once()) };
        let stop = async {
            while watch.done() < 20 {
                sleep(Duration::from_millis(5)).await;
            }
            watch.stop();
        };
        let (ran, ()) = tokio::join!(run(&target, &long, &watch), stop);
        let tally = ran.unwrap().tally;
        assert!(tally.failed() >= 10 && tally.failed().abs_diff(tally.ok()) <= 1, "{tally:?}");
    }

    #[tokio::test]
    async fn clients_with_think_time_make_fewer_calls() {
        let think = Duration::from_millis(90)..Duration::from_millis(110);
        let ran = run(&slow(1), &plan(4, Pace::Closed { think }), &Arc::default()).await.unwrap();
        assert!((8..=20).contains(&ran.tally.ok()), "{}", ran.tally.ok());
    }
}
