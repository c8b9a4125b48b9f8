//! Sends the newest timeline that the client has seen, so that a replaced cluster rejects it (Y12).

use api::timeline::{HEADER, NewestTimeline, Timeline};
use http::HeaderMap;

pub(crate) fn send(newest: &NewestTimeline, request: &mut HeaderMap) {
    if let Some(timeline) = newest.get() {
        request.insert(HEADER, timeline.to_string().try_into().expect("digits are ASCII"));
    }
}

/// Records the timeline of a response, and returns it.
pub(crate) fn learn(newest: &NewestTimeline, response: &HeaderMap) -> Option<Timeline> {
    Timeline::from_header(response.get(HEADER)?).inspect(|seen| newest.learn(*seen))
}
