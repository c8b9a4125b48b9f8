//! Generates legal histories by executing each operation atomically at one instant.

use std::collections::BTreeMap;

use oracle::{Op, Operation, Outcome, Phase};

use crate::script::{get_none, put};

/// What a history is made of. Chances are in percent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) ops: u64,
    pub(crate) keys: u64,
    pub(crate) procs: u64,
    pub(crate) readers: u64,
    pub(crate) deletes: u64,
    pub(crate) unknown: u64,
    pub(crate) failed: u64,
    /// The chance that a response omits the value.
    pub(crate) hidden: u64,
    /// Reads of each row at the end.
    pub(crate) nodes: u64,
}

/// Random numbers from a seed (splitmix64).
pub(crate) struct SplitMix(pub(crate) u64);

impl SplitMix {
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (x ^ (x >> 31)) % end
    }

    /// Picks one item of a non-empty iterator.
    pub(crate) fn pick<T, I: ExactSizeIterator<Item = T>>(&mut self, mut of: I) -> T {
        let place = self.below(of.len() as u64);
        let place = usize::try_from(place).expect("a place in memory");
        of.nth(place).expect("the place is among them")
    }

    pub(crate) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

type Row = Option<(String, u64)>;

#[derive(Default)]
struct Shard {
    rows: BTreeMap<String, Row>,
    sequence: u64,
}

/// A legal history.
pub(crate) fn history(seed: u64, shape: &Shape) -> Vec<Operation> {
    let mut rng = SplitMix(seed);
    let mut clocks: BTreeMap<u64, u64> = BTreeMap::new();
    let mut planned: Vec<(u64, bool, Operation)> = Vec::new();
    for number in 0..shape.ops {
        let proc = rng.below(shape.procs);
        let clock = clocks.entry(proc).or_default();
        let call = *clock + 1 + rng.below(20);
        let mut at = call + rng.below(30);
        let ret = at + rng.below(30);
        *clock = ret;
        let mut operation = plan(&mut rng, shape, number);
        (operation.proc, operation.call_ns, operation.ret_ns) = (proc, call, Some(ret));
        let mut happens = true;
        if rng.chance(shape.unknown) {
            operation.outcome = Outcome::Unknown;
            operation.ret_ns = None;
            at = call + rng.below(400);
            happens = rng.chance(60);
        } else if rng.chance(shape.failed) {
            operation.outcome = Outcome::Fail;
            happens = false;
        }
        planned.push((at, happens, operation));
    }
    planned.sort_by_key(|(at, ..)| *at);
    let mut shard = Shard::default();
    let mut end = 0;
    let mut operations = Vec::new();
    for (at, happens, mut operation) in planned {
        shard.run(&mut rng, shape, happens, &mut operation);
        end = end.max(at).max(operation.ret_ns.unwrap_or(0));
        operations.push(operation);
    }
    operations.extend(shard.read_back(shape, end));
    operations
}

fn plan(rng: &mut SplitMix, shape: &Shape, number: u64) -> Operation {
    let op = match rng.below(100) {
        below if below < shape.readers => Op::Get,
        below if below < shape.readers + shape.deletes => Op::Delete,
        _ => rng.pick([Op::Put, Op::Cas, Op::Append].into_iter()),
    };
    let arg = !matches!(op, Op::Get | Op::Delete);
    Operation {
        op,
        key: format!("k{}", rng.below(shape.keys)),
        arg: arg.then(|| format!("w{number};")),
        ver: None,
        ..put("", 0, 0..0)
    }
}

impl Shard {
    /// Executes an operation and fills in its response.
    fn run(&mut self, rng: &mut SplitMix, shape: &Shape, happens: bool, operation: &mut Operation) {
        let row = self.rows.entry(operation.key.clone()).or_default();
        let before = row.clone();
        if operation.op == Op::Cas {
            // Some expect what is there, some what is not.
            let present = before.as_ref().map(|(value, _)| value.clone());
            operation.expected = present.filter(|_| rng.chance(70));
        }
        let held = before.as_ref().map(|(value, _)| value.clone()) == operation.expected;
        let mismatch = operation.op == Op::Cas && !held;
        let changes = operation.op != Op::Get && !mismatch;
        if happens && changes && (operation.op != Op::Delete || before.is_some()) {
            self.sequence += 1 + rng.below(3);
            let old = before.clone().map(|(value, _)| value).unwrap_or_default();
            let new = operation.arg.clone().map(|arg| match operation.op {
                Op::Append => old + &arg,
                _ => arg,
            });
            *row = new.map(|new| (new, self.sequence));
        }
        if operation.outcome == Outcome::Ok {
            operation.mismatch = mismatch;
            let shown = if operation.op == Op::Delete { before } else { row.clone() };
            operation.ver = Some(shown.as_ref().map_or(0, |(_, version)| *version));
            let value = shown.map(|(value, _)| value);
            operation.out = value.filter(|_| !rng.chance(shape.hidden));
        }
    }

    fn read_back(self, shape: &Shape, end: u64) -> Vec<Operation> {
        let reads = self.rows.into_iter().flat_map(|(key, row)| {
            (0..shape.nodes).map(move |node| {
                let (out, ver) = row.clone().unzip();
                let (key, ver) = (key.clone(), Some(ver.unwrap_or(0)));
                let node = format!("n{node}");
                let read = get_none(end + 1..end + 2);
                Operation { key, node, out, ver, phase: Phase::Final, ..read }
            })
        });
        reads.collect()
    }
}

/// Makes one response show the row of another response, or no row. Returns `None` if there is no
/// response to change.
pub(crate) fn mutate(rng: &mut SplitMix, operations: &mut [Operation]) -> Option<()> {
    let shown = |o: &Operation| (o.out.clone(), o.ver.unwrap_or(0));
    let responses = operations.iter().filter(|o| o.outcome == Outcome::Ok && o.op != Op::Append);
    let mut seen: Vec<_> =
        responses.filter(|o| o.op != Op::Put || o.out.is_some()).map(shown).collect();
    seen.push((None, 0));
    let reads = |o: &Operation| matches!(o.op, Op::Get | Op::Delete) || o.mismatch;
    let reads: Vec<_> =
        operations.iter_mut().filter(|o| reads(o) && o.outcome == Outcome::Ok).collect();
    if reads.is_empty() {
        return None;
    }
    let (out, version) = rng.pick(seen.into_iter());
    let read = rng.pick(reads.into_iter());
    (read.out, read.ver) = (out, Some(version));
    Some(())
}
