//! Serves the files of the web console. They are public, and need neither a cluster nor a quorum.

use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, IF_NONE_MATCH, LOCATION, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use xxhash_rust::xxh3::xxh3_64;

use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;

const PATH: &str = "/console/";

/// The console shows keys and values that anyone may have written, while it holds an operator's
/// token. So it may run only its own files, may not turn a string into markup, and may send nothing
/// to another origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

const OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");

/// Handles `GET /console` and every path below it.
pub(crate) async fn serve(request: Request<'_>) -> Result<Reply, HttpError> {
    let head = request.head;
    let path = match head.uri.path().strip_prefix(PATH) {
        None => return Ok(Reply::bare(StatusCode::PERMANENT_REDIRECT).with(LOCATION, PATH)),
        Some("") => "index.html",
        Some(path) => path,
    };
    let file = request.state().options.console.iter().find(|(name, _)| *name == path);
    let (_, content) = file.ok_or_else(|| HttpError::not_found("the console has no such file"))?;
    let tag = format!("\"{:016x}\"", xxh3_64(content.as_bytes()));
    let mut reply = if is_cached(&head.headers, &tag) {
        Reply::bare(StatusCode::NOT_MODIFIED)
    } else {
        Reply::new(media_type(path), *content)
    };
    reply.headers.insert(ETAG, HeaderValue::try_from(tag).expect("hex digits are ASCII"));
    Ok(reply
        .with(CACHE_CONTROL, "no-cache")
        .with(CONTENT_SECURITY_POLICY, POLICY)
        .with(OPENER_POLICY, "same-origin")
        .with(REFERRER_POLICY, "no-referrer")
        .with(X_CONTENT_TYPE_OPTIONS, "nosniff")
        .with(X_FRAME_OPTIONS, "DENY"))
}

/// Whether `If-None-Match` lists this entity tag. A proxy that compresses may have made it weak.
fn is_cached(headers: &HeaderMap, tag: &str) -> bool {
    let lists = headers.get_all(IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
    let mut tags = lists.flat_map(|list| list.split(',')).map(str::trim);
    tags.any(|given| given == "*" || given.strip_prefix("W/").unwrap_or(given) == tag)
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_console_tags() {
        let seeds = ["*", r#""a", W/"1f""#];
        let target = Target::new("console tags", seeds);
        target.run(|input| {
            let Ok(value) = HeaderValue::from_bytes(input.bytes) else {
                return Taken::refused("no header");
            };
            let headers = HeaderMap::from_iter([(IF_NONE_MATCH, value.clone())]);
            if !input.decode(|_| is_cached(&headers, "\"1f\"")) {
                return Taken::refused("no match");
            }
            let text = value.to_str().unwrap();
            assert!(text.contains('*') || text.contains("\"1f\""));
            Taken::Read
        });
    }
}
