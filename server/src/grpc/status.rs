//! Converts errors to gRPC statuses.

use api::Applied;
use api::service::ErrorCode;
use api::wire::kv;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::http::error::{HttpError, grpc_code};
use crate::http::header;

/// The error code.
const CODE: HeaderName = HeaderName::from_static("rdb-code");

/// Milliseconds to wait before a retry, which gRPC's own retry policies obey.
const PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

/// The oldest revision that can be read, in the error `compacted`.
const OLDEST_REVISION: HeaderName = HeaderName::from_static("rdb-oldest-revision");

/// Returns the status of a failed call.
pub(crate) fn from_error(error: &HttpError) -> Status {
    let mut trailers = HeaderMap::new();
    trailers.insert(CODE, HeaderValue::from_static(error.code.as_str()));
    trailers.insert(header::APPLIED, HeaderValue::from_static(error.applied_text()));
    if error.retry_after_ms > 0 {
        trailers.insert(PUSHBACK, error.retry_after_ms.into());
    }
    if let Some(oldest) = error.oldest_revision {
        trailers.insert(OLDEST_REVISION, oldest.into());
    }
    let trailers = MetadataMap::from_headers(trailers);
    Status::with_metadata(grpc_code(error), error.text.clone(), trailers)
}

/// Adds rdb's headers to the response of a call that failed before its first message. A status that
/// [`from_error`] did not make means that the request was unreadable, and never reached the service
/// here. But if the proxy repeats it, another node may have applied it.
pub(super) fn complete(response: &mut HeaderMap, is_repeat: bool) {
    let Some(status) = response.get(Status::GRPC_STATUS) else { return };
    let is_too_large = Code::from_bytes(status.as_bytes()) == Code::OutOfRange;
    let code = if is_too_large { ErrorCode::TooLarge } else { ErrorCode::BadRequest };
    let applied = if is_repeat { "unknown" } else { "no" };
    for (name, value) in [(header::APPLIED, applied), (CODE, code.as_str())] {
        response.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// Returns the response to a failed request on a stream.
pub(super) fn message(error: HttpError) -> kv::Refused {
    kv::Refused {
        code: error.code.as_str().to_owned(),
        message: error.text.into_owned(),
        unknown: error.applied == Applied::Unknown,
        retryable: error.retryable,
        status: error.status.as_u16().into(),
        retry_after_ms: error.retry_after_ms,
    }
}

impl From<HttpError> for Status {
    fn from(error: HttpError) -> Self {
        from_error(&error)
    }
}

#[cfg(test)]
mod tests {
    use api::service::RequestError;
    use api::{GroupId, ShardId, Unavailable};

    use super::*;

    #[test]
    fn a_moving_shard_is_unavailable_and_a_cluster_without_groups_is_not() {
        let code = |failure| grpc_code(&HttpError::from_service(&failure, true));
        assert_eq!(code(RequestError::ShardMoving { shard: ShardId(7) }), Code::Unavailable);
        assert_eq!(code(RequestError::NoGroups), Code::FailedPrecondition);
    }

    #[test]
    fn an_unknown_outcome_maps_to_deadline_exceeded_instead_of_unavailable() {
        let unavailable = Unavailable::NoLeader { group: GroupId(1) };
        let error = HttpError::from_service(&unavailable.into(), true);
        let applied = |status: &Status| status.metadata().get("rdb-applied").cloned().unwrap();
        let status = from_error(&error);
        assert_eq!((status.code(), applied(&status).as_bytes()), (Code::Unavailable, &b"no"[..]));
        let status = from_error(&error.unknown());
        assert_eq!(status.code(), Code::DeadlineExceeded);
        assert_eq!(applied(&status).as_bytes(), b"unknown");
    }
}
