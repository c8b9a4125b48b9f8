//! Keeps another node from sending a reply for which this node has reserved no memory.
//!
//! A read states how much its account has reserved. In place of a larger reply, the replica sends
//! its size, and the read runs again once it has that memory.

use prost::Message;
use runtime::account::Account;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// In a request, the limit. In an error, the size of the reply.
const REPLY_BYTES: &str = "rdb-reply-bytes";

/// A reply up to this size is charged on arrival, so that most reads take one round trip.
const LIMIT_BYTES_MIN: usize = 32 << 10;

/// The largest reply that a request accepts.
pub(super) struct ReplyLimit(usize);

/// Builds a request that states the limit of the current account.
pub(super) fn request<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(account) = Account::current() {
        let limit = account.prepaid_bytes().max(LIMIT_BYTES_MIN);
        request.metadata_mut().insert(REPLY_BYTES, limit.into());
    }
    request
}

/// Returns the reply, if there is one. If it exceeded the limit, the current read starts over.
pub(super) fn reply<M>(response: Result<Response<M>, Status>) -> Option<M> {
    if let Err(status) = &response
        && let Some(bytes) = stated_bytes(status.metadata())
        && let Some(account) = Account::current()
    {
        account.retry_with(bytes);
    }
    response.ok().map(Response::into_inner)
}

impl ReplyLimit {
    pub(super) fn from_request<M>(request: &Request<M>) -> Self {
        Self(stated_bytes(request.metadata()).unwrap_or(usize::MAX))
    }

    /// Responds with `reply`, or with its size.
    pub(super) fn respond<M: Message>(self, reply: M) -> Result<Response<M>, Status> {
        let bytes = reply.encoded_len();
        if bytes <= self.0 {
            return Ok(Response::new(reply));
        }
        let mut status = Status::resource_exhausted("the reply exceeds the request's limit");
        status.metadata_mut().insert(REPLY_BYTES, bytes.into());
        Err(status)
    }
}

fn stated_bytes(metadata: &MetadataMap) -> Option<usize> {
    metadata.get(REPLY_BYTES)?.to_str().ok()?.parse().ok()
}
