//! A scenario in which a bulk load follows a source that keeps changing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::cluster::AdminOp;
use api::collection::Layout;
use api::load::Load;
use api::row::{LeaseId, Lineage, Row};
use api::service::{Bounds, Collections, Range};
use api::{GroupId, ShardSet};
use bytes::Bytes;
use rand::RngExt;

use crate::scenario::Scenario;
use crate::scene::calls::LONG_CALL;
use crate::scene::{Checked, Scene, ensure, same};

/// Bulk loads under faults.
pub const ALL: [Scenario; 1] = [Scenario::new("load_updates", 3, load_updates)
    .with_groups(2)
    .with_disk_reserve(1 << 30)
    .about("Updates of a bulk load meet a crash, an election, a move and full disks")];

const NAME: &str = "followed";

/// The rows of a store that is being copied.
#[derive(Default)]
struct Source {
    revision: u64,
    rows: BTreeMap<Bytes, Row>,
}

impl Source {
    /// Writes one key and deletes another, and returns that as a step.
    fn change(&mut self, scene: &mut Scene<'_, '_>) -> Load {
        self.revision += 1;
        let number = scene.rng.random_range(0..20_u32);
        let [key, gone] = [number, (number + 7) % 20].map(|n| Bytes::from(format!("key-{n}")));
        let lease = LeaseId::new(scene.rng.random_range(0..4));
        let lineage = Some(Lineage { created: 1, writes: self.revision, lease });
        let row = Row { key, value: "v".into(), version: self.revision, ttl_ms: None, lineage };

        self.rows.remove(&gone);
        self.rows.insert(row.key.clone(), row.clone());
        Load::Update {
            collection: None,
            revision: self.revision,
            rows: vec![row],
            deleted: vec![gone],
        }
    }

    fn follow(&mut self, scene: &mut Scene<'_, '_>, n: usize, steps: usize) -> Checked {
        for _ in 0..steps {
            let step = self.change(scene);
            send(scene, n, step)?;
            scene.pass_some(0..40)?;
        }
        Ok(())
    }
}

fn send(scene: &mut Scene<'_, '_>, n: usize, step: Load) -> Checked {
    scene.call(n, async move |it| it.load(LONG_CALL, NAME.to_owned(), step).await)??;
    Ok(())
}

fn load_updates(scene: &mut Scene<'_, '_>) -> Checked {
    let mut source = Source::default();
    send(scene, 0, Load::Begin { revision: 0 })?;
    source.follow(scene, 0, 20)?;

    let shard = Layout::Ordered.shard(NAME, &[]);
    let from = scene.meta().owner(shard).ok_or("the shard has no group")?;
    let leader = scene.leader_of(from)?;
    let other = scene.after(leader, 1);
    scene.crash(leader);
    source.follow(scene, other, 20)?;
    scene.start(leader);

    let to = GroupId(3 - from.0);
    scene
        .testbed
        .node(other)
        .administer(AdminOp::Pin { shards: ShardSet::from_iter([shard]), to: to.0 });
    while scene.meta().owner(shard) != Some(to) {
        source.follow(scene, other, 1)?;
    }
    scene.quiesce()?;

    (0..3).for_each(|n| scene.testbed.fill_disk(n));
    scene.pass(Duration::from_secs(5))?;
    let step = source.change(scene);
    ensure(send(scene, 0, step.clone()).is_err(), || "a full disk took a step".to_owned())?;
    (0..3).for_each(|n| scene.testbed.empty_disk(n));
    scene.pass(Duration::from_secs(5))?;
    send(scene, 0, step)?;

    let leases = BTreeSet::from_iter(source.rows.values().filter_map(Row::lease));
    send(scene, 0, Load::SetLeases(leases.iter().map(|id| (*id, 600_000)).collect()))?;
    send(scene, 0, Load::Finish { rows: source.rows.len() as u64, leases: leases.len() as u64 })?;
    let rows = scene.scan(1, LONG_CALL, NAME, Range::Keys(Bounds::default()))??;
    same("the rows", rows, source.rows.into_values().collect())
}
