//! Skews a node's wall clock.
//!
//! libfaketime reads the offset from a file, which can change while the process runs. Monotonic
//! timers are not affected.

use std::fs;
use std::path::PathBuf;

use crate::member::Member;
use crate::sandbox;

/// A node's own wall clock.
#[derive(Debug)]
pub struct WallClock {
    file: PathBuf,
    library: String,
}

impl WallClock {
    /// Creates the clock for a node. It applies once the node starts with [`Self::environment`].
    ///
    /// # Errors
    ///
    /// If the machine has no libfaketime.
    pub fn of(member: &Member) -> Result<Self, String> {
        let library =
            sandbox::faketime().ok_or("libfaketime is missing; run `cargo xtask setup`")?;
        Ok(Self { file: member.disk.with_extension("time"), library })
    }

    /// Sets the clock `seconds` ahead of the real time.
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn set(&self, seconds: i64) -> Result<(), String> {
        fs::write(&self.file, format!("{seconds:+}s\n")).map_err(|error| error.to_string())
    }

    /// The environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<String> {
        vec![
            format!("LD_PRELOAD={}", self.library),
            format!("FAKETIME_TIMESTAMP_FILE={}", self.file.display()),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
            "FAKETIME_CACHE_DURATION=1".to_owned(),
        ]
    }
}
