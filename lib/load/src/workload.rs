//! Workload: what is asked for, and of which rows?

use rand::distr::Distribution;
use rand::{Rng, RngExt};
use rand_distr::Zipf;

/// What a call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Writes a row.
    Put,
    /// Reads one.
    Get,
    /// Writes to the end of one.
    Append,
    /// Reads the first rows of a collection from one on.
    Range,
}

impl Action {
    /// What reports call it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Append => "append",
            Self::Range => "range",
        }
    }
}

/// How often which action is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// What most calls do.
    pub main: Action,
    /// What the others do.
    pub other: Action,
    /// How many percent these are.
    pub other_percent: u32,
}

impl Mix {
    /// One action only.
    #[must_use]
    pub fn only(action: Action) -> Self {
        Self { main: action, other: action, other_percent: 0 }
    }

    /// Four reads, then a write: what caches and registries see.
    #[must_use]
    pub fn mixed() -> Self {
        Self { main: Action::Get, other: Action::Put, other_percent: 20 }
    }
}

/// Which rows are asked for more often than others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// None.
    Uniform,
    /// The row of rank r as often as 1/r: a few are hot, and most are seldom touched.
    Zipf,
    /// Every read is of the first row, writes go to all alike: a page that everybody
    /// looks at.
    OneRead,
}

/// What clients ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Actions.
    pub mix: Mix,
    /// Different rows of each collection.
    pub keys: u32,
    /// Which of them.
    pub spread: Spread,
    /// Collections, each as likely as another.
    pub collections: u32,
    /// The length of values, and of what is appended, in bytes.
    pub value_bytes: usize,
}

/// A call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// What it does.
    pub action: Action,
    /// In which collection, from 0.
    pub collection: u32,
    /// Of which row, from 0.
    pub row: u32,
    /// How long the value is that it writes, in bytes.
    pub value_bytes: usize,
    /// A random number that makes each value new: rewriting the same value could be cheaper.
    pub draft: u32,
}

impl Operation {
    /// The key of its row. Appends use separate keys, so that gets can check their values.
    #[must_use]
    pub fn key(&self) -> String {
        let kind = if self.action == Action::Append { "log" } else { "key" };
        format!("{kind}-{:08}", self.row)
    }

    /// What it writes. A reader can tell of every value whether it belongs to its row.
    #[must_use]
    pub fn value(&self) -> String {
        let mut value = format!("{:08x}{:08x}", self.row, self.draft);
        value = value.repeat(self.value_bytes.div_ceil(HEAD_BYTES));
        value.truncate(self.value_bytes);
        value
    }

    /// Whether a bench wrote this value into this row, of whatever length.
    #[must_use]
    pub fn is_value(&self, value: &str) -> bool {
        let row = format!("{:08x}", self.row);
        let repeats = |from: usize| value.bytes().zip(value.bytes().skip(from));
        value.bytes().zip(row.bytes()).all(|(one, other)| one == other)
            && repeats(HEAD_BYTES).all(|(one, other)| one == other)
    }
}

/// The digits that a value repeats: of its row, and of its draft.
const HEAD_BYTES: usize = 16;

/// A workload, ready to be drawn from.
#[derive(Clone, Debug)]
pub(crate) struct Generator {
    workload: Workload,
    /// Made once: it has logarithms in it.
    ranks: Option<Zipf<f64>>,
}

impl Generator {
    pub(crate) fn new(workload: &Workload) -> Self {
        let ranks = (workload.spread == Spread::Zipf)
            .then(|| Zipf::new(f64::from(workload.keys.max(1)), 1.0).expect("a number of rows"));
        Self { workload: workload.clone(), ranks }
    }

    pub(crate) fn draw(&self, rng: &mut impl Rng) -> Operation {
        let Workload { mix, keys, collections, value_bytes, .. } = self.workload;
        let keys = keys.max(1);
        let other = rng.random_range(0..100) < mix.other_percent;
        let action = if other { mix.other } else { mix.main };
        let row = match &self.ranks {
            Some(ranks) => scattered(rank(ranks.sample(rng), keys), keys),
            None if self.workload.spread == Spread::OneRead && action == Action::Get => 0,
            None => rng.random_range(0..keys),
        };
        let (collection, draft) = (rng.random_range(0..collections.max(1)), rng.random());
        Operation { action, collection, row, value_bytes, draft }
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rank is from 1 to the number of rows"
)]
fn rank(sample: f64, keys: u32) -> u32 {
    (sample as u32).clamp(1, keys) - 1
}

/// Hot rows must not be neighbours, or they would share pages and shards. An odd factor
/// keeps different rows different only for powers of two; otherwise a few meet, which
/// changes nothing of the shape.
fn scattered(rank: u32, keys: u32) -> u32 {
    let wide = u64::from(rank) * 2_654_435_761 % u64::from(keys);
    u32::try_from(wide).expect("below the number of rows")
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;

    fn workload(mix: Mix, spread: Spread) -> Workload {
        Workload { mix, keys: 1_000, spread, collections: 3, value_bytes: 10 }
    }

    fn drawn(workload: &Workload) -> Vec<Operation> {
        let (generator, mut rng) = (Generator::new(workload), SmallRng::seed_from_u64(1));
        (0..20_000).map(|_| generator.draw(&mut rng)).collect()
    }

    #[test]
    fn a_value_is_as_long_as_asked_and_belongs_to_its_row() {
        let (action, draft) = (Action::Put, 0xc);
        let operation = Operation { action, collection: 0, row: 0xab, value_bytes: 18, draft };
        assert_eq!(operation.value(), "000000ab0000000c00");
        for own in ["000000ab0000000c00", "000000ab0000000d0", "000000ab", "000"] {
            assert!(operation.is_value(own), "{own}");
        }
        for foreign in ["000000ac0000000c00", "000000ab0000000c01", "nobody wrote this"] {
            assert!(!operation.is_value(foreign), "{foreign}");
        }
    }

    #[test]
    fn a_mix_has_its_shares_and_every_collection_its_part() {
        let drawn = drawn(&workload(Mix::mixed(), Spread::Uniform));
        let puts = drawn.iter().filter(|operation| operation.action == Action::Put).count();
        assert!((3_700..4_300).contains(&puts), "{puts}");
        for collection in 0..3 {
            let part = drawn.iter().filter(|operation| operation.collection == collection).count();
            assert!((6_000..7_300).contains(&part), "{part}");
        }
    }

    #[test]
    fn one_row_is_read_and_all_are_written() {
        let drawn = drawn(&workload(Mix::mixed(), Spread::OneRead));
        let (read, written): (Vec<Operation>, Vec<Operation>) =
            drawn.into_iter().partition(|operation| operation.action == Action::Get);
        assert!(read.iter().all(|operation| operation.row == 0));
        let rows: BTreeSet<u32> = written.iter().map(|operation| operation.row).collect();
        assert!(rows.len() > 900, "{}", rows.len());
    }

    #[test]
    fn a_zipf_spread_has_hot_rows_and_a_uniform_one_has_none() {
        let hottest = |spread| {
            let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
            for operation in drawn(&workload(Mix::only(Action::Get), spread)) {
                assert!(operation.row < 1_000);
                *counts.entry(operation.row).or_default() += 1;
            }
            counts.into_values().max().unwrap()
        };
        assert!(hottest(Spread::Uniform) < 60);
        // The first of a thousand ranks has 1/7.5 of all calls.
        assert!((2_200..3_200).contains(&hottest(Spread::Zipf)));
    }
}
