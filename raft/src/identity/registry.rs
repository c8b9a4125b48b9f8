//! Shares this node's identity and generations between tasks.
//!
//! Every change is persisted before it becomes visible. A disk error here is a fault that stops the
//! node. A stalled disk blocks writers, but never readers.

use std::path::PathBuf;
use std::sync::Arc;

use failpoints::{CrashPoint, InjectedBug};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use api::{ClusterId, Incarnation};
use disk::Fault;
use disk::fault::OrFault;
use runtime::meter::WorkMeter;

use crate::identity::generations::{Generation, GenerationCheck, Generations};
use crate::identity::rejoin::{self, Rejoin};
use crate::identity::{Adopted, Identity};

/// An empty file that exists from before a node joins a running cluster until it has its replicas.
/// It is not a field of the identity, which the previous release could then not read.
const JOINING_FILE: &str = "joining";

/// This node's identity and generations.
pub struct Registry {
    data: PathBuf,
    /// Held while the identity is written.
    writing: Mutex<()>,
    /// The identity as last written. Held only to copy or replace it.
    identity: Mutex<Identity>,
    /// Held while generations are written.
    generations: Mutex<Generations>,
    /// This directory's generation as last written. Held only to copy or replace it.
    generation: Mutex<Generation>,
    /// The generations of other members as last written. Held only to search or replace them.
    met: Mutex<Vec<Generation>>,
    /// Lets one write run at a time, so that a hung disk does not use up the blocking pool.
    turn: Arc<Semaphore>,
    /// Advances with each finished write.
    pub writes: WorkMeter,
    /// The cluster that this directory belongs to, once it has one.
    pub adopted: watch::Sender<Option<Adopted>>,
    on_fault: Box<dyn Fn(&Fault) + Send + Sync>,
}

impl Registry {
    /// Creates a registry from the identity and the generations that were loaded from `data`.
    pub fn new(
        data: PathBuf,
        identity: Identity,
        generations: Generations,
        on_fault: impl Fn(&Fault) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let adopted = watch::Sender::new(identity.adopted.clone());
        let on_fault = Box::new(on_fault);
        let generation = Mutex::new(generations.own(identity.incarnation));
        let met = Mutex::new(generations.met().to_vec());
        Arc::new(Self {
            data,
            writing: Mutex::default(),
            identity: Mutex::new(identity),
            generations: Mutex::new(generations),
            generation,
            met,
            turn: Arc::new(Semaphore::new(1)),
            writes: WorkMeter::default(),
            adopted,
            on_fault,
        })
    }

    /// Returns the current identity.
    pub fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// Waits until this node belongs to a cluster.
    pub async fn adopted(&self) -> Adopted {
        let mut adopted = self.adopted.subscribe();
        let found = adopted.wait_for(Option::is_some).await.map(|adopted| adopted.clone());
        found.ok().flatten().expect("`self` owns the sender")
    }

    /// Joins a cluster, durably. Fails if this node belongs to another cluster, or if the
    /// invitation is for another incarnation (F3).
    pub fn adopt(&self, new: Adopted) -> Result<(), String> {
        let _guard = self.writing.lock();
        let mut identity = self.identity();
        let me = new.topology().nodes.remove(&new.node_id).map(|node| node.member);
        let me = me.filter(|me| me.name == identity.name);
        if !me.is_some_and(|me| is_same_incarnation(me.incarnation, identity.incarnation)) {
            return Err("the invitation is for another incarnation of this node".to_owned());
        }

        match &identity.adopted {
            Some(old) if old.cluster_id == new.cluster_id && old.node_id == new.node_id => Ok(()),
            Some(old) => Err(format!("already a member of cluster {}", old.cluster_id)),
            None => {
                let cluster = new.cluster_id;
                identity.adopted = Some(new.clone());
                CrashPoint::ClusterAdopting.reached();
                // The id is on disk before any task or peer learns of it (I2).
                self.replace(identity)?;
                CrashPoint::ClusterAdopted.reached();
                tracing::info!(%cluster, node_id = %new.node_id, "joined the cluster");
                self.adopted.send_replace(Some(new));
                Ok(())
            }
        }
    }

    /// Changes the membership record durably, to store that Raft has run here (I3), that the
    /// bootstrap is complete, or a new topology. Does nothing if the node has no cluster.
    pub fn update(&self, change: impl FnOnce(&mut Adopted)) -> Result<(), String> {
        let _guard = self.writing.lock();
        let mut identity = self.identity();
        let Some(adopted) = &mut identity.adopted else { return Ok(()) };
        let before = adopted.clone();
        change(adopted);
        if *adopted == before {
            return Ok(());
        }
        self.replace(identity)
    }

    /// Records durably that the next start deletes this node's data, and joins that cluster again.
    pub fn begin_rejoin(&self, cluster_id: ClusterId) -> Result<(), String> {
        let rejoin = Rejoin { cluster_id, removed: self.identity().incarnation };
        self.or_report(rejoin.store(&self.data))
    }

    /// Records durably that this node joins a running cluster.
    pub fn begin_join(&self) -> Result<(), String> {
        self.or_report(disk::file::write_durably(&self.data.join(JOINING_FILE), &[]))
    }

    /// Whether a join has begun and not finished, in this process or an earlier one.
    pub fn is_joining(&self) -> Result<bool, Fault> {
        let path = self.data.join(JOINING_FILE);
        path.try_exists().or_fault("stat file", &path)
    }

    /// Records that the join has finished. If a crash undoes that, the next start checks again.
    pub fn finish_join(&self) -> Result<(), String> {
        self.or_report(disk::file::remove_if_present(&self.data.join(rejoin::FILE)))?;
        self.or_report(disk::file::remove_if_present(&self.data.join(JOINING_FILE)))
    }

    /// Returns this directory's generation.
    pub fn generation(&self) -> Generation {
        *self.generation.lock()
    }

    /// Raises this directory's generation, durably, and at least above `other`.
    pub fn raise_generation(&self, other: u64) -> Result<(), String> {
        let mut generations = self.generations.lock();
        self.or_report(generations.raise_above(other))?;
        let mut generation = self.generation.lock();
        *generation = generations.own(generation.incarnation);
        Ok(())
    }

    /// Marks this directory as an old copy, so that peers also reject it at later starts.
    pub fn mark_as_old(&self) -> Result<(), String> {
        self.or_report(self.generations.lock().reset())
    }

    /// Checks another member's generation, and persists it if it is the newest so far.
    pub fn check_generation(&self, reported: Generation) -> Result<GenerationCheck, String> {
        let mut generations = self.generations.lock();
        let checked = self.or_report(generations.observe(reported))?;
        generations.met().clone_into(&mut self.met.lock());
        Ok(checked)
    }

    /// Returns the newest generation that was seen from a member's directory.
    pub fn recorded(&self, incarnation: Incarnation) -> Option<Generation> {
        self.met.lock().iter().find(|met| met.incarnation == incarnation).copied()
    }

    /// Returns false if another process than this one is recorded for a member's directory.
    pub(crate) fn admits(&self, incarnation: Incarnation, process: u64) -> bool {
        self.recorded(incarnation).is_none_or(|recorded| recorded.process == process)
            || ignores_wipes()
    }

    /// Returns the known generations of all members, including this node.
    pub fn generations(&self) -> Vec<Generation> {
        [self.met.lock().as_slice(), &[self.generation()]].concat()
    }

    /// Runs `work` on the blocking pool, because it may wait for the disk.
    pub async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let registry = Arc::clone(self);
        let turn = Arc::clone(&self.turn).acquire_owned().await;
        let work = move || {
            let _turn = turn;
            let _pending = registry.writes.begin();
            let result = work(&registry);
            registry.writes.advance();
            result
        };
        disk::blocking::run(work).await.map_err(|error| error.to_string())?
    }

    fn replace(&self, mut identity: Identity) -> Result<(), String> {
        identity.format = identity.min_format();
        self.or_report(identity.store(&self.data))?;
        *self.identity.lock() = identity;
        Ok(())
    }

    fn or_report<T>(&self, done: Result<T, Fault>) -> Result<T, String> {
        done.map_err(|fault| {
            (self.on_fault)(&fault);
            fault.to_string()
        })
    }
}

/// Returns false if the node's disk was wiped between the two observations (F4).
pub fn is_same_incarnation(one: Incarnation, other: Incarnation) -> bool {
    one == other || ignores_wipes()
}

fn ignores_wipes() -> bool {
    InjectedBug::WipedNodeRejoins.is_active()
}
