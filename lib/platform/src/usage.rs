//! Reads this process's statistics from `/proc/self`. On macOS there are none.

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
    #[cfg(target_os = "linux")]
    pub fn read() -> Option<Self> {
        use procfs::process::{LimitValue, Process};
        use procfs::{Current, Uptime};

        let process = Process::myself().ok()?;
        let stat = process.stat().ok()?;
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        let descriptors_max = match process.limits().ok()?.max_open_files.soft_limit {
            LimitValue::Value(limit) => Some(limit),
            LimitValue::Unlimited => None,
        };

        Some(Self {
            cpu_seconds: seconds(stat.utime + stat.stime),
            resident_bytes: process.status().ok()?.vmrss? * 1024,
            descriptors: process.fd_count().ok()?,
            descriptors_max,
            threads: stat.num_threads.try_into().ok()?,
            age_seconds: Uptime::current().ok()?.uptime - seconds(stat.starttime),
        })
    }

    /// Returns `None`, because only Linux has the statistics.
    #[cfg(not(target_os = "linux"))]
    pub fn read() -> Option<Self> {
        None
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_is_known() {
        let process = super::Usage::read().unwrap();
        assert!(process.resident_bytes > 1 << 16, "{process:?}");
        assert!(process.descriptors > 2 && process.threads > 0, "{process:?}");
        assert!((-1.0..3600.0).contains(&process.age_seconds), "{process:?}");
    }
}
