//! A test cluster of one meta machine and several data machines, driven by the entries that their
//! leaders would propose.

use std::collections::BTreeMap;

use api::action::Action;
use api::moves::MoveOp;
use api::payload::Prepare;
use api::reshard::Reshard;
use api::service::Row;
use api::topology::GroupState;
use api::{
    CollectionId, Command, CommandResult, Content, GroupId, Header, MetaOperation, MoveId,
    Operation, Outcome, RequestClass, RequestId, ShardId,
};
use bytes::Bytes;

use super::harness::{Harness, commands};
use crate::data::lifecycle;
use crate::data::moves::Stage;
use crate::dedup::Bounds;
use crate::format::blob::OTHER_RECORDS;
use crate::meta::drops::DropStep;
use crate::meta::tests::harness::Harness as Meta;
use crate::read::view::View;

/// The shards in use. At first group 1 has three of them, and group 2 the last.
pub(super) const SHARDS: [u16; 4] = [0, 1, 64, 1023];

/// What a leader proposes next.
#[derive(Clone, Debug)]
pub(super) enum Proposal {
    Data(u32, Vec<Content>),
    Meta(MetaOperation),
}

pub(super) struct Cluster {
    pub(super) meta: Meta,
    /// The data groups, including removed ones.
    pub(super) groups: BTreeMap<u32, Harness>,
    /// Lagging replicas that export parts instead of their leaders.
    pub(super) lagging: BTreeMap<u32, View>,
    /// Rows that one step deletes or indexes. A part has about as many.
    pub(super) step_rows: u32,
    /// Everything that was proposed.
    pub(super) history: Vec<Proposal>,
    bounds: Bounds,
    now_ms: u64,
    requests: u64,
}

impl Cluster {
    /// Two groups, and the empty collection 1, `books`.
    pub(super) fn new() -> Self {
        Self::remembering(Bounds::FORMAT.items_max)
    }

    pub(super) fn remembering(items_max: u64) -> Self {
        let bounds = Bounds { items_max, ..Bounds::FORMAT };
        let mut cluster = Self {
            meta: Meta::bootstrapped(2),
            groups: [1, 2].map(|gid| (gid, Harness::bounded(bounds))).into(),
            lagging: BTreeMap::new(),
            step_rows: 2,
            history: Vec::new(),
            bounds,
            now_ms: 0,
            requests: 0,
        };
        cluster.wait(10_000_000);
        cluster.create("books");
        cluster.settle();
        cluster
    }

    /// With two rows in each shard: `a` and `b` in the first, `c` and `d` in the next, and so on.
    pub(super) fn filled() -> Self {
        let mut cluster = Self::new();
        for (shard, key) in SHARDS.into_iter().flat_map(|it| [it; 2]).zip(b'a'..) {
            cluster.write(shard, 1, append(vec![key]));
        }
        cluster
    }

    pub(super) fn group(&mut self, gid: u32) -> &mut Harness {
        self.groups.get_mut(&gid).unwrap()
    }

    pub(super) fn view(&self, gid: u32) -> View {
        self.groups[&gid].view()
    }

    pub(super) fn owner(&self, shard: u16) -> u32 {
        self.meta.state().owner(ShardId(shard)).unwrap().0
    }

    pub(super) fn stage(&self, gid: u32, id: MoveId) -> Option<Stage> {
        self.view(gid).side(id).unwrap().map(|side| side.stage)
    }

    /// Advances all clocks.
    pub(super) fn wait(&mut self, millis: u64) {
        self.now_ms += millis;
        self.groups.values_mut().for_each(|group| group.time_ms = self.now_ms);
    }

    pub(super) fn add(&mut self) -> u32 {
        let gid = self.meta.add();
        self.groups.insert(gid, Harness::bounded(self.bounds));
        self.wait(0);
        gid
    }

    pub(super) fn create(&mut self, name: &str) -> u32 {
        let outcome = self.meta.run(MetaOperation::CreateCollection { name: name.to_owned() });
        outcome.number.try_into().unwrap()
    }

    pub(super) fn begin_drop(&mut self, name: &str) {
        self.meta.run(MetaOperation::BeginDrop { name: name.to_owned() });
    }

    pub(super) fn begin_index(&mut self, collection: u32) {
        self.meta.run(MetaOperation::IndexValues { collection: CollectionId(collection) });
    }

    /// Builds a new request, alternating between the request classes.
    pub(super) fn request(
        &mut self,
        shard: u16,
        collection: u32,
        action: impl Into<Action>,
    ) -> Command {
        let action = action.into();
        self.requests += 1;
        let is_even = self.requests.is_multiple_of(2);
        let header = Header {
            id: RequestId::made_here(8, self.requests),
            class: if is_even { RequestClass::Internal } else { RequestClass::Client },
            issued_at_ms: self.now_ms,
            fingerprint: action.fingerprint(&shard.to_string()),
            shard: ShardId(shard),
            collection: CollectionId(collection),
        };
        Command { header, action, author: None }
    }

    pub(super) fn send_to(&mut self, gid: u32, command: &Command) -> CommandResult {
        self.group(gid).command(command.header, command.action.clone())
    }

    /// Sends a command to the owner of its shard.
    pub(super) fn send(&mut self, command: &Command) -> CommandResult {
        self.send_to(self.owner(command.header.shard.0), command)
    }

    /// Sends a new request, which must be executed.
    #[track_caller]
    pub(super) fn write(
        &mut self,
        shard: u16,
        cid: u32,
        action: impl Into<Action>,
    ) -> (Command, Outcome) {
        let command = self.request(shard, cid, action);
        let outcome = first(self.send(&command));
        (command, outcome)
    }

    /// Writes to `books` with one entry of new requests.
    pub(super) fn write_all(
        &mut self,
        shard: u16,
        operations: impl Iterator<Item = Operation>,
    ) -> Vec<Command> {
        let entry = Vec::from_iter(operations.map(|it| self.request(shard, 1, it)));
        self.group(self.owner(shard))
            .apply(&commands(&entry))
            .into_iter()
            .map(first)
            .for_each(drop);
        entry
    }

    #[track_caller]
    pub(super) fn assert_replayed(&mut self, (command, outcome): &(Command, Outcome)) {
        assert_eq!(
            self.send(command),
            CommandResult::Executed { outcome: outcome.clone(), replay: true }
        );
    }

    pub(super) fn get(&self, shard: u16, collection: u32, key: &str) -> Option<Row> {
        self.groups[&self.owner(shard)].get(shard, collection, key.as_bytes()).unwrap()
    }

    /// How many rows each group stores, served or not.
    pub(super) fn stored(&self) -> Vec<u64> {
        self.groups.values().map(|group| group.verify().total.rows).collect()
    }

    /// Checks O1, and runs the consistency checks of an open and of a scrub.
    pub(super) fn check(&self) {
        for (gid, group) in &self.groups {
            let view = group.view();
            for (shard, _) in view.owned_shards().unwrap() {
                assert_eq!(self.owner(shard.0), *gid, "O1: shard {shard} is served by another");
            }
            group.assert_sound();
        }
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        assert!(self.history.len() < 20_000, "too many proposals: {proposal:?}");
        match &proposal {
            Proposal::Data(gid, entries) => {
                entries.iter().for_each(|it| drop(self.group(*gid).apply(it)))
            }
            Proposal::Meta(operation) => drop(self.meta.run(operation.clone())),
        }
        self.history.push(proposal);
    }

    /// Proposes the first thing that is due, if any is.
    pub(super) fn step(&mut self) -> bool {
        self.due().into_iter().next().map(|next| self.propose(next)).is_some()
    }

    pub(super) fn reach(&mut self, gid: u32, id: MoveId, stage: Stage) {
        while self.stage(gid, id) != Some(stage) {
            assert!(self.step(), "group {gid} never reached {stage:?}");
        }
    }

    pub(super) fn settle(&mut self) {
        while self.step() {}
        let meta = self.meta.state();
        assert!(meta.sharding.moves.is_empty() && meta.drops.is_empty());
        for view in meta.groups.iter().map(|gid| self.view(gid.0)) {
            let mut records = view.tables.meta.range(&view.txn, &OTHER_RECORDS).unwrap();
            assert!(records.next().is_none(), "a move left records behind");
        }
    }

    /// Runs a move to completion.
    pub(super) fn shift(&mut self, shards: &str, to: u32) {
        self.meta.begin(shards, to).unwrap();
        self.settle();
        self.check();
    }

    /// What leaders would propose at this moment. Steps of moves come last.
    pub(super) fn due(&self) -> Vec<Proposal> {
        let (meta, mut due) = (self.meta.state(), Vec::new());
        due.extend(meta.groups.iter().filter_map(|gid| self.chore(*gid)));
        for &group in meta.groups.iter() {
            for (id, side) in self.view(group.0).sides().unwrap() {
                let step = match (side.stage, meta.sharding.moves.get(&id).map(|it| it.committed)) {
                    (Stage::Clearing, _) => MoveOp::Clear(self.step_rows),
                    (_, None) => MoveOp::Cancel,
                    (Stage::Frozen, Some(Some(epoch))) => MoveOp::Release(epoch),
                    (_, Some(Some(epoch))) => MoveOp::Activate(epoch),
                    (_, Some(None)) => continue,
                };
                due.push(Proposal::Data(group.0, vec![Content::Move(id, step)]));
            }
            for (&id, it) in meta.sharding.moves.iter().filter(|(_, it)| it.occupies(group)) {
                let is_done = it.committed.is_some() && self.stage(group.0, id).is_none();
                due.extend(is_done.then(|| reshard(Reshard::Finish { id, group })));
            }
        }
        due.extend(meta.sharding.undecided().map(|(id, _)| self.copy(id)));
        due
    }

    fn copy(&self, id: MoveId) -> Proposal {
        let it = &self.meta.state().sharding.moves[&id];
        let (from, to) = (it.from.0, it.to.0);
        let step = |gid, step| Proposal::Data(gid, vec![Content::Move(id, step)]);
        let Some(side) = self.view(to).side(id).unwrap() else {
            return self.prepared(to, Content::Move(id, MoveOp::Receive(it.shards)));
        };
        assert_ne!(side.stage, Stage::Failed, "O3");
        if side.stage == Stage::Complete {
            return reshard(Reshard::Commit { id, size: self.view(to).size(it.shards).unwrap() });
        }
        let export =
            |view: &View| view.export(id, &side.cursor, 40 * self.step_rows as usize).unwrap();
        match self.lagging.get(&from).and_then(export).or_else(|| export(&self.view(from))) {
            None => step(from, MoveOp::Send(it.shards)),
            Some(it)
                if it.behind == Some(0) && it.part.rows.is_empty() && it.part.end.is_none() =>
            {
                step(from, MoveOp::Freeze)
            }
            Some(it) => step(to, MoveOp::Import(Box::new(it.part))),
        }
    }

    /// The next entry that a group would propose, apart from move steps.
    fn chore(&self, group: GroupId) -> Option<Proposal> {
        let (meta, view, rows_max) = (self.meta.state(), self.view(group.0), self.step_rows);
        let entry = |content| Some(Proposal::Data(group.0, vec![content]));
        let end = |watermark| Some(reshard(Reshard::EndGroup { group, watermark }));
        match meta.topology.group_state(group)? {
            GroupState::Closing if lifecycle::is_closed(&view.tables, &view.txn).unwrap() => {
                return end(Some(view.watermark().unwrap()));
            }
            GroupState::Closing => return entry(Content::Close),
            GroupState::Leaving if meta.owned_by(group).is_empty() => return end(None),
            _ => {}
        }
        let (known, mut shards) = (view.known_shards().unwrap(), SHARDS.map(ShardId).to_vec());
        shards.retain(|it| meta.owner(*it) == Some(group) && !known.contains(*it));
        if let Some(owner) = shards.first().and_then(|it| meta.shard(*it)) {
            return Some(self.prepared(group.0, Content::Assign { epoch: owner.epoch, shards }));
        }
        match meta.drop_step(group, &view, 1).unwrap() {
            DropStep::Propose(entries) => return Some(Proposal::Data(group.0, entries)),
            DropStep::Report(mut operations) if !operations.is_empty() => {
                return operations.pop().map(Proposal::Meta);
            }
            DropStep::Report(_) => {}
        }
        if let Some(&collection) = meta.unswept(group).first() {
            return match view.fence(collection).unwrap().unwrap().swept {
                false => entry(Content::Sweep { collection, rows_max }),
                true => Some(Proposal::Meta(MetaOperation::AckSwept { collection, group })),
            };
        }
        let collection = meta.indexed().find(|it| !view.is_indexed(*it).unwrap())?;
        entry(Content::Index { collection, rows_max })
    }

    /// Proposes `content`, preceded by a `Prepare` entry if the group was added later.
    fn prepared(&self, gid: u32, content: Content) -> Proposal {
        let meta = self.meta.state();
        let live = |id| meta.collections.values().find(|it| it.id.0 == id && !it.dropping);
        let prepare = Content::Prepare(Prepare {
            config: meta.config,
            watermark: meta.sharding.watermark,
            first: CollectionId(1),
            collections: (1..meta.next_collection.0).map(|id| Some(live(id)?.indexed)).collect(),
        });
        Proposal::Data(gid, if gid > 2 { vec![prepare, content] } else { vec![content] })
    }
}

/// Runs `then` on a filled cluster at every step after `begin`, from no steps to all of them.
pub(super) fn in_every_stage<T>(begin: impl Fn(&mut Cluster) -> T, then: impl Fn(&mut Cluster, T)) {
    for steps in 0.. {
        let mut cluster = Cluster::filled();
        let begun = begin(&mut cluster);
        if !(0..steps).all(|_| cluster.step()) {
            return assert!(steps > 4, "hardly anything happened");
        }
        println!("after {steps} steps");
        then(&mut cluster, begun);
        cluster.check();
    }
}

fn reshard(change: Reshard) -> Proposal {
    Proposal::Meta(MetaOperation::Reshard(change))
}

/// Appends an `x`, so that the value's length shows how often the operation ran.
pub(super) fn append(key: impl Into<Bytes>) -> Operation {
    Operation::Append { key: key.into(), value: "x".into(), bytes_max: 1 << 12 }
}

pub(super) fn delete(key: impl Into<Bytes>) -> Operation {
    Operation::Delete { key: key.into(), condition: api::Condition::Always }
}

/// The outcome of a request that must have run just now.
#[track_caller]
pub(super) fn first(result: CommandResult) -> Outcome {
    let CommandResult::Executed { outcome, replay: false } = result else { panic!("{result:?}") };
    outcome
}

#[track_caller]
pub(super) fn assert_stale(result: &CommandResult) {
    assert!(matches!(result, CommandResult::Rejected(api::ApplyError::Stale { .. })), "{result:?}");
}
