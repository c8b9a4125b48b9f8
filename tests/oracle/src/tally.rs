//! Named counters.
//!
//! Written as `kill=3 hold=1`, so that one process can add up what others counted.

use std::collections::BTreeMap;
use std::fmt;

use crate::history::History;

/// Counts by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(BTreeMap<String, u64>);

impl Tally {
    /// Parses `name=count` pairs from `text`, and ignores other words.
    pub fn read(text: &str) -> Self {
        let mut tally = Self::default();
        for (name, count) in text.split(' ').filter_map(|word| word.split_once('=')) {
            if let Ok(count) = count.parse() {
                tally.add(name, count);
            }
        }
        tally
    }

    /// The faults of a run that took effect, by kind.
    pub fn of_faults(history: &History) -> Self {
        let mut tally = Self::default();
        for fault in history.faults.iter().filter(|fault| fault.installed) {
            tally.add(&fault.kind, 1);
        }
        tally
    }

    /// Adds `count` to the counter `name`.
    pub fn add(&mut self, name: &str, count: u64) {
        *self.0.entry(name.to_owned()).or_default() += count;
    }

    /// Adds all counters of `other`.
    pub fn add_all(&mut self, other: &Self) {
        for (name, count) in &other.0 {
            self.add(name, *count);
        }
    }

    /// Returns the counter `name`, or 0.
    pub fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (name, count)) in self.0.iter().enumerate() {
            let space = if at == 0 { "" } else { " " };
            write!(f, "{space}{name}={count}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_are_parsed_printed_and_added() {
        let mut tally = Tally::read("seed=x kill=3 hold=1 kill=1");
        assert_eq!(tally.to_string(), "hold=1 kill=4");
        tally.add_all(&Tally::read("hold=2"));
        assert_eq!((tally.get("hold"), tally.get("loss")), (3, 0));
    }
}
