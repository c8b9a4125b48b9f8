//! Contact: what was heard under one node's name, and when?
//!
//! A name outlives a data directory, so times are kept by incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::Incarnation;
use api::wire::peer::HelloResponse;
use api::wire::peer::hello_response::State;

use crate::transport::latency::{Latency, Samples};

/// The hellos to and from one name.
pub struct Contact {
    /// Of earlier times this process knows nothing.
    since: Instant,
    heard: Mutex<Heard>,
}

#[derive(Default)]
struct Heard {
    answer: Option<Arc<HelloResponse>>,
    last_answer: Option<Arc<HelloResponse>>,
    answered: BTreeMap<Incarnation, Instant>,
    called: BTreeMap<Incarnation, Instant>,
    version: Option<u64>,
    samples: Samples,
}

impl Contact {
    pub(super) fn new() -> Self {
        Self { since: Instant::now(), heard: Mutex::default() }
    }

    /// Notes its answer to a hello, or that there was none.
    pub(crate) fn answered(&self, answer: Option<&HelloResponse>) {
        let mut heard = self.heard.lock();
        heard.answer = answer.cloned().map(Arc::new);
        let Some(hello) = answer else { return };
        heard.last_answer = heard.answer.clone();
        let incarnation = Incarnation::try_from(&*hello.incarnation);
        heard.answered.extend(incarnation.map(|it| (it, Instant::now())));
        if hello.state() == State::Empty {
            heard.version = None;
        }
    }

    /// Records the timing of a hello that it responded to.
    pub(crate) fn measured(&self, sample: Latency) {
        self.heard.lock().samples.record(sample);
    }

    /// The estimate from its last responses, however old.
    pub(crate) fn latency(&self) -> Option<Latency> {
        self.heard.lock().samples.estimate()
    }

    /// Notes that it said hello as a member that has this version of the topology.
    pub(crate) fn called(&self, incarnation: Incarnation, version: u64) {
        let mut heard = self.heard.lock();
        heard.called.insert(incarnation, Instant::now());
        heard.version = Some(version);
    }

    /// That version, unless it has answered as an empty node since.
    pub(crate) fn version(&self) -> Option<u64> {
        self.heard.lock().version
    }

    /// Its answer to the last hello.
    pub(crate) fn answer(&self) -> Option<Arc<HelloResponse>> {
        self.heard.lock().answer.clone()
    }

    /// Its last answer, however old.
    pub fn last_answer(&self) -> Option<Arc<HelloResponse>> {
        self.heard.lock().last_answer.clone()
    }

    /// For how long this incarnation has not answered.
    pub fn silence(&self, of: Incarnation) -> Duration {
        self.heard.lock().answered.get(&of).unwrap_or(&self.since).elapsed()
    }

    /// For how long it has neither answered nor called.
    pub(crate) fn absence(&self, of: Incarnation) -> Duration {
        let called = self.heard.lock().called.get(&of).unwrap_or(&self.since).elapsed();
        called.min(self.silence(of))
    }
}
