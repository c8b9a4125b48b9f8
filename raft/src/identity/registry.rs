//! Registry: who this node is, shared by all that ask and change it.
//!
//! Whatever changes is on the disk before anybody hears of it. A disk that fails
//! here is a fault of the node; one that stands still blocks writers, never readers.

use std::path::PathBuf;
use std::sync::Arc;

use failpoints::{CrashPoint, InjectedBug};
use parking_lot::Mutex;
use tokio::sync::watch;

use api::Incarnation;
use disk::Fault;

use crate::identity::generations::{Generation, Generations, Judgement};
use crate::identity::{Adopted, Identity};

/// This node's identity and generations.
pub struct Registry {
    data: PathBuf,
    /// Held while the identity is written.
    writing: Mutex<()>,
    /// As it was written last. Never held for longer than a copy takes.
    identity: Mutex<Identity>,
    /// Held while generations are written.
    generations: Mutex<Generations>,
    /// This directory's, as it was written last; held like the identity.
    generation: Mutex<Generation>,
    pub(crate) adopted: watch::Sender<Option<Adopted>>,
    on_fault: Box<dyn Fn(&Fault) + Send + Sync>,
}

impl Registry {
    /// The identity and the generations that were read from `data`.
    pub fn new(
        data: PathBuf,
        identity: Identity,
        generations: Generations,
        on_fault: impl Fn(&Fault) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let adopted = watch::Sender::new(identity.adopted.clone());
        let on_fault = Box::new(on_fault);
        let generation = Mutex::new(generations.own(identity.incarnation));
        let (identity, generations) = (Mutex::new(identity), Mutex::new(generations));
        Arc::new(Self {
            data,
            writing: Mutex::default(),
            identity,
            generations,
            generation,
            adopted,
            on_fault,
        })
    }

    /// The identity as it stands.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// Waits until this node belongs to a cluster.
    pub async fn adopted(&self) -> Adopted {
        let mut adopted = self.adopted.subscribe();
        let found = adopted.wait_for(Option::is_some).await.map(|adopted| adopted.clone());
        found.ok().flatten().expect("the sender lives in self")
    }

    /// Becomes a member, durably, unless it is one of another cluster (F3).
    pub(crate) fn adopt(&self, new: Adopted) -> Result<(), String> {
        let _alone = self.writing.lock();
        let mut identity = self.identity();
        let me = new.topology().nodes.remove(&new.node_id).map(|node| node.member);
        let me = me.filter(|me| me.name == identity.name);
        if !me.is_some_and(|me| is_same_life(me.incarnation, identity.incarnation)) {
            return Err("the invitation is for another life of this node".to_owned());
        }
        match &identity.adopted {
            Some(old) if old.cluster_id == new.cluster_id && old.node_id == new.node_id => Ok(()),
            Some(old) => Err(format!("already a member of cluster {}", old.cluster_id)),
            None => {
                let cluster = new.cluster_id;
                identity.adopted = Some(new.clone());
                CrashPoint::ClusterAdopting.reached();
                self.replace(identity)?;
                CrashPoint::ClusterAdopted.reached();
                tracing::info!(%cluster, node_id = %new.node_id, "joined the cluster");
                self.adopted.send_replace(Some(new));
                Ok(())
            }
        }
    }

    /// Notes durably that Raft runs here (I3), that the cluster is founded, or a topology.
    pub fn note(&self, change: impl FnOnce(&mut Adopted)) -> Result<(), String> {
        let _alone = self.writing.lock();
        let mut identity = self.identity();
        let Some(adopted) = &mut identity.adopted else { return Ok(()) };
        let before = adopted.clone();
        change(adopted);
        if *adopted == before {
            return Ok(());
        }
        self.replace(identity)
    }

    /// What this copy of the directory says of itself.
    #[must_use]
    pub fn generation(&self) -> Generation {
        *self.generation.lock()
    }

    /// Gives this directory its next generation, durably.
    pub fn raise_generation(&self) -> Result<(), String> {
        let mut generations = self.generations.lock();
        self.or_report(generations.raise())?;
        let mut generation = self.generation.lock();
        *generation = generations.own(generation.incarnation);
        Ok(())
    }

    /// Makes sure that this directory is refused at its later starts too.
    pub(crate) fn mark_as_old(&self) -> Result<(), String> {
        self.or_report(self.generations.lock().reset())
    }

    /// Judges the generation that another member shows, and remembers it durably.
    pub(crate) fn judge(&self, shown: Generation) -> Result<Judgement, String> {
        self.or_report(self.generations.lock().meet(shown))
    }

    /// The generations of all members that it knows, its own included.
    pub(crate) fn generations(&self) -> Vec<Generation> {
        [self.generations.lock().met(), &[self.generation()]].concat()
    }

    /// Does what may wait for the disk, on a thread for that.
    pub(crate) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let registry = Arc::clone(self);
        disk::blocking::run(move || work(&registry)).await.map_err(|error| error.to_string())?
    }

    fn replace(&self, mut identity: Identity) -> Result<(), String> {
        identity.format = identity.form();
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

/// False if the node's disk was wiped in between (F4).
pub(crate) fn is_same_life(one: Incarnation, other: Incarnation) -> bool {
    one == other || InjectedBug::WipedNodeRejoins.is_active()
}
