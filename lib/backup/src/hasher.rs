//! Computes the SHA-256 of a backup or an etcd snapshot, while another thread encodes it.

use std::io;
use std::sync::mpsc::{self, SyncSender};
use std::thread;

use bytes::Bytes;
use ring::digest::{Context, Digest, SHA256};

/// A hash that runs on its own thread. The thread ends when this is dropped.
pub(crate) struct Hasher(SyncSender<Job>);

enum Job {
    Update(Bytes),
    Digest(SyncSender<Digest>),
}

impl Hasher {
    /// Starts a hash that lags by at most two frames, each of which comes with its length.
    pub(crate) fn for_frames() -> io::Result<Self> {
        Self::start(4)
    }

    /// Starts a hash for which at most `queued_max` pieces may wait.
    pub(crate) fn start(queued_max: usize) -> io::Result<Self> {
        let (sender, jobs) = mpsc::sync_channel(queued_max);
        thread::Builder::new().name("backup-hash".to_owned()).spawn(move || {
            let mut context = Context::new(&SHA256);
            for job in jobs {
                match job {
                    Job::Update(bytes) => context.update(&bytes),
                    Job::Digest(to) => to.send(context.clone().finish()).expect("the caller waits"),
                }
            }
        })?;
        Ok(Self(sender))
    }

    pub(crate) fn update(&self, bytes: Bytes) {
        self.send(Job::Update(bytes));
    }

    /// Waits for the hash of all bytes so far.
    pub(crate) fn digest(&self) -> Digest {
        let (sender, digest) = mpsc::sync_channel(1);
        self.send(Job::Digest(sender));
        digest.recv().expect("hashing does not panic")
    }

    fn send(&self, job: Job) {
        self.0.send(job).expect("hashing does not panic");
    }
}
