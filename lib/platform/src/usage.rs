//! Reads this process's statistics from `/proc/self`. On macOS there are none.

use std::fs;

/// Clock ticks per second in `/proc`. Linux fixes this value, whatever the kernel's own tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// The statistics of this process.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The user and system CPU time.
    pub cpu_seconds: f64,
    /// The resident memory, including the cached pages of mapped files.
    pub resident_bytes: u64,
    /// The number of open file descriptors.
    pub descriptors: usize,
    /// The limit on file descriptors, if there is one.
    pub descriptors_max: Option<u64>,
    /// The number of threads.
    pub threads: u64,
    /// The time since the process started.
    pub age_seconds: f64,
}

impl Usage {
    /// Reads the statistics, or returns `None` if any are unavailable.
    pub fn read() -> Option<Self> {
        let stat = Stat::parse(&fs::read_to_string("/proc/self/stat").ok()?)?;
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let limits = fs::read_to_string("/proc/self/limits").ok()?;
        let uptime = fs::read_to_string("/proc/uptime").ok()?;
        let up_seconds: f64 = first_word(&uptime)?;
        Some(Self {
            cpu_seconds: stat.cpu_ticks as f64 / TICKS_PER_SECOND,
            resident_bytes: first_word::<u64>(after(&status, "VmRSS:")?)? * 1024,
            descriptors: fs::read_dir("/proc/self/fd").ok()?.count(),
            descriptors_max: first_word(after(&limits, "Max open files")?),
            threads: stat.threads,
            age_seconds: up_seconds - stat.start_ticks as f64 / TICKS_PER_SECOND,
        })
    }
}

/// The relevant fields of `/proc/self/stat`.
struct Stat {
    cpu_ticks: u64,
    threads: u64,
    start_ticks: u64,
}

impl Stat {
    fn parse(line: &str) -> Option<Self> {
        let field = |number| stat_field(line, number);
        let user = field(14)?;
        let system = field(15)?;
        Some(Self { cpu_ticks: user + system, threads: field(20)?, start_ticks: field(22)? })
    }
}

/// Returns a numeric field of `/proc/self/stat`, by its number in proc(5).
pub(crate) fn stat_field(line: &str, number: usize) -> Option<u64> {
    // The process name is field 2. It is in parentheses, and may contain anything.
    let (_, after_name) = line.rsplit_once(')')?;
    after_name.split_whitespace().nth(number - 3)?.parse().ok()
}

/// What follows `label` at the beginning of its line.
fn after<'t>(text: &'t str, label: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(label))
}

fn first_word<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_anything_in_it_shifts_no_field() {
        let line = "7 (r) d b) S 1 7 7 0 -1 4194560 900 0 0 0 30 12 0 0 20 0 9 0 4711 1 1";
        let stat = Stat::parse(line).unwrap();
        assert_eq!((stat.cpu_ticks, stat.threads, stat.start_ticks), (42, 9, 4711));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_is_known() {
        let process = Usage::read().unwrap();
        assert!(process.resident_bytes > 1 << 16, "{process:?}");
        assert!(process.descriptors > 2 && process.threads > 0, "{process:?}");
        assert!((-1.0..3600.0).contains(&process.age_seconds), "{process:?}");
    }
}
