//! Credentials: what a request shows of who sends it. Nothing is judged here.

use std::net::IpAddr;
use std::sync::Arc;

use api::auth::TokenHash;
use api::wire::headers::{FORWARDED_FOR, FORWARDED_NAME, FORWARDED_ROLE};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName};
use certificates::Subject;

use crate::proxy::Caller;
use crate::{header, query};

/// What one request shows.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// Of its bearer token.
    pub(super) token: Option<TokenHash>,
    /// Of the certificate that this node or the proxy has verified.
    pub(super) certificate: Option<Arc<Subject>>,
    /// The client's.
    pub(crate) address: IpAddr,
}

impl Credentials {
    /// On the proxy's connection, its headers speak for the client. Elsewhere they are ignored.
    pub(crate) fn of(caller: &Caller, headers: &HeaderMap) -> Self {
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
        let subject = || Some(Subject { name: text(FORWARDED_NAME)?, role: text(FORWARDED_ROLE)? });
        let address = single(FORWARDED_FOR).and_then(|address| address.parse().ok());
        let address = address.unwrap_or(caller.address).to_canonical();
        Self { token, certificate: subject().map(Arc::new), address }
    }
}

/// Other schemes are meant for something in between. Two tokens are one that nobody has.
fn bearer(headers: &HeaderMap) -> Option<TokenHash> {
    let mut secrets = headers.get_all(AUTHORIZATION).iter().filter_map(|value| {
        let (scheme, secret) = value.as_bytes().split_at_checked("bearer".len())?;
        let is_whole = secret.first().is_none_or(u8::is_ascii_whitespace);
        (scheme.eq_ignore_ascii_case(b"bearer") && is_whole).then(|| secret.trim_ascii())
    });
    let first = secrets.next()?;
    Some(if secrets.next().is_some() { TokenHash::default() } else { TokenHash::of(first) })
}
