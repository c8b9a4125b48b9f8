//! Generates random operations with a given mix of actions and distribution of keys.

use rand::distr::Distribution;
use rand::{Rng, RngExt};
use rand_distr::Zipf;

/// What a call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Writes a row.
    Put,
    /// Reads a row.
    Get,
    /// Appends to a row.
    Append,
    /// Scans a collection, starting at a row.
    Range,
}

impl Action {
    /// Returns the action's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Append => "append",
            Self::Range => "range",
        }
    }
}

/// The proportions of two actions in a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// The action of most calls.
    pub main: Action,
    /// The action of the remaining calls.
    pub other: Action,
    /// The percentage of calls that use `other`.
    pub other_percent: u32,
}

impl Mix {
    /// A mix of a single action.
    pub fn only(action: Action) -> Self {
        Self { main: action, other: action, other_percent: 0 }
    }

    /// Four reads per write, which is typical of caches and registries.
    pub fn mixed() -> Self {
        Self { main: Action::Get, other: Action::Put, other_percent: 20 }
    }
}

/// The distribution of calls over rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// All rows are equally likely.
    Uniform,
    /// The row of rank r has weight 1/r, so a few rows are hot and most are rarely used.
    Zipf,
    /// All reads go to the first row, like visits to one popular page. Writes are uniform.
    OneRead,
}

/// A description of the calls that clients make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The mix of actions.
    pub mix: Mix,
    /// The number of distinct rows in each collection.
    pub keys: u32,
    /// The distribution of calls over those rows.
    pub spread: Spread,
    /// The number of collections, which are chosen uniformly.
    pub collections: u32,
    /// The length of values, and of what is appended, in bytes.
    pub value_bytes: usize,
}

/// One call of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The action.
    pub action: Action,
    /// The collection number, from 0.
    pub collection: u32,
    /// The row number, from 0.
    pub row: u32,
    /// The length of the value to write, in bytes.
    pub value_bytes: usize,
    /// A random number that makes each value new: rewriting the same value could be cheaper.
    pub draft: u32,
}

impl Operation {
    /// Returns the row's key. Appends use separate keys, so that gets can check their values.
    pub fn key(&self) -> String {
        let kind = if self.action == Action::Append { "log" } else { "key" };
        format!("{kind}-{:08}", self.row)
    }

    /// Returns the value to write. It encodes the row number, so that readers can validate it.
    pub fn value(&self) -> String {
        let mut value = format!("{:08x}{:08x}", self.row, self.draft);
        value = value.repeat(self.value_bytes.div_ceil(HEAD_BYTES));
        value.truncate(self.value_bytes);
        value
    }

    /// Whether `value`, of any length, is one that the generator could have written to this row.
    pub fn is_value(&self, value: &str) -> bool {
        let row = format!("{:08x}", self.row);
        let repeats = |from: usize| value.bytes().zip(value.bytes().skip(from));
        value.bytes().zip(row.bytes()).all(|(one, other)| one == other)
            && repeats(HEAD_BYTES).all(|(one, other)| one == other)
    }
}

/// The length of the pattern that a value repeats: the row number and `draft`, in hex.
const HEAD_BYTES: usize = 16;

/// Draws random operations from a workload.
#[derive(Clone, Debug)]
pub(crate) struct Generator {
    workload: Workload,
    /// The Zipf distribution, which is built once because that computes logarithms.
    ranks: Option<Zipf<f64>>,
}

impl Generator {
    pub(crate) fn new(workload: &Workload) -> Self {
        let ranks = (workload.spread == Spread::Zipf)
            .then(|| Zipf::new(f64::from(workload.keys.max(1)), 1.0).expect("at least one row"));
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
        let collection = rng.random_range(0..collections.max(1));
        let draft = rng.random();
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

/// Maps a rank to a row, so that hot rows are not adjacent and do not share pages and shards. The
/// odd factor is only guaranteed to avoid collisions if `keys` is a power of two. Otherwise a few
/// ranks may collide, which does not change the shape of the distribution.
fn scattered(rank: u32, keys: u32) -> u32 {
    let wide = u64::from(rank) * 2_654_435_761 % u64::from(keys);
    u32::try_from(wide).expect("the remainder is below the number of rows")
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
    fn a_value_has_the_requested_length_and_belongs_to_its_row() {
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
