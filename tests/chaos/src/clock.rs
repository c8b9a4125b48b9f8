//! Clock: what time does a node take it for?
//!
//! libfaketime tells a process another time, by a file that may change meanwhile. Timers
//! go on as they are.

use std::fs;
use std::path::PathBuf;

use crate::ground;
use crate::member::Member;

/// A node's own wall clock.
#[derive(Debug)]
pub struct WallClock {
    file: PathBuf,
    library: &'static str,
}

impl WallClock {
    /// The clock that a node has from a start with [`Self::environment`] on.
    ///
    /// # Errors
    ///
    /// If the machine has no libfaketime.
    pub fn of(member: &Member) -> Result<Self, String> {
        let library = ground::faketime().ok_or("no libfaketime")?;
        Ok(Self { file: member.disk.with_extension("time"), library })
    }

    /// Sets it so many seconds ahead of the right time.
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn set(&self, seconds: i64) -> Result<(), String> {
        fs::write(&self.file, format!("{seconds:+}s\n")).map_err(|error| error.to_string())
    }

    /// What a process has in its environment that goes by it.
    #[must_use]
    pub fn environment(&self) -> Vec<String> {
        vec![
            format!("LD_PRELOAD={}", self.library),
            format!("FAKETIME_TIMESTAMP_FILE={}", self.file.display()),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
            "FAKETIME_CACHE_DURATION=1".to_owned(),
        ]
    }
}
