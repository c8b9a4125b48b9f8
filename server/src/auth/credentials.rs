//! Extracts the credentials from a request, without validating them.

use std::net::IpAddr;
use std::sync::Arc;

use api::auth::TokenHash;
use api::wire::headers::{FORWARDED_CHAIN, FORWARDED_FOR, FORWARDED_NAME, FORWARDED_ROLE};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName};
use certificates::Subject;

use crate::http::proxy::Caller;
use crate::http::{header, query};

/// The credentials of one request.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// The hash of the bearer token.
    pub(crate) token: Option<TokenHash>,
    /// The subject of the client certificate that this node or the proxy has verified.
    pub(crate) certificate: Option<Arc<Subject>>,
    /// The client's address.
    pub(crate) address: IpAddr,
}

impl Credentials {
    /// Reads the credentials. `X-Forwarded-*` headers are trusted on the proxy's connection only.
    pub(crate) fn from_headers(caller: &Caller, headers: &HeaderMap) -> Self {
        let token = bearer(headers);
        if !caller.is_proxy {
            return Self {
                token,
                certificate: caller.certificate.clone(),
                address: caller.address,
            };
        }
        let single = |name: HeaderName| header::single(headers, &name).ok()??.to_str().ok();
        let text = |name| String::from_utf8(query::decode(single(name)?)?).ok();
        let subject = || Some(Subject::new(text(FORWARDED_NAME)?, text(FORWARDED_ROLE)?));
        let unverified = || {
            let chain = single(FORWARDED_CHAIN)?;
            caller.tls.as_ref()?.get().identify_forwarded(chain.as_bytes())
        };
        let address = single(FORWARDED_FOR).and_then(|address| address.parse().ok());
        let address = address.unwrap_or(caller.address).to_canonical();
        Self { token, certificate: subject().map(Arc::new).or_else(unverified), address }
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
        credentials
    }
}

/// Hashes the bearer token. Other schemes are ignored, because they may be for an intermediary.
/// Two tokens yield a hash that matches no token.
fn bearer(headers: &HeaderMap) -> Option<TokenHash> {
    let mut secrets = headers.get_all(AUTHORIZATION).iter().filter_map(|value| {
        let (scheme, secret) = value.as_bytes().split_at_checked("bearer".len())?;
        let is_whole = secret.first().is_none_or(u8::is_ascii_whitespace);
        (scheme.eq_ignore_ascii_case(b"bearer") && is_whole).then(|| secret.trim_ascii())
    });
    let first = secrets.next()?;
    Some(if secrets.next().is_some() { TokenHash::default() } else { TokenHash::of(first) })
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
