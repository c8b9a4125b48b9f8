//! The `bugs` command: checks that the tests catch every injected bug.
//!
//! Each bug of the crate `failpoints` is activated in the test or simulation that is
//! [`expected`] to catch it. That run must fail with a message about the broken rule, and the
//! same run without the bug must pass ([`trial`]). A bug that survives is a hole in the tests.

pub(crate) mod expected;
mod trial;

use std::path::Path;
use std::time::Instant;

use expected::{EXPECTED, Expected};
use trial::{Caught, Fixture};

/// The command's arguments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BugsPlan {
    /// Lists the bugs without running anything.
    list: bool,
    /// Tries only this bug.
    only: Option<String>,
    /// Tries only this many bugs.
    rotate: Option<usize>,
    /// Selects the bugs for `rotate`. Consecutive turns cover all of them.
    turn: usize,
}

impl BugsPlan {
    /// Reads `[--only NAME] [--list] [--rotate N --turn T]`.
    pub(crate) fn parse(arguments: impl IntoIterator<Item = String>) -> Option<Self> {
        let mut plan = Self::default();
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--list" => plan.list = true,
                "--only" => plan.only = Some(arguments.next()?),
                "--rotate" => {
                    plan.rotate = Some(arguments.next()?.parse().ok().filter(|count| *count > 0)?);
                }
                "--turn" => plan.turn = arguments.next()?.parse().ok()?,
                _ => return None,
            }
        }
        let is_known = |name: &String| EXPECTED.iter().any(|expected| expected.bug == name);
        plan.only.as_ref().is_none_or(is_known).then_some(plan)
    }

    /// The bugs that are to be tried.
    fn chosen(&self) -> Vec<&'static Expected> {
        let all = EXPECTED.len();
        if let Some(only) = &self.only {
            return EXPECTED.iter().filter(|expected| expected.bug == only).collect();
        }
        let count = self.rotate.unwrap_or(all).min(all);
        let first = self.rotate.map_or(0, |_| (self.turn % all) * count);
        EXPECTED.iter().cycle().skip(first % all).take(count).collect()
    }

    /// Tries the chosen bugs, and returns whether all were caught.
    pub(crate) fn run(&self, root: &Path) -> bool {
        let chosen = self.chosen();
        if self.list {
            chosen.iter().for_each(|expected| println!("{expected}"));
            return true;
        }
        match Fixture::open(root).and_then(|fixture| try_all(&fixture, &chosen)) {
            Ok(survived) => {
                let all = chosen.len();
                let caught = all - survived.len();
                println!("bugs: caught={caught} of={all} survived=[{}]", survived.join(","));
                survived.is_empty()
            }
            Err(why) => {
                eprintln!("bugs: cannot run: {why}");
                false
            }
        }
    }
}

/// Tries the bugs one at a time, and returns the names of those that survived.
fn try_all(fixture: &Fixture, chosen: &[&'static Expected]) -> Result<Vec<&'static str>, String> {
    let mut survived = Vec::new();
    for expected in chosen {
        let start = Instant::now();
        let tried = trial::run(fixture, expected)?;
        let seconds = start.elapsed().as_secs();
        match tried {
            Ok(Caught { after, by }) => {
                println!("{:<24} caught   {:>4} s  {after}: {by}", expected.bug, seconds);
            }
            Err(why) => {
                println!("{:<24} SURVIVED {:>4} s  {why}", expected.bug, seconds);
                survived.push(expected.bug);
            }
        }
    }
    Ok(survived)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn parse(line: &str) -> Option<BugsPlan> {
        BugsPlan::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn all_are_tried_unless_some_are_named() {
        assert_eq!(parse("").unwrap().chosen().len(), EXPECTED.len());
        let one = parse("--only ack-before-sync").unwrap();
        assert_eq!(one.chosen()[0].bug, "ack-before-sync");
        assert_eq!(one.chosen().len(), 1);
        for wrong in ["--only", "--only nobody", "--rotate 0", "--turn x", "--all"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn consecutive_turns_come_to_all() {
        for count in 1..=EXPECTED.len() {
            let turns = EXPECTED.len().div_ceil(count);
            for first in [0, 1, 1000, usize::MAX / 2] {
                let tried: BTreeSet<_> = (first..first + turns)
                    .flat_map(|turn| {
                        BugsPlan { rotate: Some(count), turn, ..BugsPlan::default() }.chosen()
                    })
                    .map(|expected| expected.bug)
                    .collect();
                assert_eq!(tried.len(), EXPECTED.len(), "{count} from turn {first}");
            }
        }
    }
}
