//! Moves shards between three groups at random, and checks them against a single unsharded map.

use std::collections::BTreeMap;

use api::moves::MoveOp;
use api::{
    ApplyError, Command, CommandResult, Content, Operation, Outcome, ShardId, ShardSet, Verdict,
};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::cluster::{Cluster, Proposal, SHARDS, append, delete};

const SEEDS: u64 = 12;
const TURNS: u32 = 1_500;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

struct Run {
    cluster: Cluster,
    random: StdRng,
    /// Version and length, by shard, collection and key.
    rows: BTreeMap<(u16, u32, Bytes), (u64, usize)>,
    sequences: BTreeMap<u16, u64>,
    /// Every request, and its outcome once it ran.
    requests: Vec<(Command, Option<Outcome>)>,
    /// Entries that leaders have decided to propose. Each may arrive at any time, and repeatedly.
    planned: Vec<Proposal>,
}

impl Run {
    fn turn(&mut self) {
        let Self { cluster, random, planned, requests, .. } = self;
        let (gid, shard) = (random.random_range(1..=3), *SHARDS.choose(random).unwrap());
        let meta = cluster.meta.state().clone();
        let undecided = Vec::from_iter(meta.sharding.undecided());
        let collection = *[1, meta.next_collection.0 - 1].choose(random).unwrap();
        match (random.random_range(0..200), undecided.choose(random)) {
            (0..100, _) => {
                let Some(next) = cluster.due().choose(random).cloned() else { return };
                planned.push(next.clone());
                if random.random_ratio(5, 6) {
                    cluster.propose(next);
                }
            }
            (100..125, _) if !planned.is_empty() => {
                cluster.propose(planned[recent(random, planned.len())].clone());
            }
            (125..155, _) => {
                let key = *KEYS.choose(random).unwrap();
                let operation = if random.random_ratio(1, 3) { delete(key) } else { append(key) };
                cluster.wait(random.random_range(1..2_000));
                requests.push((cluster.request(shard, collection, operation), None));
                self.attempt(self.cluster.owner(shard), self.requests.len() - 1);
            }
            (155..175, _) if !requests.is_empty() => {
                let request = recent(random, requests.len());
                (1..=3).for_each(|gid| self.attempt(gid, request));
            }
            (175..183, _) => {
                let some =
                    ShardSet::from_iter([shard, *SHARDS.choose(random).unwrap()].map(ShardId));
                let _maybe = cluster.meta.begin(&some.to_string(), gid);
            }
            (183, Some((id, _))) => assert_eq!(cluster.meta.abort(*id), Verdict::Done),
            (184..186, Some((id, it))) => {
                planned.push(Proposal::Data(it.from.0, vec![Content::Move(*id, MoveOp::Freeze)]));
            }
            (186..190, _) => drop(cluster.lagging.insert(gid, cluster.view(gid))),
            (190..194, _) => cluster.lagging.clear(),
            (194..196, _) => {
                cluster.lagging.clear();
                cluster.group(gid).reopen();
                cluster.meta.reopen();
            }
            (196, _) => cluster.begin_drop("films"),
            (197, _) if !meta.is_dropping("films") => assert!(cluster.create("films") > 1),
            (198, _) => cluster.begin_index(collection),
            _ => cluster.step_rows = random.random_range(1..20),
        }
    }

    fn attempt(&mut self, gid: u32, request: usize) {
        let (command, first) = &mut self.requests[request];
        let (shard, collection) = (command.header.shard.0, command.header.collection);
        let outcome = match self.cluster.send_to(gid, command) {
            CommandResult::Executed { outcome, replay: false } => outcome,
            CommandResult::Executed { outcome, .. } => return assert_eq!(Some(outcome), *first),
            CommandResult::Rejected(why) => return assert_ne!(why, ApplyError::IdReused),
        };
        assert_eq!(first.replace(outcome.clone()), None, "it ran twice");
        assert_eq!(self.cluster.owner(shard), gid, "O1");
        assert!(self.cluster.meta.state().collections.values().any(|it| it.id == collection), "O6");
        let key = (shard, collection.0, Bytes::copy_from_slice(command.action.key()));
        let (old, sequence) = (self.rows.remove(&key), self.sequences.entry(shard).or_default());
        let (mut version, length) = old.unwrap_or_default();
        *sequence += u64::from(outcome.verdict == Verdict::Done);
        if let Some(Operation::Append { .. }) = command.action.operation() {
            version = *sequence;
            self.rows.insert(key, (version, length + 1));
        }
        assert_eq!(outcome.number, version);
    }

    /// Checks that every successful read returns the model's row.
    fn check(&self) {
        self.cluster.check();
        let newest = self.cluster.meta.state().next_collection.0 - 1;
        for (shard, key) in SHARDS.into_iter().flat_map(|shard| KEYS.map(|key| (shard, key))) {
            for collection in [1, newest] {
                let group = &self.cluster.groups[&self.cluster.owner(shard)];
                let Ok(row) = group.get(shard, collection, key.as_bytes()) else { continue };
                let expected = self.rows.get(&(shard, collection, key.into())).copied();
                assert_eq!(row.map(|row| (row.version, row.value.len())), expected);
            }
        }
    }
}

/// An index below `count`, often one of the last.
fn recent(random: &mut StdRng, count: usize) -> usize {
    let reach = *[4, 40, count].choose(random).unwrap();
    random.random_range(count.saturating_sub(reach)..count)
}

#[test]
fn shards_that_move_at_random_behave_like_one_map() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut run = Run {
            cluster: Cluster::remembering(if seed % 2 == 0 { 12 } else { 1_000 }),
            random: StdRng::seed_from_u64(seed),
            rows: BTreeMap::new(),
            sequences: BTreeMap::new(),
            requests: Vec::new(),
            planned: Vec::new(),
        };
        run.cluster.add();
        for _ in 0..TURNS / 20 {
            (0..20).for_each(|_| run.turn());
            run.check();
        }
        run.cluster.lagging.clear();
        run.cluster.settle();
        run.check();
        let (cluster, meta) = (&run.cluster, run.cluster.meta.state());
        assert!(meta.sharding.tally.size.rows > 10, "hardly anything moved");
        let served = (1..=3).map(|gid| cluster.view(gid).owned_shards().unwrap().len());
        assert_eq!(served.sum::<usize>(), SHARDS.len());
        run.rows.retain(|(_, id, _), _| meta.collections.values().any(|it| it.id.0 == *id));
        assert_eq!(cluster.stored().iter().sum::<u64>(), run.rows.len() as u64, "O5");
        cluster.groups.values().for_each(|group| assert_eq!(group.merged().dump(), group.dump()));
    }
}
