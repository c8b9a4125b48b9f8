//! Extracts the credentials from a request, without validating them.

use std::net::IpAddr;
use std::sync::Arc;

use api::auth::{Token, TokenHash};
use api::wire::headers::{FORWARDED_CHAIN, FORWARDED_FOR, FORWARDED_NAME, FORWARDED_ROLE};
use axum::http::header::{AUTHORIZATION, FORWARDED};
use axum::http::{HeaderMap, HeaderName};
use certificates::Subject;

use crate::http::proxy::Caller;
use crate::http::{header, query};

/// A header with which proxies other than ours name their client.
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The credentials of one request.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// The hash of the bearer token.
    pub(crate) token: Option<TokenHash>,
    /// Whether a bearer token is one that rdb has made. Others may be for an intermediary.
    pub(crate) has_own_token: bool,
    /// The subject of the client certificate that this node or the proxy has verified.
    pub(crate) certificate: Option<Arc<Subject>>,
    /// The client's address.
    pub(crate) address: IpAddr,
    /// Whether the client is on loopback, and does not forward someone else's request.
    pub(crate) is_local: bool,
}

impl Credentials {
    /// The credentials of a client that has shown nothing.
    pub(crate) fn anonymous(address: IpAddr) -> Self {
        Self { token: None, has_own_token: false, certificate: None, address, is_local: false }
    }

    /// Reads the credentials. `X-Forwarded-*` headers are trusted on the proxy's connection only.
    pub(crate) fn from_headers(caller: &Caller, headers: &HeaderMap) -> Self {
        let client = if caller.is_proxy {
            Self::behind_proxy(caller, headers)
        } else {
            let is_local = caller.is_local && !headers.contains_key(FORWARDED_FOR);
            let certificate = caller.certificate.clone();
            Self { certificate, is_local, ..Self::anonymous(caller.address) }
        };
        let is_forwarded = || headers.contains_key(FORWARDED) || headers.contains_key(REAL_IP);

        Self {
            token: bearer(headers),
            has_own_token: secrets(headers).any(Token::is_own_secret),
            is_local: client.is_local && !is_forwarded(),
            ..client
        }
    }

    /// Reads what the proxy says about its client.
    fn behind_proxy(proxy: &Caller, headers: &HeaderMap) -> Self {
        let single = |name: HeaderName| header::single(headers, &name).ok()??.to_str().ok();
        let text = |name| String::from_utf8(query::decode(single(name)?)?).ok();
        let subject = || Some(Subject::new(text(FORWARDED_NAME)?, text(FORWARDED_ROLE)?));
        let unverified = || {
            let chain = single(FORWARDED_CHAIN)?;
            proxy.tls.as_ref()?.get().identify_forwarded(chain.as_bytes())
        };
        let certificate = subject().map(Arc::new).or_else(unverified);

        let named = single(FORWARDED_FOR).and_then(|address| address.parse::<IpAddr>().ok());
        let address = named.unwrap_or(proxy.address).to_canonical();
        let is_unreadable = named.is_none() && headers.contains_key(FORWARDED_FOR);
        let is_local = address.is_loopback() && !is_unreadable;
        Self { certificate, is_local, ..Self::anonymous(address) }
    }

    /// Like [`Self::from_headers`], but the token may also be bare, as etcd's clients send it.
    pub(crate) fn from_etcd_headers(caller: &Caller, headers: &HeaderMap) -> Self {
        let mut credentials = Self::from_headers(caller, headers);
        let bare = headers.get("token").or_else(|| headers.get(AUTHORIZATION));
        // A space follows the name of a scheme.
        let bare = bare
            .map(|value| value.as_bytes())
            .filter(|token| !token.is_empty() && !token.contains(&b' '));
        credentials.token = credentials.token.or_else(|| bare.map(TokenHash::of));
        credentials.has_own_token |= bare.is_some_and(Token::is_own_secret);
        credentials
    }

    /// Returns whether the client relies on a token, and so must not be served as anonymous.
    pub(crate) fn expects_auth(&self) -> bool {
        self.has_own_token && self.operator().is_none()
    }
}

/// Hashes the bearer token. Two tokens yield a hash that matches no token.
fn bearer(headers: &HeaderMap) -> Option<TokenHash> {
    let mut secrets = secrets(headers);
    let first = secrets.next()?;
    Some(if secrets.next().is_some() { TokenHash::default() } else { TokenHash::of(first) })
}

/// Returns the bearer tokens. Other schemes are ignored, because they may be for an intermediary.
fn secrets(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers.get_all(AUTHORIZATION).iter().filter_map(|value| {
        let (scheme, secret) = value.as_bytes().split_at_checked("bearer".len())?;
        let is_whole = secret.first().is_none_or(u8::is_ascii_whitespace);
        (scheme.eq_ignore_ascii_case(b"bearer") && is_whole).then(|| secret.trim_ascii())
    })
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_credentials() {
        let seeds = ["Bearer secret\nweb%201\nclient\n10.0.0.1", "secret\nop\nadmin\n::1"];
        let words = ["bearer", " ", "%", "%FF"];
        let client = Caller::new([127, 0, 0, 1].into(), None);
        let proxy = Caller { is_proxy: true, ..client.clone() };
        let target = Target::new("credentials", seeds).words(words);
        target.memory(|bytes| 4 * bytes + 4096).run(|input| {
            let names = [AUTHORIZATION, FORWARDED_NAME, FORWARDED_ROLE, FORWARDED_FOR];
            let lines = names.into_iter().zip(input.bytes.split(|byte| *byte == b'\n'));
            let headers =
                lines.filter_map(|(name, line)| Some((name, line.try_into().ok()?))).collect();
            let direct = input.decode(|_| Credentials::from_etcd_headers(&client, &headers));
            assert!(direct.certificate.is_none() && direct.address == client.address);
            assert_eq!(
                input.decode(|_| Credentials::from_etcd_headers(&proxy, &headers)).token,
                direct.token
            );
            Taken::Read
        });
    }
}
