//! Detects a data directory that was restored from an old copy.
//!
//! Such a directory has lost votes that it granted and entries that it acknowledged. Raft assumes
//! that storage never rolls back (Ongaro 2014, section 3.8): with such a member, a majority may
//! lack writes that were reported as durable. So each directory has a generation, which is raised
//! at every start and every [`RAISE_INTERVAL`] while the node runs. A node sends its generation in
//! each hello, and its peers remember the newest that they have seen from each member.
//!
//! # Invariants
//!
//! * I5: a node persists its generation before sending it, and a peer persists it before
//!   responding.
//! * I6: Raft does not start on a directory before a majority of some group's voters knows its
//!   generation, and it stops when a member has seen a newer copy.
//!
//! No group works without a majority, so this wait is no longer than the wait for a leader.
//!
//! # Limitations
//!
//! Two cases are not detected: a copy whose newer generations were seen only by members that are
//! all down now, and a copy of a running directory that is restored within [`RAISE_INTERVAL`]. A
//! leader's heartbeats reveal the latter if the copy lacks entries that the node had acknowledged
//! to that leader.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use api::Incarnation;
use api::advice::START_EMPTY;
use disk::{Fault, sealed};

/// How often a running node raises its generation. An image of a running machine is detected as an
/// old copy if it is older than this.
pub const RAISE_INTERVAL: Duration = Duration::from_secs(600);

const FORMAT: u32 = 1;
pub(super) const FILE: &str = "editions";

/// Identifies one copy of a data directory, and how recent it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Generation {
    /// The directory's incarnation, which all of its copies share.
    pub incarnation: Incarnation,
    /// Higher for newer copies. It is 0 before the directory belongs to a cluster.
    pub number: u64,
    /// The process that uses the directory. If two processes report the same number, one of them
    /// runs on a copy.
    pub process: u64,
}

/// The result of comparing a peer's generation with those seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GenerationCheck {
    /// No newer copy is known, and the generation has been persisted.
    Newest,
    /// Another process has reported the same or a higher generation.
    Old {
        /// The highest generation number seen.
        newest: u64,
    },
}

/// The generations stored in a data directory: its own, and those seen from other members.
#[derive(Debug)]
pub struct Generations {
    path: PathBuf,
    process: u64,
    stored: Stored,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    own: u64,
    met: Vec<Generation>,
}

impl Generations {
    /// Loads the generations from the directory `data`. `process` must be unique to this process.
    ///
    /// If the file is lost, the other members treat the directory as an old copy.
    pub fn load(data: &Path, process: u64) -> Result<Self, Fault> {
        let path = data.join(FILE);
        let advice = format!("put this file back as it was. {START_EMPTY}");
        let read = sealed::read(&path).map_err(|fault| fault.advise(&advice))?;
        let Some(text) = read else {
            let stored = Stored { format: FORMAT, own: 0, met: Vec::new() };
            return Ok(Self { path, process, stored });
        };
        let stored: Stored = serde_json::from_slice(&text)
            .map_err(|error| Fault::corrupt("read editions", &path, error.to_string()))?;
        if stored.format != FORMAT {
            let what = format!("format {} is not {FORMAT}", stored.format);
            return Err(Fault::corrupt("read editions", &path, what));
        }
        Ok(Self { path, process, stored })
    }

    /// Returns this directory's generation.
    pub fn own(&self, incarnation: Incarnation) -> Generation {
        Generation { incarnation, number: self.stored.own, process: self.process }
    }

    /// Returns the newest generation seen from each other member.
    pub fn met(&self) -> &[Generation] {
        &self.stored.met
    }

    /// Raises this directory's generation, durably, and at least above `other`.
    pub fn raise_above(&mut self, other: u64) -> Result<(), Fault> {
        let mut next = self.stored.clone();
        next.own = next.own.max(other) + 1;
        self.replace(next)
    }

    /// Gives an old copy the lowest generation, durably, so that members that have not seen the
    /// newest copy reject it too.
    pub fn reset(&mut self) -> Result<(), Fault> {
        self.replace(Stored { own: 0, ..self.stored.clone() })
    }

    /// Checks another member's generation, and persists it if it is the newest so far.
    pub fn observe(&mut self, reported: Generation) -> Result<GenerationCheck, Fault> {
        let is_it = |met: &&Generation| met.incarnation == reported.incarnation;
        match self.stored.met.iter().find(is_it) {
            Some(met) if met.number >= reported.number && met.process == reported.process => {
                return Ok(GenerationCheck::Newest);
            }
            Some(met) if met.number >= reported.number => {
                return Ok(GenerationCheck::Old { newest: met.number });
            }
            Some(_) | None => {}
        }
        let mut next = self.stored.clone();
        next.met.retain(|met| met.incarnation != reported.incarnation);
        next.met.push(reported);
        self.replace(next)?;
        Ok(GenerationCheck::Newest)
    }

    fn replace(&mut self, next: Stored) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(&next).expect("generations always serialize to JSON");
        sealed::write(&self.path, &text)?;
        self.stored = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: Incarnation = Incarnation([1; 16]);

    fn reported(number: u64, process: u64) -> Generation {
        Generation { incarnation: N1, number, process }
    }

    #[test]
    fn a_generation_grows_with_every_start_and_stays_when_the_process_ends() {
        let data = tempfile::tempdir().unwrap();
        for start in 1..=3 {
            let mut generations = Generations::load(data.path(), start).unwrap();
            generations.raise_above(0).unwrap();
            assert_eq!(generations.own(N1).number, start);
        }
    }

    #[test]
    fn a_copy_that_is_not_newer_than_what_was_met_is_old() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        assert_eq!(generations.observe(reported(5, 70)).unwrap(), GenerationCheck::Newest);
        assert_eq!(
            generations.observe(reported(5, 71)).unwrap(),
            GenerationCheck::Old { newest: 5 }
        );
        assert_eq!(
            generations.observe(reported(4, 71)).unwrap(),
            GenerationCheck::Old { newest: 5 }
        );
        assert_eq!(generations.observe(reported(6, 71)).unwrap(), GenerationCheck::Newest);
        let old = generations.observe(reported(5, 70)).unwrap();
        assert_eq!(old, GenerationCheck::Old { newest: 6 }, "the older of two running copies");
    }

    #[test]
    fn one_process_may_say_hello_as_often_as_it_likes_and_late() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        for number in [1, 1, 2, 1, 2] {
            assert_eq!(generations.observe(reported(number, 70)).unwrap(), GenerationCheck::Newest);
        }
    }

    #[test]
    fn observed_generations_survive_a_restart() {
        let data = tempfile::tempdir().unwrap();
        Generations::load(data.path(), 1).unwrap().observe(reported(5, 70)).unwrap();
        let mut next = Generations::load(data.path(), 2).unwrap();
        assert_eq!(next.observe(reported(4, 71)).unwrap(), GenerationCheck::Old { newest: 5 });
    }

    #[test]
    fn every_member_has_generations_of_its_own() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        generations.observe(reported(5, 70)).unwrap();
        let other = Generation { incarnation: Incarnation([2; 16]), number: 1, process: 80 };
        assert_eq!(generations.observe(other).unwrap(), GenerationCheck::Newest);
    }
}
