//! Defines rdb's HTTP headers, and parses their values.

use std::time::Duration;

use api::RequestId;
use api::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use api::service::{ErrorCode, OutsideId, Route};
use api::wire::headers::quality;
use axum::http::header::{CONTENT_ENCODING, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use crate::http::error::HttpError;

/// The row's version after the request, or the version that was deleted. 0 if there is no row.
pub(crate) const VERSION: HeaderName = HeaderName::from_static("rdb-version");
/// The TTL that a write requested, or the time until the row that was read expires.
pub(crate) const TTL_MS: HeaderName = HeaderName::from_static("rdb-ttl-ms");
/// The lease that a write requested, or that the row that was read is bound to.
pub(crate) const LEASE: HeaderName = HeaderName::from_static("rdb-lease");
/// The revision that created the row, in an ordered collection.
pub(crate) const CREATED: HeaderName = HeaderName::from_static("rdb-created");
/// The number of writes since the row was created, in an ordered collection.
pub(crate) const WRITES: HeaderName = HeaderName::from_static("rdb-writes");
/// The revision at which a list of an ordered collection was read.
pub(crate) const REVISION: HeaderName = HeaderName::from_static("rdb-revision");
/// The cursor with which a browser resumes a watch.
pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The row's shard.
pub(crate) const SHARD: HeaderName = HeaderName::from_static("rdb-shard");
/// The shard's group.
pub(crate) const GROUP: HeaderName = HeaderName::from_static("rdb-group");
/// The node that leads the group, as far as the responding node knows.
pub(crate) const LEADER: HeaderName = HeaderName::from_static("rdb-leader");
/// The responding node.
pub(crate) const SERVED_BY: HeaderName = HeaderName::from_static("rdb-served-by");
/// `true` if the request had already run, and this response repeats its result.
pub(crate) const REPLAY: HeaderName = HeaderName::from_static("rdb-replay");
/// `omitted` if the result had a value that was too large to keep for replays.
pub(crate) const REPLAY_VALUE: HeaderName = HeaderName::from_static("rdb-replay-value");
/// Why a value is missing: `not-text` if JSON cannot represent it, or `withheld` if the principal
/// may not read it.
pub(crate) const VALUE: HeaderName = HeaderName::from_static("rdb-value");
/// Where the next page of a list begins.
pub(crate) const CURSOR: HeaderName = HeaderName::from_static("rdb-cursor");
/// Whether a failed request took effect: `no` or `unknown`.
pub(crate) const APPLIED: HeaderName = HeaderName::from_static("rdb-applied");
/// The error code, for clients that do not request problem documents.
pub(crate) const ERROR: HeaderName = HeaderName::from_static("rdb-error");
/// How long the client waits, in milliseconds.
pub(crate) const TIMEOUT_MS: HeaderName = HeaderName::from_static("rdb-timeout-ms");
/// How long a gRPC client waits.
pub(crate) const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// The client's id for the request, which makes retries safe.
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// A tracing id from a client or proxy, which the response echoes.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The longest `X-Request-Id` that is echoed.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// Keeps a value that rarely repeats out of HTTP/2's compression table (HPACK), where it would
/// cost a search and an eviction per response.
pub(crate) fn unindexed(value: impl Into<HeaderValue>) -> HeaderValue {
    let mut value = value.into();
    value.set_sensitive(true);
    value
}

/// Adds the shard, group and leader that served a request.
pub(crate) fn insert_route(headers: &mut HeaderMap, route: &Route) {
    headers.insert(SHARD, unindexed(route.shard.0));
    headers.insert(GROUP, route.group.0.into());
    let leader = route.leader.as_deref().map(HeaderValue::from_str);
    if let Some(Ok(leader)) = leader {
        headers.insert(LEADER, leader);
    }
}

/// The request id behind `Idempotency-Key`, if there is one. `k1` and `"k1"` are one key.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<OutsideId>, HttpError> {
    let Some(sent) = single(headers, &IDEMPOTENCY_KEY)? else { return Ok(None) };
    let id = RequestId::from_idempotency_key;
    Ok(Some(OutsideId::Client(match unquoted(sent.as_bytes()) {
        Some(key) if (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) => id(&key),
        _ => id(name(sent, IDEMPOTENCY_KEY_BYTES_MAX, "Idempotency-Key")?),
    })))
}

/// The text of a structured field's string (RFC 9651, 3.3.3), if `value` is one.
fn unquoted(value: &[u8]) -> Option<Vec<u8>> {
    let mut rest = value.strip_prefix(b"\"")?.strip_suffix(b"\"")?.iter().copied();
    let mut text = Vec::new();
    while let Some(byte) = rest.next() {
        text.push(match byte {
            b'\\' => rest.next().filter(|escaped| matches!(escaped, b'"' | b'\\'))?,
            b' '..=b'~' if byte != b'"' => byte,
            _ => return None,
        });
    }
    Some(text)
}

/// Checks that the value of `header` has 1 to `max` visible ASCII characters.
pub(crate) fn name<'v>(
    value: &'v HeaderValue,
    max: usize,
    header: &str,
) -> Result<&'v [u8], HttpError> {
    let name = value.as_bytes();
    if (1..=max).contains(&name.len()) && name.iter().all(u8::is_ascii_graphic) {
        return Ok(name);
    }
    let text = format!("header {header} must be 1 to {max} visible ASCII characters");
    Err(HttpError::bad_request(text))
}

/// Returns the request's timeout: the one in `Rdb-Timeout-Ms`, but at most `max`.
pub(crate) fn timeout(headers: &HeaderMap, max: Duration) -> Result<Duration, HttpError> {
    let Some(requested) = single(headers, &TIMEOUT_MS)? else { return Ok(max) };
    let millis = requested.to_str().ok().and_then(|text| text.parse::<u64>().ok());
    match millis {
        Some(millis) if millis > 0 => Ok(max.min(Duration::from_millis(millis))),
        _ => Err(HttpError::bad_request("header Rdb-Timeout-Ms must be a whole number above 0")),
    }
}

/// A shorter `grpc-timeout` has passed by the time that its request is parsed.
const GRPC_TIMEOUT_MIN: Duration = Duration::from_micros(10);

/// Like [`timeout`], for `grpc-timeout`, which has up to eight digits and a unit.
pub(crate) fn grpc_timeout(headers: &HeaderMap, max: Duration) -> Result<Duration, HttpError> {
    let Some(requested) = single(headers, &GRPC_TIMEOUT)? else { return Ok(max) };
    let requested = requested.to_str().ok().and_then(|text| {
        let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let count: u32 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
        let unit = match unit {
            "H" => Duration::from_secs(3600),
            "M" => Duration::from_secs(60),
            "S" => Duration::from_secs(1),
            "m" => Duration::from_millis(1),
            "u" => Duration::from_micros(1),
            "n" => Duration::from_nanos(1),
            _ => return None,
        };
        Some(unit * count)
    });
    match requested {
        Some(requested) if requested >= GRPC_TIMEOUT_MIN => Ok(max.min(requested)),
        Some(_) => {
            let text = "the call's deadline has passed; set a later one";
            let error = HttpError::new(StatusCode::GATEWAY_TIMEOUT, ErrorCode::Timeout, text);
            Err(HttpError { retryable: true, ..error })
        }
        None => Err(HttpError::bad_request("header grpc-timeout must be a time, such as 500m")),
    }
}

/// Returns a header's only value. Duplicates are rejected, since two readers could disagree.
pub(crate) fn single<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'h HeaderValue>, HttpError> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() {
        return Err(HttpError::bad_request(format!("header {name} is given twice")));
    }
    Ok(first)
}

/// Returns whether the body has a `Content-Encoding` other than `identity`.
pub(crate) fn is_encoded(headers: &HeaderMap) -> bool {
    let is_identity = |coding: &HeaderValue| coding.as_bytes().eq_ignore_ascii_case(b"identity");
    !headers.get_all(CONTENT_ENCODING).iter().all(is_identity)
}

/// Rejects transfer codings other than a single `chunked`, which hyper would leave in the body.
pub(crate) fn check_transfer_coding(headers: &HeaderMap) -> Result<(), HttpError> {
    match single(headers, &TRANSFER_ENCODING)? {
        Some(coding) if !coding.as_bytes().eq_ignore_ascii_case(b"chunked") => {
            Err(HttpError::bad_request("the only supported Transfer-Encoding is chunked"))
        }
        _ => Ok(()),
    }
}

/// Returns whether `Accept` names the media type with a weight above 0.
pub(crate) fn accepts(headers: &HeaderMap, wanted: &str) -> bool {
    quality(headers, wanted) > 0
}

/// Returns the client's `X-Request-Id`, if it is safe to echo.
pub(crate) fn request_id(headers: &HeaderMap) -> Option<HeaderValue> {
    let id = headers.get(REQUEST_ID)?;
    let fit = (1..=REQUEST_ID_BYTES_MAX).contains(&id.len());
    (fit && id.as_bytes().iter().all(u8::is_ascii_graphic)).then(|| unindexed(id.clone()))
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use fuzz::{Taken, Target};

    use super::*;

    fn headers(pairs: &[(&HeaderName, &str)]) -> HeaderMap {
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).unwrap();
        pairs.iter().map(|(name, text)| ((*name).clone(), value(text))).collect()
    }

    #[test]
    fn idempotency_keys_are_short_visible_and_single() {
        let read = |value: &str| idempotency_key(&headers(&[(&IDEMPOTENCY_KEY, value)]));
        let id = RequestId::from_idempotency_key(b"order-1");
        assert_eq!(read("order-1").unwrap(), Some(OutsideId::Client(id)));
        assert_eq!(read(r#""order-1""#).unwrap(), Some(OutsideId::Client(id)));
        assert_eq!(unquoted(br#""a \"b\\""#).unwrap(), br#"a "b\"#);
        for plain in [r#"""#, r#""""#, r#""a"b""#, r#""a\""#, r#""\n""#] {
            let id = RequestId::from_idempotency_key(plain.as_bytes());
            assert_eq!(read(plain).unwrap(), Some(OutsideId::Client(id)), "{plain}");
        }
        assert!(read("").is_err());
        assert!(read("a b").is_err());
        assert!(read("\u{fc}").is_err());
        assert!(read(&"k".repeat(IDEMPOTENCY_KEY_BYTES_MAX)).is_ok());
        assert!(read(&"k".repeat(IDEMPOTENCY_KEY_BYTES_MAX + 1)).is_err());
        let twice = headers(&[(&IDEMPOTENCY_KEY, "a"), (&IDEMPOTENCY_KEY, "a")]);
        assert!(idempotency_key(&twice).is_err());
    }

    #[test]
    fn a_client_may_shorten_the_timeout_only() {
        let max = Duration::from_secs(5);
        let read = |value: &str| timeout(&headers(&[(&TIMEOUT_MS, value)]), max).ok();
        assert_eq!(read("100"), Some(Duration::from_millis(100)));
        assert_eq!(read("99999999"), Some(max));
        for bad in ["0", "-1", "1.5", "soon", "99999999999999999999"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_grpc_client_says_it_in_its_own_units() {
        let max = Duration::from_secs(5);
        let read = |value: &str| grpc_timeout(&headers(&[(&GRPC_TIMEOUT, value)]), max).ok();
        assert_eq!(read("100m"), Some(Duration::from_millis(100)));
        assert_eq!(read("2S"), Some(Duration::from_secs(2)));
        assert_eq!(read("99999999H"), Some(max));
        for bad in ["", "S", "0S", "-1S", "1", "1s", "123456789m", "\u{fc}"] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }

    /// The headers that are read, one per line: name, colon, value.
    #[test]
    fn fuzz_headers() {
        let seeds = [
            "idempotency-key:order-1\nrdb-timeout-ms:100\n",
            "accept:application/json, application/problem+json;q=0.9\nx-request-id:7\n",
        ];
        let words =
            ["idempotency-key:", "rdb-timeout-ms:", "accept:", "18446744073709551616\n", "0\n"];
        Target::new("headers", seeds).words(words).memory(|bytes| bytes + 4096).run(|input| {
            let Some(headers) = lines(input.bytes) else { return Taken::refused("no headers") };
            let max = Duration::from_secs(5);
            let read = input.decode(|_| {
                let _problem = accepts(&headers, "application/problem+json");
                let id = request_id(&headers);
                assert!(id.is_none_or(|id| id.as_bytes().iter().all(u8::is_ascii_graphic)));
                let id = idempotency_key(&headers)?;
                Ok::<_, HttpError>((id, timeout(&headers, max)?))
            });
            match read {
                Ok((_, time)) => {
                    assert!(!time.is_zero() && time <= max, "{time:?}");
                    Taken::Read
                }
                Err(error) => {
                    assert_eq!(error.status, StatusCode::BAD_REQUEST);
                    Taken::refused(error.text)
                }
            }
        });
    }

    fn lines(bytes: &[u8]) -> Option<HeaderMap> {
        let mut headers = HeaderMap::new();
        for line in bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let colon = line.iter().position(|byte| *byte == b':')?;
            let name = HeaderName::from_bytes(line.get(..colon)?).ok()?;
            headers.append(name, HeaderValue::from_bytes(line.get(colon + 1..)?).ok()?);
        }
        Some(headers)
    }

    #[test]
    fn fuzz_grpc_timeouts() {
        let seeds = ["100m", "99999999H", "10000n"];
        let max = Duration::from_secs(5);
        let target = Target::new("grpc timeouts", seeds);
        target.run(|input| {
            let Ok(value) = HeaderValue::from_bytes(input.bytes) else {
                return Taken::refused("no header");
            };
            let headers = HeaderMap::from_iter([(GRPC_TIMEOUT, value)]);
            match input.decode(|_| grpc_timeout(&headers, max)) {
                Ok(time) => {
                    assert!(!time.is_zero() && time <= max, "{time:?}");
                    Taken::Read
                }
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
