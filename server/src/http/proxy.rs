//! Recognizes requests from the proxy, and reads the ids that it gives them.
//!
//! The proxy gives every request an id, so that a write that it retries at another node happens
//! once. The id counts only on a connection with the proxy's certificate; otherwise a client
//! could take the id of someone else's request.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use api::RequestId;
use api::service::OutsideId;
use api::wire::headers::{FORWARDED_PLAINTEXT, MANY, PROXY_REPEAT, PROXY_REQUEST};
use axum::http::HeaderMap;
use certificates::subject::ROLE_PROXY;
use certificates::{Reloading, Subject};

use crate::http::error::HttpError;
use crate::http::header;
use crate::http::trust::TlsConfig;

/// The longest proxy request id. HAProxy's consist of a timestamp and a UUID.
const NAME_BYTES_MAX: usize = 128;

/// The prefix of an IPv6 address that one household or host commonly has.
const IPV6_PEER_MASK: u128 = !0 << 64;

/// The peer of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// Whether the peer presented the proxy's certificate.
    pub(crate) is_proxy: bool,
    /// The subject of the peer's certificate.
    pub(crate) certificate: Option<Arc<Subject>>,
    pub(crate) address: IpAddr,
    /// Whether the peer is on loopback, and is no browser that a foreign page may have led there.
    pub(crate) is_local: bool,
    /// The listener's configuration, which verifies the certificates that the proxy forwards.
    pub(crate) tls: Option<Arc<Reloading<TlsConfig>>>,
}

impl Caller {
    /// Describes a peer, with the subject of its verified certificate.
    pub(crate) fn new(address: IpAddr, subject: Option<Subject>) -> Self {
        let certificate = subject.map(Arc::new);
        let is_proxy = certificate.as_ref().is_some_and(|subject| subject.role == ROLE_PROXY);
        let address = address.to_canonical();
        Self { is_proxy, certificate, address, is_local: address.is_loopback(), tls: None }
    }

    /// Returns whether the request opens the gateway's stream, which relays many clients' requests.
    pub(crate) fn relays(&self, headers: &HeaderMap) -> bool {
        self.is_proxy && headers.get(PROXY_REQUEST).is_some_and(|name| name == MANY)
    }

    /// Returns whether this is a retry by the proxy. Another node got the request first and did not
    /// respond, so it may have executed it.
    pub(crate) fn repeats(&self, headers: &HeaderMap) -> bool {
        self.is_proxy && headers.contains_key(PROXY_REPEAT)
    }

    /// Returns whether the proxy received the request without TLS.
    pub(crate) fn forwards_plaintext(&self, headers: &HeaderMap) -> bool {
        self.is_proxy && headers.contains_key(FORWARDED_PLAINTEXT)
    }

    /// The client's own id for the request, or else the proxy's.
    pub(crate) fn outside_id(&self, headers: &HeaderMap) -> Result<Option<OutsideId>, HttpError> {
        if let Some(id) = header::idempotency_key(headers)? {
            return Ok(Some(id));
        }
        if !self.is_proxy {
            return Ok(None);
        }
        let Some(name) = header::single(headers, &PROXY_REQUEST)? else { return Ok(None) };
        let name = name.as_bytes();
        let sent_at_ms = (name.len() <= NAME_BYTES_MAX).then(|| sent_at_ms(name)).flatten();
        let Some(sent_at_ms) = sent_at_ms else {
            return Err(HttpError::bad_request(
                "header Rdb-Proxy-Request must be milliseconds since 1970, a dash and a unique \
                 name: correct the proxy's configuration",
            ));
        };
        Ok(Some(OutsideId::Dated { id: RequestId::from_proxy(name), sent_at_ms }))
    }
}

fn sent_at_ms(name: &[u8]) -> Option<u64> {
    let (time, unique) = std::str::from_utf8(name).ok()?.split_once('-')?;
    if unique.is_empty() {
        return None;
    }
    time.parse().ok()
}

/// Returns the peer that an address belongs to. An IPv6 host usually controls a whole /64.
pub(crate) fn peer_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & IPV6_PEER_MASK)),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use fuzz::{Taken, Target};

    use super::*;

    fn caller(is_proxy: bool) -> Caller {
        Caller { is_proxy, ..Caller::new([127, 0, 0, 1].into(), None) }
    }

    fn read(is_proxy: bool, name: &'static str) -> Result<Option<OutsideId>, HttpError> {
        let mut headers = HeaderMap::new();
        headers.insert(PROXY_REQUEST, HeaderValue::from_static(name));
        caller(is_proxy).outside_id(&headers)
    }

    #[test]
    fn the_proxys_name_counts_on_its_own_connection_only() {
        let name = "1700000000123-6b5b9e4c";
        let id = RequestId::from_proxy(name.as_bytes());
        let expected = OutsideId::Dated { id, sent_at_ms: 1_700_000_000_123 };
        assert_eq!(read(true, name), Ok(Some(expected)));
        assert_eq!(read(false, name), Ok(None));
        assert_eq!(read(false, "rubbish"), Ok(None));
        assert_eq!(caller(true).outside_id(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn a_name_without_a_time_is_rejected() {
        for bad in ["", "-", "12", "12-", "x-1", "-5-a", "99999999999999999999999-a"] {
            assert!(read(true, bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn fuzz_proxy_names() {
        let seeds = ["1700000000123-6b5b9e4c", "0-a"];
        Target::new("proxy names", seeds).words(["-", "18446744073709551616"]).run(|input| {
            let Ok(name) = HeaderValue::from_bytes(input.bytes) else {
                return Taken::refused("no header");
            };
            let mut headers = HeaderMap::new();
            headers.insert(PROXY_REQUEST, name);
            match input.decode(|_| caller(true).outside_id(&headers)) {
                Ok(Some(OutsideId::Dated { sent_at_ms, .. })) => {
                    let name = str::from_utf8(input.bytes).unwrap();
                    let (time, unique) = name.split_once('-').unwrap();
                    assert_eq!((time.parse(), unique.is_empty()), (Ok(sent_at_ms), false));
                    Taken::Read
                }
                Ok(other) => panic!("{other:?}"),
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
