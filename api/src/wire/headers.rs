//! The HTTP headers that several crates use, and their compact encoding on the gateway's stream.

use bytes::Bytes;
use tonic::codegen::http::header::ACCEPT;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

/// The proxy's id for a request: `<milliseconds since 1970>-<a unique name>`.
pub const PROXY_REQUEST: HeaderName = HeaderName::from_static("rdb-proxy-request");

/// The value of [`PROXY_REQUEST`] on the gateway's stream, whose requests have their own ids.
pub const MANY: &str = "many";

/// The client's `Host`, if it also sent `Origin` or uses etcd's API.
pub const PROXY_HOST: HeaderName = HeaderName::from_static("rdb-proxy-host");

/// The collection that a request of etcd's API is for, percent-encoded. It overrides the port.
pub const COLLECTION: HeaderName = HeaderName::from_static("rdb-collection");

/// Present if the proxy has already sent the request to a node, which may have executed it.
pub const PROXY_REPEAT: HeaderName = HeaderName::from_static("rdb-proxy-repeat");

/// Present if the proxy's client used no TLS, and in the health checks of a proxy that allows that.
pub const FORWARDED_PLAINTEXT: HeaderName = HeaderName::from_static("x-forwarded-plaintext");

/// The address of the proxy's client.
pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The common name in the certificate that the proxy has verified, percent-encoded.
pub const FORWARDED_NAME: HeaderName = HeaderName::from_static("x-forwarded-client-name");

/// The organizational unit in that certificate, percent-encoded.
pub const FORWARDED_ROLE: HeaderName = HeaderName::from_static("x-forwarded-client-role");

/// A client's certificate that the proxy does not trust, and then optionally `:` and its
/// intermediates. Both are DER in base64. The client has proved that it has the certificate's key.
pub const FORWARDED_CHAIN: HeaderName = HeaderName::from_static("x-forwarded-client-cert");

/// The one-time code with which the operator enables auth.
pub const ADMIN_CODE: HeaderName = HeaderName::from_static(crate::auth::ADMIN_CODE_HEADER);

/// Says that this node deduplicates gRPC calls. Without it, the gateway of 0.6.0 retries none.
pub const TAKES_CALLS: HeaderName = HeaderName::from_static("rdb-takes-calls");

/// Present in every response of a node that fails requests which another node may serve.
pub const STALLED: HeaderName = HeaderName::from_static("rdb-stalled");

/// A [`Timeline`](crate::timeline::Timeline): the node's, or the newest that the client has seen.
pub const CLUSTER: HeaderName = HeaderName::from_static(crate::timeline::HEADER);

/// The cluster's time in milliseconds since 1970, in the response to a readiness check.
pub const TIME: HeaderName = HeaderName::from_static("rdb-time");

/// A capacity that fits the headers of most messages, so that their map need not grow.
pub const USUAL: usize = 12;

/// The weight that `Accept` gives to exactly this media type, in thousandths. 0 if it does not
/// name the type, or excludes it with `q=0`.
pub fn quality(request: &HeaderMap, media_type: &str) -> u16 {
    let values = request.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let weights = values.flat_map(|value| value.split(',')).filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(media_type))?;
        let weight = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        Some(weight.and_then(thousandths).unwrap_or(1000))
    });
    weights.max().unwrap_or(0)
}

/// Reads a weight below 1, such as `0.25`.
fn thousandths(weight: &str) -> Option<u16> {
    let fraction = weight.strip_prefix('0')?.trim_start_matches('.');
    format!("{fraction:0<3.3}").parse().ok()
}

/// Encodes headers as one line each: name, colon, value, line feed.
pub fn written(headers: &HeaderMap) -> Bytes {
    let bytes = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 2).sum();
    let mut text = Vec::with_capacity(bytes);
    for (name, value) in headers {
        text.extend_from_slice(name.as_str().as_bytes());
        text.push(b':');
        // A header value cannot contain a line feed.
        text.extend_from_slice(value.as_bytes());
        text.push(b'\n');
    }
    text.into()
}

/// Decodes headers that [`written`] encoded, or returns `None` if the text is malformed.
pub fn read(text: &Bytes) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(USUAL);
    let mut rest = text.clone();
    while !rest.is_empty() {
        let end = rest.iter().position(|byte| *byte == b'\n')?;
        let mut line = rest.split_to(end + 1);
        line.truncate(end);
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(line.get(..colon)?).ok()?;
        let value = HeaderValue::from_maybe_shared(line.split_off(colon + 1)).ok()?;
        headers.try_append(name, value).ok()?;
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn headers_survive_the_way() {
        let mut headers = HeaderMap::new();
        headers.append("accept", HeaderValue::from_static("text/plain"));
        headers.append("accept", HeaderValue::from_static("a: b, c"));
        headers.append("x-empty", HeaderValue::from_static(""));
        headers.append("x-bytes", HeaderValue::from_bytes(&[0xfc, b'\t']).unwrap());
        assert_eq!(read(&written(&headers)), Some(headers));
    }

    #[test]
    fn fuzz_headers_on_their_way() {
        let seeds = ["accept:a\naccept:b\nx-empty:\n", "rdb-proxy-request:1700000000123-6b5b\n"];
        let words = [":", "\n", "\r\n", "accept:"];
        Target::new("headers on their way", seeds)
            .words(words)
            .memory(|bytes| 64 * bytes + 8192)
            .run(|input| match input.decode(|bytes| read(&Bytes::copy_from_slice(bytes))) {
                Some(headers) => {
                    assert_eq!(read(&written(&headers)), Some(headers));
                    Taken::Read
                }
                None => Taken::refused("no headers"),
            });
    }
}
