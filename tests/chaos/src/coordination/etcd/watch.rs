//! Watches a prefix, and keeps the cursor that etcd's Go client would resume at.

use std::time::Duration;

use api::wire::etcd::watch_client::WatchClient;
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use futures::{StreamExt, stream};
use oracle::coordination::protocol::{Keys, Message, Response};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Streaming;

use super::Call;
use super::messages::{self, failure, revision_of};

/// How often a stream requests progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(150);

impl Call<'_> {
    pub(super) async fn watch(
        &self,
        prefix: &str,
        cursor: Option<&str>,
        duration: Duration,
    ) -> Result<Response, Response> {
        let after = cursor.map(str::parse).transpose();
        let after = after.map_err(|_| messages::inexpressible(&cursor))?;
        let (start, mut stream) = self.open(&Keys::Prefix(prefix.to_owned()), after).await?;
        let message = |revision: u64, events| Message {
            at_ns: self.etcd.context.now_ns(),
            cursor: revision.to_string(),
            events,
        };
        let (ends, mut all) = (Instant::now() + duration, vec![message(start, Vec::new())]);
        while let Ok(next) = timeout_at(ends, stream.message()).await {
            let response = match next.map_err(|status| failure(&status)).and_then(live) {
                Ok(response) => response,
                Err(failure) => return Ok(failure.after(all)),
            };
            let with_ttl = self.etcd.with_ttl.lock();
            let events =
                Vec::from_iter(response.events.iter().map(|it| messages::event(it, &with_ttl)));
            self.etcd.count("events", events.len() as u64);
            self.etcd.count("progress", events.is_empty().into());
            let revision = events.last().map_or(revision_of(response.header), |it| it.row.version);
            all.push(message(revision, events));
        }
        Ok(Response::Messages(all))
    }

    /// Opens a watch after a revision, by default the current one. It also returns that revision.
    pub(super) async fn open(
        &self,
        keys: &Keys,
        after: Option<u64>,
    ) -> Result<(u64, Streaming<WatchResponse>), Response> {
        let (key, end) = messages::bounds(keys);
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.into(),
            range_end: end.into(),
            start_revision: after.map_or(0, |revision| revision.cast_signed() + 1),
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        });
        let progress = stream::repeat(()).then(|()| async {
            sleep(PROGRESS_INTERVAL).await;
            RequestUnion::ProgressRequest(WatchProgressRequest {})
        });
        let requests = stream::iter([create]).chain(progress);
        let requests = requests.map(|it| WatchRequest { request_union: Some(it) }).boxed();
        let mut client = WatchClient::new(self.channel.clone());
        let mut stream = self.unary(client.watch(self.request(requests))).await?;
        let first = live(self.in_time(stream.message()).await?)?;
        if !first.created || !first.events.is_empty() {
            return Err(Response::Rejected(format!("a watch starts with {first:?}")));
        }
        Ok((after.unwrap_or(revision_of(first.header)), stream))
    }
}

/// Returns the next response of a watch, or what the watch has ended with.
pub(super) fn live(next: Option<WatchResponse>) -> Result<WatchResponse, Response> {
    match next {
        None => Err(Response::NotApplied("the stream ended".to_owned())),
        Some(response) if !response.canceled => Ok(response),
        // etcd's clients authenticate again after this reason, and give up after any other.
        Some(response) if response.cancel_reason.ends_with("invalid auth token") => {
            Err(Response::NotApplied(response.cancel_reason))
        }
        Some(response) => Err(Response::Rejected(format!("{response:?}"))),
    }
}
