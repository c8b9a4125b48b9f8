//! Runs random commands while shards move and collections are dropped, and compares every outcome
//! and read with the [`Model`].

use std::collections::BTreeSet;

use api::action::{Action, LeaseOp, Maintenance};
use api::limits::REPLAY_RESULT_BYTES_MAX;
use api::outcome::Value;
use api::query::{QueryError, Read, ReadOutput};
use api::replay::PayloadFormat::{Chaining, KeepingIds};
use api::row::{KeyRange, LeaseId, Lifetime};
use api::txn::{
    Compare, Keep, Operand, Push, RangeRead, Relation, Txn, TxnOp, TxnOutcome, TxnResults,
};
use api::watch::Event;
use api::{ApplyError, CollectionId, Command, CommandResult, Operation, ShardId, Verdict};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::model::{Model, aged};
use super::{EXPIRE, START_HISTORY, STOP_HISTORY, describe, elapse, grant, lease, leased};
use super::{put, query, watch};
use crate::data::history::CHAINED_BYTES_MAX;
use crate::data::tests::cluster::{Cluster, SHARDS, append, delete, first};
use crate::format::change::COPIED_BYTES_MAX;
use crate::format::seal::Record;
use crate::format::shards::Shard;
use crate::read::view::View;

/// Some keys are prefixes of others, or end at the boundary of an undo key's group.
const KEYS: [&str; 7] = ["a", "a\0", "ab", "b", "bcdefghi", "bcdefghi\0", "c"];

struct Run {
    random: StdRng,
    cluster: Cluster,
    /// The ids of the hashed and of the ordered collection.
    ids: [u32; 2],
    /// The hashed collection in each shard, and then the ordered one.
    models: Vec<Model>,
    /// The highest position that a watcher was given in each shard of the hashed collection.
    positions: [u64; 4],
    /// The highest renewal id so far.
    renewal: u64,
    /// The transactions that ran since the last check, with their results.
    ran: Vec<(Txn, TxnOutcome, TxnResults)>,
    /// What the run has exercised.
    seen: BTreeSet<String>,
}

const ORDERED: usize = SHARDS.len();

impl Run {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new();
        cluster.step_rows = 50;
        let hashed = SHARDS.map(|shard| Model::new(shard, false));
        Self {
            random: StdRng::seed_from_u64(seed),
            ids: [cluster.create("hashed"), cluster.create("ordered")],
            cluster,
            models: hashed.into_iter().chain([Model::new(SHARDS[1], true)]).collect(),
            positions: [0; 4],
            renewal: 0,
            ran: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random.random_range(0..limit)
    }

    fn flip(&mut self) -> bool {
        self.random.random()
    }

    fn key(&mut self) -> Bytes {
        Bytes::from(*KEYS.choose(&mut self.random).unwrap())
    }

    fn range(&mut self) -> KeyRange {
        match self.below(5) {
            0 => KeyRange::default(),
            1 => KeyRange::prefix(self.key()),
            2 => KeyRange { start: self.key(), end: Some(self.key()) },
            _ => KeyRange::key(self.key()),
        }
    }

    /// A recent revision, or sometimes the next one.
    fn revision(&mut self) -> u64 {
        (self.models[ORDERED].revision + 1).saturating_sub(self.below(12))
    }

    fn write(&mut self, ordered: bool) -> (Operation, Lifetime) {
        let operation = match self.below(5) {
            0 => append(self.key()),
            1 => Operation::Increment { key: self.key(), by: 3 },
            2 if self.flip() => {
                let bytes = if self.flip() { COPIED_BYTES_MAX + 1 } else { CHAINED_BYTES_MAX };
                put(self.key(), "x".repeat(bytes))
            }
            _ => put(self.key(), self.below(4).to_string()),
        };
        let lifetime = match self.below(4) {
            0 => Lifetime::Ttl(1 + self.below(100)),
            1 if ordered => leased(1 + self.below(2)),
            _ => Lifetime::Forever,
        };
        (operation, lifetime)
    }

    fn read(&mut self) -> RangeRead {
        let (range, revision) = (self.range(), (self.below(3) == 0).then(|| self.revision()));
        let limit = self.random.random_range(1..8);
        RangeRead { range, revision, limit, keys_only: self.below(4) == 0 }
    }

    fn compare(&mut self) -> Compare {
        use Relation::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
        let operand = match self.below(6) {
            0 => Operand::Value(self.below(4).to_string().into()),
            1 => Operand::Version(self.revision()),
            2 => Operand::Created(self.revision() * self.below(2)),
            3 => Operand::Writes(self.below(3)),
            4 => Operand::Number(self.random.random_range(-1..12)),
            _ => Operand::Lease(LeaseId::new(self.below(3))),
        };
        let relations = [Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual];
        Compare {
            relation: *relations.choose(&mut self.random).unwrap(),
            range: self.range(),
            operand,
        }
    }

    fn txn(&mut self, depth: u64) -> Txn {
        let compare = (0..self.below(3)).map(|_| self.compare()).collect();
        let [then, otherwise] =
            [(); 2].map(|()| (0..self.below(5)).map(|_| self.op(depth)).collect());
        Txn { compare, then, otherwise }
    }

    fn op(&mut self, depth: u64) -> TxnOp {
        match self.below(9) {
            0 if depth < 2 => TxnOp::Txn(self.txn(depth + 1)),
            1 => TxnOp::Delete { range: self.range(), previous: self.flip() },
            2..5 => {
                let (operation, lifetime) = self.write(true);
                let is_put = matches!(operation, Operation::Put { .. });
                let [value, keeps_lifetime] = [(); 2].map(|()| is_put && self.below(8) == 0);
                let keep = Keep { value, lifetime: keeps_lifetime };
                TxnOp::Write { operation, lifetime, keep, previous: self.flip() }
            }
            5 => TxnOp::Select(RangeRead { limit: self.random.random_range(0..4), ..self.read() }),
            6 => {
                let (_, lifetime) = self.write(true);
                let values = (0..=self.below(2)).map(|value| value.to_string().into()).collect();
                TxnOp::Push(Push { key: self.key(), values, lifetime })
            }
            _ => TxnOp::Read(self.read()),
        }
    }

    fn action(&mut self, part: usize) -> Action {
        let (ordered, number) = (part == ORDERED, 1 + self.below(2));
        match self.below(if ordered { 40 } else { 18 }) {
            0..10 => {
                let (operation, lifetime) = self.write(ordered);
                Action::Write { operation, lifetime, ordered }
            }
            10 => Action::Write {
                operation: delete(self.key()),
                lifetime: Lifetime::Forever,
                ordered,
            },
            11 => EXPIRE,
            12 => Action::Maintain(Maintenance::ExpireKey(self.key())),
            13 if self.below(4) == 0 => {
                Action::Maintain(Maintenance::DiscardHistory(self.revision()))
            }
            13 => Action::Maintain(Maintenance::Trim {
                before_ms: self.cluster.group(1).time_ms - self.below(200),
                through: if self.flip() { u64::MAX } else { self.revision() },
            }),
            14 => STOP_HISTORY,
            15..18 => START_HISTORY,
            18 => Action::Compact(self.revision()),
            19..23 => grant(number, 2_000 + self.below(10)),
            23 => Action::Lease(LeaseOp::Renew(lease(number))),
            24 if self.flip() => {
                let scope = api::action::Scope { prefixes: vec![self.key(), self.key()] };
                Action::Lease(LeaseOp::RevokeWithin { id: lease(number), scope })
            }
            24 => Action::Lease(LeaseOp::Revoke(lease(number))),
            25 | 26 => {
                let known = self.models[part].leases.get(&lease(number)).and_then(|it| it.renewal);
                elapse(number, known.unwrap_or(1) - self.below(2), self.below(3_000))
            }
            _ => Action::Txn(self.txn(0)),
        }
    }

    fn id(&self, part: usize) -> u32 {
        self.ids[usize::from(part == ORDERED)]
    }

    /// A view of the group that serves the part, unless its shard is frozen.
    fn view(&self, part: usize) -> Option<View> {
        let shard = self.models[part].shard;
        Some(self.cluster.view(self.cluster.owner(shard)))
            .filter(|it| it.summary().served().contains(ShardId(shard)))
    }

    fn query(&self, part: usize, read: Read) -> Result<ReadOutput, QueryError> {
        let view = self.view(part).unwrap();
        query(&view, &[self.models[part].shard], self.id(part), read).map(|reply| reply.found)
    }

    fn command(&mut self, part: usize) {
        let (shard, ordered) = (self.models[part].shard, part == ORDERED);
        let action = match ordered && !self.models[part].recording {
            true => Action::Maintain(Maintenance::StartHistory { ordered }),
            false => self.action(part),
        };
        let command = self.cluster.request(shard, self.id(part), action.clone());
        if Command::decode(command.encode()).is_err() {
            return assert!(matches!(action, Action::Txn(_)), "only a transaction can be invalid");
        }
        // Leaders learn of the end of an upgrade at different times, so the formats alternate.
        let format = if self.below(4) == 0 { KeepingIds } else { Chaining };
        self.cluster.group(self.cluster.owner(shard)).format = format;

        let Some(view) = self.view(part) else {
            let result = self.cluster.send(&command);
            self.seen.insert("frozen".into());
            return assert!(matches!(result, CommandResult::Rejected(ApplyError::NotOwner { .. })));
        };
        let sequence =
            Shard::read(&view.tables, &view.txn, ShardId(shard)).unwrap().unwrap().sequence;
        let model = &mut self.models[part];
        if ordered && !model.recording {
            model.start(sequence);
        }
        let passes_group = model.recording || action == START_HISTORY;
        model.next_version =
            1 + if passes_group { view.watermark().unwrap().sequence } else { sequence };
        if passes_group && !ordered {
            assert!(model.next_version > self.positions[part], "WATCH-1: {action:?}");
        }
        model.now_ms = command.header.issued_at_ms;
        let (expected, results) = model.run(&action);
        drop(view);
        assert_eq!(first(self.cluster.send(&command)), expected, "{action:?}");
        self.seen.insert(format!("{:?}", expected.verdict));
        if action.is_deduplicated() && self.below(8) == 0 {
            let mut kept = expected.clone();
            if matches!(&kept.value, Value::Bytes(it) if it.len() > REPLAY_RESULT_BYTES_MAX) {
                kept.value = Value::Omitted;
            }
            self.cluster.assert_replayed(&(command, kept));
        }
        if let (Action::Txn(txn), Some(results)) = (action, results) {
            let outcome = TxnOutcome::decode(&expected).unwrap();
            let read = |outcome| self.query(part, Read::Txn { txn: txn.clone(), outcome });
            assert_eq!(
                read(Some(outcome.clone())),
                Ok(ReadOutput::Txn(results.clone())),
                "{txn:?}"
            );
            if let Some(derived) = TxnResults::without_reading(&txn, &outcome) {
                assert_eq!(derived, results, "{txn:?}");
            }
            if txn.is_read_only() {
                assert_eq!(read(None), Ok(ReadOutput::Txn(results.clone())), "{txn:?}");
            }
            self.ran.push((txn, outcome, results));
        }
        if ordered {
            self.check_leases();
        }
    }

    fn check_leases(&mut self) {
        let view = self.view(ORDERED).unwrap();
        for id in [1, 2].map(lease) {
            let Ok(ReadOutput::Lease(found)) = self.query(ORDERED, Read::Lease { id, keys: true })
            else {
                panic!("lease {id} cannot be read")
            };
            let model = &mut self.models[ORDERED];
            let keys = model.keys(|row| row.lease() == Some(id));
            let expected = model.leases.get(&id).map(|it| (it.ttl_ms, keys.len() as u64, keys));
            assert_eq!(found.map(|it| (it.ttl_ms, it.rows, it.keys)), expected);
            let stored =
                view.summary().lease((ShardId(model.shard), CollectionId(self.ids[1]), id));
            assert_eq!(stored.is_some(), expected.is_some());
            let Some((stored, lease)) = stored.zip(model.leases.get_mut(&id)) else { continue };
            if lease.renewal.is_none() {
                assert!(stored.id > self.renewal, "LEASE-2: a renewal id repeats");
                (lease.renewal, self.renewal) = (Some(stored.id), stored.id);
            }
            assert_eq!((Some(stored.id), stored.remaining_ms), (lease.renewal, lease.remaining_ms));
        }
    }

    fn check_rows(&mut self, part: usize, revision: Option<u64>) {
        let now_ms = self.view(part).unwrap().group_time_ms().unwrap();
        let all = RangeRead { range: KeyRange::default(), revision, limit: 100, keys_only: false };
        for read in [all, RangeRead { revision, ..self.read() }] {
            let model = &self.models[part];
            let expected = match revision {
                Some(at) if at < model.oldest() => {
                    Err(QueryError::Compacted { oldest: model.oldest() })
                }
                Some(at) if at > model.revision => {
                    Err(QueryError::FutureRevision { current: model.revision })
                }
                _ => Ok(model.page(&read, now_ms)),
            };
            let count = expected.as_ref().map_err(|error| *error).map(|_| {
                ReadOutput::Count(
                    model.page(&RangeRead { limit: 100, ..read.clone() }, 0).0.len() as u64
                )
            });
            assert_eq!(
                self.query(part, Read::Count { range: read.range.clone(), revision }),
                count
            );
            let expected = expected.map(|(rows, more)| ReadOutput::Rows { rows, more });
            assert_eq!(self.query(part, Read::Rows(read.clone())), expected, "{read:?}");
        }
    }

    /// Reads the events of `parts`, which one group serves, from one position.
    fn check_events(&mut self, parts: &[usize], after: u64) {
        let view = self.view(parts[0]).unwrap();
        let models = Vec::from_iter(parts.iter().map(|part| &self.models[*part]));
        let shards = Vec::from_iter(models.iter().map(|model| model.shard));
        let found = watch(&view, &shards, self.id(parts[0]), after);
        for model in &models {
            if !model.recording {
                return assert_eq!(found, Err(QueryError::NoHistory));
            }
            if after < model.trimmed || after + 1 < model.compacted {
                return assert_eq!(found, Err(QueryError::Compacted { oldest: model.oldest() }));
            }
        }
        let now_ms = view.group_time_ms().unwrap();
        let events = models.iter().flat_map(|model| &model.log).map(|(_, event)| Event {
            row: aged(&event.row, now_ms),
            previous: event.previous.as_ref().map(|row| aged(row, now_ms)),
            ..event.clone()
        });
        let mut expected = Vec::from_iter(events.filter(|event| event.row.version > after));
        expected.sort_by_key(|event| event.row.version);
        let (events, position, more) = found.unwrap();
        assert_eq!((&events, more), (&expected, false));
        assert!(events.iter().all(|event| event.row.version <= position));
        self.seen.extend(events.iter().map(|event| format!("{:?}", event.kind)));
        for &part in parts {
            match self.positions.get_mut(part) {
                Some(known) => *known = position.max(*known),
                None => assert_eq!(position, self.models[part].revision),
            }
        }
    }

    /// Compares the reads of every part at every revision and position that it still has.
    fn check(&mut self) {
        let served = Vec::from_iter((0..=ORDERED).filter(|part| self.view(*part).is_some()));
        for &part in &served {
            self.check_rows(part, None);
            let model = &self.models[part];
            let versions = model.log.iter().map(|(_, event)| event.row.version);
            let versions = BTreeSet::from_iter(versions.chain([model.trimmed]));
            let owner = |part: usize| self.cluster.owner(self.models[part].shard);
            let mut together = served.clone();
            together
                .retain(|it| (*it == ORDERED) == (part == ORDERED) && owner(*it) == owner(part));
            for after in versions.iter().copied().chain(model.trimmed.checked_sub(1)) {
                self.check_events(&[part], after);
            }
            let start = together.iter().map(|part| self.models[*part].trimmed).max().unwrap();
            self.check_events(&together, start);
        }
        if served.contains(&ORDERED) && self.models[ORDERED].recording {
            let model = &self.models[ORDERED];
            for revision in model.oldest() - 1..model.revision + 2 {
                self.check_rows(ORDERED, Some(revision));
            }
            self.check_old_results();
        }
    }

    /// A retry gets the first results, apart from their TTLs, until they are trimmed.
    fn check_old_results(&mut self) {
        for (txn, outcome, results) in std::mem::take(&mut self.ran) {
            let trimmed = self.models[ORDERED].trimmed;
            let reads = txn.all_ops().filter_map(|op| match op {
                TxnOp::Read(read) | TxnOp::Select(read) => read.revision,
                _ => None,
            });
            let needed = reads.fold(outcome.revision - u64::from(outcome.changed), u64::min);
            match self.query(ORDERED, Read::Txn { txn, outcome: Some(outcome) }) {
                Ok(ReadOutput::Txn(found)) => {
                    assert_eq!(without_ttls(&found), without_ttls(&results))
                }
                found => {
                    assert_eq!(found, Err(QueryError::Compacted { oldest: trimmed }));
                    assert!(needed < trimmed);
                }
            }
        }
    }

    fn step(&mut self) {
        let shard = *SHARDS.choose(&mut self.random).unwrap();
        match self.below(200) {
            0 => {
                let ordered = self.flip();
                let name = if ordered { "ordered" } else { "hashed" };
                self.cluster.begin_drop(name);
                self.cluster.settle();
                self.ids[usize::from(ordered)] = self.cluster.create(name);
                for model in self.models.iter_mut().filter(|model| model.ordered == ordered) {
                    *model = Model::new(model.shard, ordered);
                }
                self.positions = if ordered { self.positions } else { [0; 4] };
                self.ran.retain(|_| !ordered);
            }
            1 | 2 => {
                let undecided =
                    self.cluster.meta.state().sharding.undecided().next().map(|it| it.0);
                let _verdict = undecided.map(|id| self.cluster.meta.abort(id));
            }
            3..6 => {
                let group = self.cluster.group(self.cluster.owner(shard));
                let live = describe(group.view().summary());
                group.reopen();
                assert_eq!(describe(group.view().summary()), live);
            }
            6..12 => {
                let to = 3 - self.cluster.owner(shard);
                let _busy = self.cluster.meta.begin(&shard.to_string(), to);
            }
            12..18 => self.check(),
            18..65 => (0..=self.below(3)).for_each(|_| _ = self.cluster.step()),
            _ => {
                let millis = self.below(10);
                self.cluster.wait(millis);
                let part = self.random.random_range(0..2 * ORDERED).min(ORDERED);
                self.command(part);
            }
        }
    }
}

/// Describes results without the numbers in their TTLs.
fn without_ttls(results: &TxnResults) -> Vec<String> {
    let text = format!("{results:?}");
    let parts = text.split("ttl_ms: Some(");
    parts.map(|part| part.trim_start_matches(char::is_numeric).to_owned()).collect()
}

#[test]
fn random_commands_agree_with_the_model() {
    let mut seen = BTreeSet::new();
    for seed in 0..6 {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        (0..800).for_each(|_| run.step());
        run.cluster.settle();
        run.check();
        run.cluster.check();
        run.cluster.groups.values_mut().for_each(|group| group.assert_reproducible());
        seen.extend(run.seen);
    }
    use Verdict::{Compacted, FutureRevision, KeyTaken, NoSuchKey, NoSuchLease, NotANumber};
    let verdicts = [NoSuchLease, NoSuchKey, Compacted, FutureRevision, NotANumber, KeyTaken];
    let others = ["frozen", "Put", "Delete(Client)", "Delete(Ttl)", "Delete(Lease)"];
    for wanted in verdicts.map(|it| format!("{it:?}")).into_iter().chain(others.map(String::from)) {
        assert!(seen.contains(&wanted), "no run had {wanted}");
    }
}
