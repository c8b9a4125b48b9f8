//! Generations: is this the newest copy of a data directory?
//!
//! A directory that is put back from an old copy has forgotten votes that it gave
//! and entries that it acknowledged. Raft rests on storage that never goes back
//! (Ongaro 2014, section 3.8): with such a member, a majority may lack what clients
//! were told is durable. So a directory has a generation, which grows with every start
//! and every [`RAISE_EVERY`] while it is in use, and whoever says hello is told it.
//! The others remember the newest that they met of each member.
//!
//! # Invariants
//!
//! * I5: a generation is persisted before anybody is told it, and by whoever is told
//!   before it answers.
//! * I6: Raft does not start on a directory before a majority of some group's voters knows
//!   its generation, and it stops when a member has met a newer copy.
//!
//! Without a majority no group works anyway, so nobody waits longer for it than for a leader.
//!
//! # Not found
//!
//! A copy whose newer generations were met only by members that are all away now, and a
//! copy of a running directory that is put back within [`RAISE_EVERY`]. A leader's heartbeats
//! reveal the latter if it lacks entries that it had acknowledged to that leader.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use api::Incarnation;
use disk::{Fault, sealed};

/// How often a directory that is in use gets a new generation: an image of a running
/// machine that is older than this is found when it comes back.
pub const RAISE_EVERY: Duration = Duration::from_secs(600);

const FORMAT: u32 = 1;
const FILE: &str = "editions";
const ADVICE: &str = "put this file back as it was, or move the directory away and start with an \
                      empty one";

/// What a copy of a directory says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Generation {
    /// Which directory.
    pub incarnation: Incarnation,
    /// How new the copy is; 0 before the directory belongs to a cluster.
    pub number: u64,
    /// The process that uses it: of two with one number, one has a copy.
    pub process: u64,
}

/// What is known of a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// It is the newest, and remembered.
    Newest,
    /// There is one that is as new or newer.
    Old {
        /// The newest.
        newest: u64,
    },
}

/// The generations that a directory knows: its own, and those of other members.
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
    /// Reads what the directory `data` knows. `process` tells this process from all
    /// others.
    ///
    /// A file that is lost makes the directory an old copy in the eyes of all others.
    pub fn load(data: &Path, process: u64) -> Result<Self, Fault> {
        let path = data.join(FILE);
        let read = sealed::read(&path).map_err(|fault| fault.advise(ADVICE))?;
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

    /// What this copy says of itself.
    #[must_use]
    pub fn own(&self, incarnation: Incarnation) -> Generation {
        Generation { incarnation, number: self.stored.own, process: self.process }
    }

    /// The newest that it has met of each other member.
    #[must_use]
    pub fn met(&self) -> &[Generation] {
        &self.stored.met
    }

    /// Gives this directory its next generation, durably.
    pub fn raise(&mut self) -> Result<(), Fault> {
        let mut next = self.stored.clone();
        next.own += 1;
        self.replace(next)
    }

    /// Gives an old copy the lowest generation, durably. Each start raises the generation, so a
    /// copy that is started again and again would otherwise overtake the newest one.
    pub fn reset(&mut self) -> Result<(), Fault> {
        self.replace(Stored { own: 0, ..self.stored.clone() })
    }

    /// Judges what another member says, and remembers it, durably, if it is news.
    pub fn meet(&mut self, shown: Generation) -> Result<Judgement, Fault> {
        let is_it = |met: &&Generation| met.incarnation == shown.incarnation;
        match self.stored.met.iter().find(is_it) {
            Some(met) if met.number >= shown.number && met.process == shown.process => {
                return Ok(Judgement::Newest);
            }
            Some(met) if met.number >= shown.number => {
                return Ok(Judgement::Old { newest: met.number });
            }
            Some(_) | None => {}
        }
        let mut next = self.stored.clone();
        next.met.retain(|met| met.incarnation != shown.incarnation);
        next.met.push(shown);
        self.replace(next)?;
        Ok(Judgement::Newest)
    }

    fn replace(&mut self, next: Stored) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(&next).expect("editions are plain data");
        sealed::write(&self.path, &text)?;
        self.stored = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: Incarnation = Incarnation([1; 16]);

    fn shown(number: u64, process: u64) -> Generation {
        Generation { incarnation: N1, number, process }
    }

    #[test]
    fn i5_a_generation_grows_with_every_start_and_stays_when_the_process_ends() {
        let data = tempfile::tempdir().unwrap();
        for start in 1..=3 {
            let mut generations = Generations::load(data.path(), start).unwrap();
            generations.raise().unwrap();
            assert_eq!(generations.own(N1).number, start);
        }
    }

    #[test]
    fn a_copy_that_is_not_newer_than_what_was_met_is_old() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        assert_eq!(generations.meet(shown(5, 70)).unwrap(), Judgement::Newest);
        assert_eq!(generations.meet(shown(5, 71)).unwrap(), Judgement::Old { newest: 5 });
        assert_eq!(generations.meet(shown(4, 71)).unwrap(), Judgement::Old { newest: 5 });
        assert_eq!(generations.meet(shown(6, 71)).unwrap(), Judgement::Newest);
        let old = generations.meet(shown(5, 70)).unwrap();
        assert_eq!(old, Judgement::Old { newest: 6 }, "of two that run, the older copy");
    }

    #[test]
    fn one_process_may_say_hello_as_often_as_it_likes_and_late() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        for number in [1, 1, 2, 1, 2] {
            assert_eq!(generations.meet(shown(number, 70)).unwrap(), Judgement::Newest);
        }
    }

    #[test]
    fn what_was_met_is_remembered_by_the_next_process() {
        let data = tempfile::tempdir().unwrap();
        Generations::load(data.path(), 1).unwrap().meet(shown(5, 70)).unwrap();
        let mut next = Generations::load(data.path(), 2).unwrap();
        assert_eq!(next.meet(shown(4, 71)).unwrap(), Judgement::Old { newest: 5 });
    }

    #[test]
    fn every_member_has_generations_of_its_own() {
        let data = tempfile::tempdir().unwrap();
        let mut generations = Generations::load(data.path(), 1).unwrap();
        generations.meet(shown(5, 70)).unwrap();
        let other = Generation { incarnation: Incarnation([2; 16]), number: 1, process: 80 };
        assert_eq!(generations.meet(other).unwrap(), Judgement::Newest);
    }
}
