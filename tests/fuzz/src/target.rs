//! Runs one decoder on seeds and mutated inputs, and checks its memory use and errors.

use std::cell::Cell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use allocation_counter::measure;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngAlgorithm, TestError, TestRng, TestRunner};

use crate::budget::Budget;
use crate::damage::every_damage;
use crate::edit::{Recipe, Stock, recipes};

pub use crate::budget::INPUTS_PLAIN;

/// Seeds up to this length are tried with every corruption. Longer ones would take too long.
const DAMAGED_BYTES_MAX: usize = 512;

/// The maximum length of an error message. Errors end up in logs and responses, so they must not
/// grow with the input.
const ERROR_BYTES_MAX: usize = 1_000;

/// The maximum number of steps for shrinking a failing input.
const SHRINKS_MAX: u32 = 10_000;

/// One decoder with its valid inputs.
#[derive(Debug)]
pub struct Target {
    name: &'static str,
    stock: Stock,
    memory: fn(usize) -> usize,
}

/// One input, and the memory used to decode it.
#[derive(Debug)]
pub struct Input<'i> {
    /// The bytes.
    pub bytes: &'i [u8],
    memory_max: usize,
    memory: Cell<u64>,
}

/// Whether a decoder accepted an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Taken {
    /// The decoder accepted the input.
    Read,
    /// The decoder rejected the input with an error message.
    Refused,
}

/// The stats of a run.
#[derive(Debug, Default)]
struct Tally {
    read: Cell<u64>,
    memory: Cell<(u64, usize)>,
}

impl Taken {
    /// Reports that the decoder rejected the input with the error `why`.
    pub fn refused(why: impl Display) -> Self {
        let why = why.to_string();
        assert!(!why.is_empty(), "the error message is empty");
        assert!(why.len() <= ERROR_BYTES_MAX, "the error message has {} bytes: {why}", why.len());
        Self::Refused
    }
}

impl Input<'_> {
    /// Runs a decoder on the bytes.
    pub fn decode<T>(&self, decoder: impl FnOnce(&[u8]) -> T) -> T {
        let mut decoded = None;
        // Unwinding through the measurement would spoil the next one.
        let taken = measure(|| {
            decoded = Some(catch_unwind(AssertUnwindSafe(|| decoder(self.bytes))));
        });
        let decoded = decoded.expect("the decoder ran");
        let decoded = decoded.unwrap_or_else(|panic| resume_unwind(panic));
        let (most, limit) = (taken.bytes_max, self.memory_max);
        self.memory.set(self.memory.get().max(most));
        assert!(most <= limit as u64, "used {most} bytes of memory, the limit is {limit}");
        decoded
    }
}

impl Target {
    /// Creates a target that may use as much memory as its input, plus one page.
    pub fn new<S: Into<Vec<u8>>>(name: &'static str, seeds: impl IntoIterator<Item = S>) -> Self {
        let seeds: Vec<Vec<u8>> = seeds.into_iter().map(Into::into).collect();
        assert!(!seeds.is_empty(), "{name} has no seeds");
        let stock = Stock { seeds, words: Vec::new() };
        Self { name, stock, memory: |bytes| bytes + 4096 }
    }

    /// Sets the dictionary words of a text format.
    #[must_use]
    pub fn words<'w>(mut self, words: impl IntoIterator<Item = &'w str>) -> Self {
        self.stock.words = words.into_iter().map(|word| word.as_bytes().to_vec()).collect();
        self
    }

    /// Sets the memory limit, as a function of the input length in bytes.
    #[must_use]
    pub fn memory(mut self, memory: fn(usize) -> usize) -> Self {
        self.memory = memory;
        self
    }

    /// Tries the seeds, all their corruptions, and random inputs.
    pub fn run(self, check: impl Fn(&Input<'_>) -> Taken) {
        let tally = Tally::default();
        for seed in &self.stock.seeds {
            let taken = self.attempt(seed, &tally, &check);
            assert_eq!(taken, Taken::Read, "{}: seed {}", self.name, shown(seed));
            if seed.len() <= DAMAGED_BYTES_MAX {
                every_damage(seed, |what, bytes| {
                    let tried = AssertUnwindSafe(|| self.attempt(bytes, &tally, &check));
                    if let Err(panic) = catch_unwind(tried) {
                        eprintln!("fuzz {}: {what}: {}", self.name, shown(bytes));
                        resume_unwind(panic);
                    }
                });
            }
        }
        self.run_random(&tally, &check);
    }

    fn run_random(&self, tally: &Tally, check: &impl Fn(&Input<'_>) -> Taken) {
        let mut budget = Budget::from_environment();
        let config = Config {
            failure_persistence: None,
            max_shrink_iters: SHRINKS_MAX,
            ..Config::default()
        };
        let mut runner = TestRunner::new_with_rng(config, rng(budget.seed));
        let recipes = recipes();
        tally.read.set(0);
        while budget.take() {
            let tree = recipes.new_tree(&mut runner).expect("no recipe is rejected");
            let tried = runner.run_one(tree, |recipe| {
                let _either = self.attempt(&recipe.made_of(&self.stock), tally, check);
                Ok(())
            });
            if let Err(TestError::Fail(why, recipe)) = tried {
                self.fail(budget.seed, &recipe, why.message());
            }
        }
        if budget.is_long() {
            self.report(&budget, tally);
        }
    }

    fn attempt(&self, bytes: &[u8], tally: &Tally, check: &impl Fn(&Input<'_>) -> Taken) -> Taken {
        let memory_max = (self.memory)(bytes.len());
        let input = Input { bytes, memory_max, memory: Cell::new(0) };
        let taken = check(&input);
        tally.read.set(tally.read.get() + u64::from(taken == Taken::Read));
        let memory = (input.memory.get(), bytes.len());
        tally.memory.set(tally.memory.get().max(memory));
        taken
    }

    fn fail(&self, seed: u64, recipe: &Recipe, why: &str) -> ! {
        let input = shown(&recipe.made_of(&self.stock));
        panic!("fuzz {}: {why}\nRDB_FUZZ_SEED={seed}\n{recipe:?}\ninput: {input}", self.name);
    }

    fn report(&self, budget: &Budget, tally: &Tally) {
        let (memory, of_bytes) = tally.memory.get();
        eprintln!(
            "fuzz {}: {} inputs, {} read, {:.0} s, peak memory {memory} for {of_bytes}, seed {}",
            self.name,
            budget.done(),
            tally.read.get(),
            budget.elapsed().as_secs_f64(),
            budget.seed,
        );
    }
}

fn rng(seed: u64) -> TestRng {
    // The algorithm takes 16 bytes, not all zero.
    let [high, low] = [seed, !seed].map(u64::to_be_bytes);
    TestRng::from_seed(RngAlgorithm::XorShift, &[high, low].concat())
}

fn shown(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target() -> Target {
        Target::new("digits", ["12", "3"])
    }

    fn digits(input: &Input<'_>) -> Taken {
        match input.decode(|bytes| bytes.iter().all(u8::is_ascii_digit)) {
            true => Taken::Read,
            false => Taken::refused("not digits"),
        }
    }

    fn panics(run: impl FnOnce()) -> String {
        let panic = catch_unwind(AssertUnwindSafe(run)).expect_err("the run should panic");
        panic.downcast_ref::<String>().cloned().unwrap_or_default()
    }

    #[test]
    fn a_good_decoder_passes() {
        target().run(digits);
    }

    #[test]
    fn a_rejected_seed_fails_the_run() {
        assert!(panics(|| Target::new("digits", ["x"]).run(digits)).contains("seed x"));
    }

    #[test]
    fn a_panic_deep_inside_is_found_and_shown_short() {
        let message = panics(|| {
            target().run(|input| {
                input.decode(|bytes| assert!(bytes.len() < 100, "too long"));
                Taken::Read
            });
        });
        assert!(message.contains("too long") && message.contains("RDB_FUZZ_SEED=1\n"), "{message}");
    }

    #[test]
    fn memory_beyond_the_limit_is_found() {
        let message = panics(|| {
            target().run(|input| {
                let _taken = input.decode(|bytes| vec![0_u8; bytes.len() * 100]);
                Taken::Read
            });
        });
        assert!(message.contains("bytes of memory"), "{message}");
    }

    #[test]
    fn an_error_message_must_be_short() {
        let long = || {
            let _taken = Taken::refused("x".repeat(5_000));
        };
        assert!(panics(long).contains("5000 bytes"));
        assert_eq!(Taken::refused("why"), Taken::Refused);
    }
}
