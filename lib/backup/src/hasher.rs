//! Computes a backup's SHA-256 beside its compression, which takes about as long.

use std::io;
use std::sync::mpsc::{self, SyncSender};
use std::thread;

use bytes::Bytes;
use ring::digest::{Context, Digest, SHA256};

/// How many pieces may wait for the thread. A frame and its length are two.
const QUEUED_MAX: usize = 4;

/// A hash that runs on its own thread. The thread ends when this is dropped.
pub(crate) struct Hasher(SyncSender<Job>);

enum Job {
    Update(Bytes),
    Digest(SyncSender<Digest>),
}

impl Hasher {
    pub(crate) fn start() -> io::Result<Self> {
        let (sender, jobs) = mpsc::sync_channel(QUEUED_MAX);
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
