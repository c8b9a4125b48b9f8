//! Checks cross-origin requests: rejects foreign writes, and serves allowed origins (CORS).
//!
//! Any web page can make a browser POST to any address that it reaches, including a cluster on
//! localhost. The header `Origin` names that page's site. A write is accepted if the site is the
//! requested host itself, or one that the operator allows. Only allowed sites get the headers with
//! which a browser lets them read responses, and send tokens or other methods.
//!
//! `Access-Control-Allow-Credentials` is never sent, so a page cannot read with the browser's
//! client certificate.

use std::net::IpAddr;

use api::service::ErrorCode;
use api::wire::headers::{PROXY_HOST, PROXY_REQUEST};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HOST, ORIGIN, VARY,
};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode};

use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::reply::Reply;

/// Allows every origin.
const ANY: &str = "*";

/// How long a browser may cache a preflight. The request itself is checked again.
const PREFLIGHT_SECONDS: &str = "600";

/// Where a request comes from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A page of the requested host, or no page.
    Same,
    /// A page of this origin, which is in `https.allowed_origins`.
    Allowed(HeaderValue),
    /// Any other page.
    Foreign,
    /// Any page at all, at a plaintext etcd listener. No certificate keeps a page from pointing its
    /// own host name at that address.
    Unverifiable,
}

impl Origin {
    pub(crate) fn from_request<B>(
        caller: &Caller,
        request: &Request<B>,
        allowed: &[String],
    ) -> Self {
        let Some(value) = request.headers().get(ORIGIN) else {
            // A GET for an image, a frame or a link has no `Origin`.
            let site = request.headers().get("sec-fetch-site");
            let is_foreign = site.is_some_and(|site| site == "cross-site" || site == "same-site");
            return if is_foreign && request.method().is_safe() {
                Self::Foreign
            } else {
                Self::Same
            };
        };
        let origin = value.to_str().unwrap_or_default();
        if allowed.iter().any(|allowed| allowed == ANY || canonical(allowed) == canonical(origin)) {
            return Self::Allowed(value.clone());
        }
        match host(caller, request) {
            Some(host) if is_of(origin, host) => Self::Same,
            _ => Self::Foreign,
        }
    }

    /// The origin of a request to a plaintext etcd listener.
    pub(crate) fn without_tls(headers: &HeaderMap) -> Self {
        if headers.contains_key(ORIGIN) { Self::Unverifiable } else { Self::Same }
    }

    /// Rejects a foreign page's request unless it only reads: the browser hides that response.
    pub(crate) fn check(&self, method: &Method) -> Result<(), HttpError> {
        let text = match self {
            Self::Unverifiable => "request from a web page; only a port with TLS serves those",
            Self::Foreign if !matches!(*method, Method::GET | Method::HEAD) => {
                "request from a web page of another origin; https.allowed_origins can allow it"
            }
            _ => return Ok(()),
        };
        Err(HttpError::new(StatusCode::FORBIDDEN, ErrorCode::ForeignOrigin, text))
    }

    /// The response to an allowed page's preflight, which has no credentials. It permits any
    /// method and header, so that the page gets the route's own error for a wrong one.
    pub(crate) fn preflight<B>(&self, request: &Request<B>) -> Option<Reply> {
        if !matches!(self, Self::Allowed(_)) || request.method() != Method::OPTIONS {
            return None;
        }
        let method = request.headers().get(ACCESS_CONTROL_REQUEST_METHOD)?;
        let mut reply =
            Reply::bare(StatusCode::NO_CONTENT).with(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECONDS);
        reply.headers.insert(ACCESS_CONTROL_ALLOW_METHODS, method.clone());
        for names in request.headers().get_all(ACCESS_CONTROL_REQUEST_HEADERS) {
            reply.headers.append(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some(reply)
    }

    /// Adds the CORS headers to a response.
    pub(crate) fn annotate(self, response: &mut HeaderMap, allowed: &[String]) {
        if !allowed.is_empty() {
            response.append(VARY, HeaderValue::from_static("Origin"));
        }
        if let Self::Allowed(origin) = self {
            response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            response.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
        }
    }
}

/// Whether the request names a host that is neither `localhost` nor an address. A page can point
/// such a name at loopback (DNS rebinding), and only a certificate would expose that.
pub(crate) fn has_foreign_host<B>(caller: &Caller, request: &Request<B>) -> bool {
    let Some(requested) = host(caller, request) else { return false };
    let Ok(authority) = requested.parse::<Authority>() else { return true };

    let name = authority.host();
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let top_level = name.rsplit('.').next().unwrap_or(name);
    !is_address && !top_level.eq_ignore_ascii_case("localhost")
}

/// The host that the client requested. The gateway moves it from `Host` to its own header.
fn host<'r, B>(caller: &Caller, request: &'r Request<B>) -> Option<&'r str> {
    let headers = request.headers();
    if caller.is_proxy && [PROXY_HOST, PROXY_REQUEST].iter().any(|name| headers.contains_key(name))
    {
        return headers.get(PROXY_HOST)?.to_str().ok();
    }
    let named = headers.get(HOST).and_then(|host| host.to_str().ok());
    let authority = request.uri().authority().map(|authority| authority.as_str());
    authority.or(named)
}

/// Whether a page of `origin` came from `host`.
fn is_of(origin: &str, host: &str) -> bool {
    let Some((scheme, _)) = origin.split_once("://") else { return false };
    canonical(origin) == canonical(&format!("{scheme}://{host}"))
}

/// An origin as browsers send it: in lower case, and without its scheme's default port.
fn canonical(origin: &str) -> String {
    let origin = origin.to_ascii_lowercase();
    let default_port = if origin.starts_with("http://") { ":80" } else { ":443" };
    origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    const DIRECT: bool = false;
    const PROXY: bool = true;

    fn is_taken(is_proxy: bool, headers: &[(&str, &str)], allowed: &[&str]) -> bool {
        let mut request = Request::post("/command");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let allowed: Vec<_> = allowed.iter().map(|origin| (*origin).to_owned()).collect();
        let caller = Caller { is_proxy, ..Caller::new([127, 0, 0, 1].into(), None) };
        Origin::from_request(&caller, &request.body(()).unwrap(), &allowed)
            .check(&Method::POST)
            .is_ok()
    }

    #[test]
    fn pages_write_to_their_own_host_and_where_they_are_allowed_to() {
        let evil = [("host", "localhost:8443"), ("origin", "https://evil.example")];
        assert!(!is_taken(DIRECT, &evil, &[]));
        assert!(is_taken(DIRECT, &evil, &["https://evil.example"]));
        assert!(is_taken(DIRECT, &evil, &["https://Evil.example:443"]));
        assert!(!is_taken(DIRECT, &evil, &["http://evil.example", "https://evil.example:80"]));
        assert!(is_taken(DIRECT, &evil, &["*"]));
        assert!(!is_taken(DIRECT, &[("host", "a"), ("origin", "null")], &[]));
        assert!(is_taken(DIRECT, &[("host", "a")], &[]));
        for (host, origin) in [
            ("localhost:8443", "https://localhost:8443"),
            ("db.example", "https://DB.example"),
            ("db.example:443", "https://db.example"),
            ("db.example", "http://db.example:80"),
        ] {
            assert!(is_taken(DIRECT, &[("host", host), ("origin", origin)], &[]), "{host}");
        }
    }

    #[test]
    fn the_proxy_says_which_host_its_client_requested() {
        let requested =
            |host| [("host", "node"), ("rdb-proxy-host", host), ("origin", "https://db")];
        assert!(is_taken(PROXY, &requested("db"), &[]));
        assert!(!is_taken(PROXY, &requested("other"), &[]));
        assert!(!is_taken(DIRECT, &requested("db"), &[]), "only the proxy may say it");
    }

    #[test]
    fn a_request_that_bypasses_the_gateway_keeps_its_host() {
        assert!(is_taken(PROXY, &[("host", "db"), ("origin", "https://db")], &[]));
        assert!(!is_taken(PROXY, &[("host", "db"), ("origin", "https://other")], &[]));
    }

    #[test]
    fn a_page_may_not_write_if_the_requested_host_is_missing() {
        let relayed = [("host", "db"), ("rdb-proxy-request", "1-a"), ("origin", "https://db")];
        assert!(!is_taken(PROXY, &relayed, &[]));
        assert!(is_taken(PROXY, &relayed, &["https://db"]));
        assert!(!is_taken(DIRECT, &[("origin", "https://")], &[]));
    }

    #[test]
    fn fuzz_origins() {
        let seeds = ["https://db.example", "http://DB.example:80"];
        let words = ["://", ":443", ":80", "@", ".", "db.example"];
        let caller = Caller::new([127, 0, 0, 1].into(), None);
        let target = Target::new("origins", seeds).words(words);
        target.memory(|bytes| 8 * bytes + 4096).run(|input| {
            let Ok(value) = HeaderValue::from_bytes(input.bytes) else {
                return Taken::refused("no header");
            };
            let request = Request::post("/").header(HOST, "db.example").header(ORIGIN, &value);
            let request = request.body(()).unwrap();
            if let Err(error) =
                input.decode(|_| Origin::from_request(&caller, &request, &[]).check(&Method::POST))
            {
                return Taken::refused(error.text);
            }
            let host = value.to_str().unwrap().split_once("://").unwrap().1.to_ascii_lowercase();
            assert!(matches!(host.strip_prefix("db.example"), Some("" | ":80" | ":443")));
            Taken::Read
        });
    }
}
