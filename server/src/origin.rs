//! Origin: refuses cross-site requests from browsers.
//!
//! Any web page can make a browser POST to any address that it reaches, including a cluster on
//! localhost. The header `Origin` names that page's site. A POST is accepted if the site is the
//! requested host itself, or one that the operator allows.

use api::wire::headers::PROXY_HOST;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{Method, Request, StatusCode};

use crate::proxy::Caller;
use crate::refused::Refused;

/// Allows every origin.
const ANY: &str = "*";

/// Refuses what a page of another origin sends.
pub(crate) fn check<B>(
    caller: &Caller,
    request: &Request<B>,
    allowed: &[String],
) -> Result<(), Refused> {
    let headers = request.headers();
    let Some(origin) = headers.get(ORIGIN) else { return Ok(()) };
    if matches!(*request.method(), Method::GET | Method::HEAD) {
        return Ok(());
    }
    let host = if caller.is_proxy {
        headers.get(PROXY_HOST).and_then(|host| host.to_str().ok())
    } else {
        let named = headers.get(HOST).and_then(|host| host.to_str().ok());
        request.uri().authority().map(|authority| authority.as_str()).or(named)
    };
    // A proxy of an earlier release does not say.
    let Some(host) = host else { return Ok(()) };
    let origin = origin.to_str().unwrap_or_default();
    if is_of(origin, host) || allowed.iter().any(|allowed| allowed == ANY || allowed == origin) {
        return Ok(());
    }
    let text = "a web page of another origin asks; https.allowed_origins can allow it";
    Err(Refused::new(StatusCode::FORBIDDEN, "foreign_origin", text))
}

/// Whether a page of `origin` came from `host`.
fn is_of(origin: &str, host: &str) -> bool {
    let Some((scheme, place)) = origin.split_once("://") else { return false };
    let default_port = if scheme == "http" { ":80" } else { ":443" };
    let short = |place: &str| place.strip_suffix(default_port).unwrap_or(place).to_lowercase();
    short(place) == short(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECT: bool = false;
    const PROXY: bool = true;

    fn is_taken(is_proxy: bool, headers: &[(&str, &str)], allowed: &[&str]) -> bool {
        let mut request = Request::post("/command");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let allowed: Vec<_> = allowed.iter().map(|origin| (*origin).to_owned()).collect();
        let caller = Caller { is_proxy, ..Caller::of([127, 0, 0, 1].into(), None) };
        check(&caller, &request.body(()).unwrap(), &allowed).is_ok()
    }

    #[test]
    fn pages_write_to_their_own_host_and_where_they_are_allowed_to() {
        let evil = [("host", "localhost:8443"), ("origin", "https://evil.example")];
        assert!(!is_taken(DIRECT, &evil, &[]));
        assert!(is_taken(DIRECT, &evil, &["https://evil.example"]));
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
    fn the_proxy_says_which_host_its_client_asked_for() {
        let asked = |host| [("host", "node"), ("rdb-proxy-host", host), ("origin", "https://db")];
        assert!(is_taken(PROXY, &asked("db"), &[]));
        assert!(!is_taken(PROXY, &asked("other"), &[]));
        assert!(!is_taken(DIRECT, &asked("db"), &[]), "only the proxy may say it");
    }
}
