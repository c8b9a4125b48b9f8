//! Records the hellos that were exchanged with one peer.
//!
//! A node keeps its name when its data directory is wiped, so times are recorded per incarnation.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::Incarnation;
use api::wire::peer::hello_response::State;
use api::wire::peer::{HelloResponse, Progress};

use crate::transport::latency::{Latency, Samples};
use fitness::ProgressReport;

/// How long a progress report counts. One arrives each second even if only one side can dial.
const REPORT_TTL: Duration = Duration::from_secs(2);

/// The hello history of one node name.
pub struct Contact {
    /// When tracking began. A peer that was never seen counts as silent since then.
    since: Instant,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    response: Option<Arc<HelloResponse>>,
    last_response: Option<Arc<HelloResponse>>,
    is_too_old: bool,
    /// Whether the most recent hello got a response, even from a release that is too old.
    is_running: bool,
    responded: BTreeMap<Incarnation, Instant>,
    /// Like `responded`, but only with a release that was not too old.
    took_part: BTreeMap<Incarnation, Instant>,
    called: BTreeMap<Incarnation, Instant>,
    version: Option<u64>,
    samples: Samples,
    etcd_stores: Vec<String>,
    /// When the peer's recorded process last sent a hello, and on which connection.
    last_call: Option<(Instant, Weak<()>)>,
    clone_generation: u64,
    report: Option<(Incarnation, Instant, Arc<ProgressReport>)>,
}

impl Contact {
    pub(super) fn new() -> Self {
        Self { since: Instant::now(), history: Mutex::default() }
    }

    /// Records the peer's response to a hello, or `None` if it did not respond.
    pub fn responded(&self, response: Option<&HelloResponse>) {
        let mut history = self.history.lock();
        history.response = response.cloned().map(Arc::new);
        history.is_running = response.is_some();
        let Some(hello) = response else { return };
        history.last_response = history.response.clone();
        history.is_too_old = false;
        history.etcd_stores.clone_from(&hello.etcd_stores);
        if let Ok(incarnation) = Incarnation::try_from(&*hello.incarnation) {
            history.responded.insert(incarnation, Instant::now());
            history.took_part.insert(incarnation, Instant::now());
        }
        if hello.state() == State::Empty {
            history.version = None;
        }
    }

    /// Records a response from a release that is too old, which counts as no response. Returns
    /// whether the peer was not known to be too old.
    pub fn responded_too_old(&self, hello: HelloResponse) -> bool {
        let mut history = self.history.lock();
        if let Ok(incarnation) = Incarnation::try_from(&*hello.incarnation) {
            history.responded.insert(incarnation, Instant::now());
        }
        history.response = None;
        history.is_running = true;
        history.last_response = Some(Arc::new(hello));
        !std::mem::replace(&mut history.is_too_old, true)
    }

    /// Whether the peer's release was too old at its last response, however long ago that was.
    pub fn is_too_old(&self) -> bool {
        self.history.lock().is_too_old
    }

    /// Whether the most recent hello got its response from a release that is too old.
    pub(crate) fn runs_too_old_release(&self) -> bool {
        let history = self.history.lock();
        history.is_running && history.is_too_old
    }

    /// Records the timing of a hello that the peer responded to.
    pub fn measured(&self, sample: Latency) {
        self.history.lock().samples.record(sample);
    }

    /// Returns the latency estimate from the peer's latest responses, however old they are.
    pub(crate) fn latency(&self) -> Option<Latency> {
        self.history.lock().samples.estimate()
    }

    /// Returns the round trip of the network alone; zero on a local network.
    pub(crate) fn distance(&self) -> Duration {
        self.history.lock().samples.distance()
    }

    /// Records a hello from the peer, sent as a cluster member with this topology version.
    pub fn called(&self, incarnation: Incarnation, version: u64) {
        let mut history = self.history.lock();
        history.called.insert(incarnation, Instant::now());
        history.version = Some(version);
    }

    /// Records that the peer's recorded process has sent a hello on this connection.
    pub fn called_on(&self, connection: Weak<()>) {
        self.history.lock().last_call = Some((Instant::now(), connection));
    }

    /// Returns whether the peer's recorded `process` runs, if it was in contact `within` this time.
    /// A process that ends closes its connections, so a restart need not wait for that time.
    pub fn is_running(&self, process: u64, within: Duration) -> Option<bool> {
        let history = self.history.lock();
        match &history.last_call {
            Some((at, connection)) if at.elapsed() < within => Some(connection.strong_count() > 0),
            _ => history.response.as_ref().filter(|hello| hello.process == process).map(|_| true),
        }
    }

    /// Returns whether the connection of the recorded process's last hello is closed.
    pub fn is_disconnected(&self) -> bool {
        let history = self.history.lock();
        history.last_call.as_ref().is_some_and(|(_, connection)| connection.strong_count() == 0)
    }

    /// Records that a second process has claimed the peer's identity with this generation. Returns
    /// whether that is the highest so far.
    pub fn record_clone(&self, generation: u64) -> bool {
        let mut history = self.history.lock();
        let is_highest = generation > history.clone_generation;
        history.clone_generation = history.clone_generation.max(generation);
        is_highest
    }

    /// Returns the highest generation of such a process, or 0.
    pub fn clone_generation(&self) -> u64 {
        self.history.lock().clone_generation
    }

    /// Records the progress report in a hello or a response, or that it had none.
    pub fn reported(&self, from: Incarnation, progress: Option<&Progress>) {
        let report = progress.map(|progress| (from, Instant::now(), Arc::new(progress.into())));
        self.history.lock().report = report;
    }

    /// Returns this incarnation's progress report, if it is recent.
    pub(crate) fn report(&self, of: Incarnation) -> Option<Arc<ProgressReport>> {
        let (from, at, report) = self.history.lock().report.clone()?;
        (from == of && at.elapsed() < REPORT_TTL).then_some(report)
    }

    /// Records the etcd stores in a hello from the peer. A restarted peer sends that before it
    /// serves clients, whereas its next response may come later.
    pub fn set_etcd_stores(&self, stores: &[String]) {
        self.history.lock().etcd_stores = stores.to_vec();
    }

    /// Returns the collections that the peer's etcd ports served at the last contact.
    pub fn etcd_stores(&self) -> Vec<String> {
        self.history.lock().etcd_stores.clone()
    }

    /// Returns the topology version in the peer's last hello, unless it has since responded as an
    /// empty node.
    pub fn version(&self) -> Option<u64> {
        self.history.lock().version
    }

    /// Returns the peer's response to the most recent hello, or `None` if that hello failed.
    pub fn response(&self) -> Option<Arc<HelloResponse>> {
        self.history.lock().response.clone()
    }

    /// Returns the last response received from the peer, however old it is.
    pub fn last_response(&self) -> Option<Arc<HelloResponse>> {
        self.history.lock().last_response.clone()
    }

    /// Returns the time since this incarnation last responded to a hello. A release that is too old
    /// counts as silent, so that its node is replaced like a dead one.
    pub fn silence(&self, of: Incarnation) -> Duration {
        self.history.lock().took_part.get(&of).unwrap_or(&self.since).elapsed()
    }

    /// Returns the time since this incarnation last sent a hello or responded to one, whatever its
    /// release.
    pub fn absence(&self, of: Incarnation) -> Duration {
        let history = self.history.lock();
        let latest = history.called.get(&of).max(history.responded.get(&of));
        latest.unwrap_or(&self.since).elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_peer_whose_release_is_too_old_is_silent_but_not_absent() {
        let peer = Incarnation([7; 16]);
        let hello =
            HelloResponse { incarnation: peer.0.to_vec().into(), level: 5, ..Default::default() };
        let contact = Contact::new();
        let minute = Duration::from_secs(60);
        tokio::time::advance(minute).await;

        assert!(contact.responded_too_old(hello.clone()));
        assert!(!contact.responded_too_old(hello.clone()));
        assert_eq!(contact.response(), None);
        assert_eq!((contact.silence(peer), contact.absence(peer)), (minute, Duration::ZERO));

        contact.responded(None);
        assert!(contact.is_too_old(), "a lost hello must not let entries through");

        contact.responded(Some(&HelloResponse { level: 6, ..hello }));
        assert!(!contact.is_too_old());
        assert_eq!(contact.silence(peer), Duration::ZERO);
    }
}
