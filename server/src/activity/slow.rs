//! Keeps the latest slow requests, and logs at most one of them per second (DIAG-1).

use std::collections::VecDeque;
use std::time::Instant;

use api::GroupId;
use api::activity::{KeyEncoding, SlowReport, SlowRequest};
use parking_lot::Mutex;
use runtime::throttle::Throttle;
use tracing::warn;

use super::keys::{self, Keys};
use super::rounded;
use super::trace::Record;
use crate::clock::now_ms;

/// The target of the warning `slow request`, which is the only one that may have keys.
pub const SLOW_REQUEST_TARGET: &str = module_path!();

const REQUESTS_MAX: usize = 256;

/// The latest slow requests of one node.
#[derive(Debug)]
pub(crate) struct SlowRequests {
    /// The newest first. Held for one update, or for a copy.
    requests: Mutex<VecDeque<SlowRequest>>,
    throttle: Throttle,
    logs_keys: bool,
}

impl SlowRequests {
    pub(super) fn new(logs_keys: bool) -> Self {
        Self { requests: Mutex::default(), throttle: Throttle::default(), logs_keys }
    }

    pub(super) fn add(&self, record: &Record, group: Option<GroupId>) {
        let mut request = describe(record, group);
        let left_out = self.throttle.pass(Instant::now());

        let mut requests = self.requests.lock();
        request.id = requests.front().map_or(1, |newest| newest.id + 1);
        let logged = left_out.map(|left_out| (request.clone(), left_out));
        requests.truncate(REQUESTS_MAX - 1);
        requests.push_front(request);
        drop(requests);

        if let Some((request, left_out)) = logged {
            self.log(&request, left_out);
        }
    }

    pub(crate) fn report(&self) -> SlowReport {
        SlowReport { requests: self.requests.lock().clone().into() }
    }

    fn log(&self, request: &SlowRequest, left_out: u64) {
        let encoding = request.encoding.map(|encoding| match encoding {
            KeyEncoding::Text => "text",
            KeyEncoding::Base64 => "base64",
        });
        // Both log formats quote and escape a string.
        warn!(
            id = request.id,
            at_ms = request.at_ms,
            duration_ms = request.duration_ms,
            api = request.api,
            op = request.labels.op,
            code = request.code,
            principal = request.labels.principal,
            address = request.labels.address,
            collection = request.labels.collection.as_deref().filter(|_| self.logs_keys),
            key = request.key.as_deref().filter(|_| self.logs_keys),
            end = request.end.as_deref().filter(|_| self.logs_keys),
            encoding = encoding.filter(|_| self.logs_keys),
            group = request.group,
            rows = request.rows,
            bytes_in = request.bytes_in,
            bytes_out = request.bytes_out,
            left_out,
            "slow request"
        );
    }
}

/// Returns the request's entry, still without its id.
fn describe(record: &Record, group: Option<GroupId>) -> SlowRequest {
    let (key, end, encoding) = match &record.keys {
        Keys::Unknown => (None, None, None),
        Keys::One(key) => {
            let ([key], encoding) = keys::encode([key]);
            (Some(key), None, Some(encoding))
        }
        Keys::Range { start, end } => {
            let ([start, end], encoding) = keys::encode([start, end]);
            (Some(start), Some(end), Some(encoding))
        }
    };

    SlowRequest {
        id: 0,
        at_ms: now_ms(),
        duration_ms: rounded(record.totals.duration_ms),
        api: record.api.to_owned(),
        code: record.code.to_owned(),
        labels: (&record.labels).into(),
        key,
        end,
        encoding,
        group: group.map(|group| group.0.into()),
        rows: record.totals.rows,
        bytes_in: record.totals.bytes_in,
        bytes_out: record.totals.bytes_out,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_requests_are_kept() {
        let slow = SlowRequests::new(false);
        (0..1000).for_each(|_| slow.add(&Record::default(), None));
        let ids = slow.report().requests.into_iter().map(|request| request.id);
        assert!(ids.eq((745..=1000).rev()));
    }
}
