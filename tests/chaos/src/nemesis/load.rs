//! Faults that limit a node's CPU or memory, or skew its clock.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::sleep;

use super::Injected;
use crate::clock::WallClock;
use crate::member::ExitKind;
use crate::plan::NODES;
use crate::shell;
use crate::testbed::Testbed;

const HOGS: usize = 8;
/// The CPU quota, in milliseconds per 100 ms.
const STARVED_MS: std::ops::Range<u64> = 3..15;
const LIMIT: &str = "memory.limit_in_bytes";
const SQUEEZE_INTERVAL: Duration = Duration::from_millis(50);
/// The tolerance when comparing log timestamps with the configured skew.
const NEAR_SECONDS: u64 = 60;
const HOUR: i64 = 3_600;

/// Processes that run busy loops. Dropping this kills them.
struct Hogs(Vec<Child>);

impl Testbed {
    pub(super) async fn starve(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let group = self.sandbox.cgroup("cpu", n);
        let quota = rng.random_range(STARVED_MS) * 1_000;
        let before = throttled(&group);
        write(&group, "cpu.cfs_quota_us", &quota.to_string())?;
        sleep(hold).await;
        write(&group, "cpu.cfs_quota_us", "-1")?;
        match throttled(&group) > before {
            true => Ok(format!("{} {quota}us", self.names(&[n]))),
            false => Err("the node was not throttled".to_owned()),
        }
    }

    pub(super) async fn let_hogs_in(&self, hold: Duration) -> Injected {
        let hogs = Hogs::start()?;
        sleep(hold).await;
        let running = hogs.running();
        drop(hogs);
        match running {
            HOGS => Ok(format!("{HOGS} processes")),
            fewer => Err(format!("only {fewer} of {HOGS} hogs ran")),
        }
    }

    /// Limits a node's memory to its current usage. The kernel may kill it if it needs more.
    pub(super) async fn take_memory(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let group = self.sandbox.cgroup("memory", n);
        self.member(n).expect(&[ExitKind::Signal(Signal::SIGKILL)]);
        let failures = number(&group, "memory.failcnt");
        let (start, mut rejected) = (Instant::now(), false);
        while start.elapsed() < hold && !rejected {
            // The write fails if usage has grown and the kernel cannot reclaim it. The next
            // iteration retries with the new usage.
            let _again = write(&group, LIMIT, &number(&group, "memory.usage_in_bytes").to_string());
            sleep(SQUEEZE_INTERVAL).await;
            rejected = number(&group, "memory.failcnt") > failures;
        }
        sleep(hold.saturating_sub(start.elapsed())).await;
        write(&group, LIMIT, "-1")?;
        match rejected {
            true => Ok(self.names(&[n])),
            false => Err("the node did not hit its memory limit".to_owned()),
        }
    }

    /// Restarts a node with a skewed clock, makes the clock jump, and restarts the node with the
    /// real time.
    pub(super) async fn skew(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        // A majority of each group's voters must have correct clocks. Two skewed nodes could end up
        // in a new group of three.
        let could_meet = self.slow.is_some() && self.replicas < NODES;
        let _still = if could_meet { Some(self.pause_resharding().await?) } else { None };
        let is_tolerated = |n: &usize| self.slow.is_none_or(|slow| self.is_minority(&[slow, *n]));
        let other = self.others(rng, self.slow.as_slice()).into_iter().find(is_tolerated);
        let n = other.or(self.slow).ok_or("no node")?;
        let member = self.member(n);
        let clock = WallClock::of(member)?;
        let [first, second] = [(); 2].map(|()| rng.random_range(-24 * HOUR..=24 * HOUR));
        clock.set(first)?;
        member.set_environment(clock.environment());
        let logged = member.node.log().len();
        let restarted = self.restart(&[n], hold / 8).await;
        sleep(hold / 2).await;
        clock.set(second)?;
        sleep(hold / 2 + Duration::from_secs(2)).await;
        member.set_environment(Vec::new());
        restarted?;
        self.restart(&[n], Duration::ZERO).await?;
        let shown = skews(member.node.log().get(logged..).unwrap_or_default())?;
        let seen = |set: i64| shown.iter().any(|skew| skew.abs_diff(set) < NEAR_SECONDS);
        match seen(first) && seen(second) {
            true => Ok(format!("{} {first}s {second}s", self.names(&[n]))),
            false => {
                Err(format!("expected skews {first} and {second}, but the log shows {shown:?}"))
            }
        }
    }
}

/// Returns how many seconds each timestamp in a log is ahead of the current time.
fn skews(log: &str) -> Result<Vec<i64>, String> {
    let first_words = log.lines().filter_map(|line| line.split_whitespace().next());
    let times: Vec<_> = first_words.filter(|w| w.ends_with('Z') && w.contains('T')).collect();
    let read = shell::feed(&["date", "-u", "-f", "-", "+%s"], &times.join("\n"))?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.map_or(0, |now| i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    Ok(read.lines().filter_map(|line| Some(line.parse::<i64>().ok()? - now)).collect())
}

impl Hogs {
    fn start() -> Result<Self, String> {
        let mut hogs = Self(Vec::new());
        for _ in 0..HOGS {
            let hog = Command::new("sh")
                .args(["-c", "while :; do :; done"])
                .stdin(Stdio::null())
                .spawn()
                .map_err(|error| format!("sh: {error}"))?;
            hogs.0.push(hog);
        }
        Ok(hogs)
    }

    fn running(&self) -> usize {
        self.0.iter().filter(|hog| tests::process::is_running(hog.id())).count()
    }
}

impl Drop for Hogs {
    fn drop(&mut self) {
        for hog in &mut self.0 {
            let _gone = hog.kill();
            let _ended = hog.wait();
        }
    }
}

fn throttled(group: &Path) -> u64 {
    let text = fs::read_to_string(group.join("cpu.stat")).unwrap_or_default();
    let count = text.lines().find_map(|line| line.strip_prefix("nr_throttled "));
    count.and_then(|count| count.trim().parse().ok()).unwrap_or(0)
}

fn number(group: &Path, file: &str) -> u64 {
    let text = fs::read_to_string(group.join(file)).unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

fn write(group: &Path, file: &str, text: &str) -> Result<(), String> {
    let path = group.join(file);
    fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
}
