//! Turns the messages of one watch into etcd's responses: events, fragments and progress.

use std::sync::Arc;
use std::time::Duration;

use api::limits::WATCH_PROGRESS_INTERVAL;
use api::row::KeyRange;
use api::service::WatchMessage;
use api::watch::{Event, EventKind};
use api::wire::etcd::WatchCreateRequest;
use api::wire::etcd::watch_create_request::FilterType;
use bytes::Bytes;
use prost::Message;
use tokio::time::Instant;

use crate::call::WatchPermit;
use crate::etcd::keys;
use crate::etcd::rows::{self, Notification};
use crate::metrics::store::StoreMeters;

/// One watch of a stream.
pub(super) struct Watcher {
    /// The first revision that the client asked for, or 0.
    start: u64,
    /// All events up to this revision have been sent.
    position: u64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_previous: bool,
    /// How long the watch is quiet before it gets progress, if it wants that.
    progress_interval: Option<Duration>,
    may_fragment: bool,
    last_sent: Instant,
    _permit: WatchPermit,
    _counted: Option<Arc<()>>,
}

/// The keys that a request watches, or `None` if there can be none. The key may be empty.
pub(super) fn range(request: &WatchCreateRequest) -> Option<KeyRange> {
    let key = if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key.clone() };
    let is_backward = !matches!(*request.range_end, [] | [0]) && request.range_end <= key;
    keys::range(key, request.range_end.clone()).ok().filter(|_| !is_backward)
}

impl Watcher {
    /// A watch that is created at the revision `current`.
    pub(super) fn new(
        request: &WatchCreateRequest,
        current: u64,
        progress_interval: Duration,
        permit: WatchPermit,
        meters: Option<&StoreMeters>,
    ) -> Self {
        let start = u64::try_from(request.start_revision).unwrap_or(0);
        let wants = |filter: FilterType| !request.filters.contains(&filter.into());
        Self {
            start,
            position: start.checked_sub(1).map_or(current, |before| before.min(current)),
            wants_puts: wants(FilterType::Noput),
            wants_deletes: wants(FilterType::Nodelete),
            wants_previous: request.prev_kv,
            progress_interval: request.progress_notify.then_some(progress_interval),
            may_fragment: request.fragment,
            last_sent: Instant::now(),
            _permit: permit,
            _counted: meters.map(|meters| Arc::clone(&meters.watches)),
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// How often the service must send a message. This divides the progress interval.
    pub(super) fn message_interval(&self) -> Duration {
        let interval = self.progress_interval.unwrap_or(WATCH_PROGRESS_INTERVAL);
        interval.div_f64(interval.div_duration_f64(WATCH_PROGRESS_INTERVAL).ceil())
    }

    /// Whether the watch has been quiet for its progress interval. The margin keeps the service's
    /// periodic message from being just too early.
    fn is_quiet(&self) -> bool {
        self.progress_interval.is_some_and(|interval| {
            self.last_sent.elapsed() + self.message_interval() / 5 >= interval
        })
    }

    /// Whether the watch starts after `revision`. Progress up to there could make the client resume
    /// before its start.
    pub(super) fn is_in_future(&self, revision: u64) -> bool {
        self.start > revision
    }

    /// Takes the next message, and returns the responses for it, without their headers and ids.
    /// The events after `ceiling` are left for another call with the same message.
    pub(super) fn advance(
        &mut self,
        message: &WatchMessage,
        ceiling: u64,
        bytes_max: usize,
    ) -> Vec<Notification> {
        let sent = self.position;
        if sent >= ceiling {
            return Vec::new();
        }
        // The cursor of an ordered collection is a revision.
        self.position = message.cursor.parse().unwrap_or(sent).min(ceiling);
        let due =
            message.events.iter().filter(|event| (sent + 1..=ceiling).contains(&event.row.version));
        let events: Vec<_> = due.filter(|event| self.wants(event)).cloned().collect();
        let is_progress_due =
            self.is_quiet() && self.position > 0 && !self.is_in_future(self.position);
        if events.is_empty() && !is_progress_due {
            return Vec::new();
        }
        self.last_sent = Instant::now();
        let whole =
            Notification { events, with_previous: self.wants_previous, ..Default::default() };
        if self.may_fragment { fragments(whole, bytes_max) } else { vec![whole] }
    }

    fn wants(&self, event: &Event) -> bool {
        let is_wanted = match event.kind {
            EventKind::Put => self.wants_puts,
            EventKind::Delete(_) => self.wants_deletes,
        };
        is_wanted && event.row.version >= self.start
    }
}

/// Splits events into responses of at most `bytes_max`, unless one event alone is larger.
fn fragments(whole: Notification, bytes_max: usize) -> Vec<Notification> {
    /// An upper bound on the tag and the length of an event.
    const FRAME_BYTES: usize = 8;
    /// An upper bound on the other fields of a response.
    const HEADER_BYTES: usize = 64;
    let Notification { events, with_previous, .. } = whole;
    let empty = || Notification { with_previous, ..Notification::default() };
    let mut responses = Vec::new();
    let mut last = empty();
    let mut bytes = HEADER_BYTES;
    for event in events {
        let size = FRAME_BYTES + rows::event(&event, with_previous).encoded_len();
        if bytes + size > bytes_max && !last.events.is_empty() {
            last.head.fragment = true;
            responses.push(std::mem::replace(&mut last, empty()));
            bytes = HEADER_BYTES;
        }
        bytes += size;
        last.events.push(event);
    }
    responses.push(last);
    responses
}
