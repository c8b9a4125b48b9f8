//! Parses the JSON object in a request body, for all routes but `/command`.

use axum::http::HeaderMap;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::http::error::HttpError;
use crate::http::header;

/// The largest admin body: several times a list of all shards. Parsing takes many times the
/// body's length in memory.
const BODY_BYTES_MAX: usize = 64 << 10;

/// How the message for a body that is not JSON starts. Clients of rdbv2 look for it.
pub(crate) const NOT_JSON: &str = "unable to parse JSON object";

/// Parses the object. An error says what is wrong, and shows the `example`.
pub(crate) fn object<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, HttpError> {
    if body.len() > BODY_BYTES_MAX {
        return Err(wrong(&format!("the body has over {BODY_BYTES_MAX} bytes"), example));
    }
    parse(body, example)
}

/// Like [`object`], for a row, which may be large. An empty body counts as `{}`.
pub(crate) fn row<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, HttpError> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    parse(if body.trim_ascii().is_empty() { b"{}" } else { body }, example)
}

fn parse<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, HttpError> {
    let invalid = |error: serde_json::Error| {
        if error.is_data() {
            wrong(&error.to_string(), example)
        } else {
            wrong(&format!("{NOT_JSON}: {error}"), example)
        }
    };
    // Serde would also read the fields from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        serde_json::from_slice::<IgnoredAny>(body).map_err(invalid)?;
        return Err(wrong("the body is not a JSON object", example));
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let parsed = serde_path_to_error::deserialize(&mut json).map_err(|error| {
        if error.inner().is_data() {
            // This text starts with the field's path.
            wrong(&error.to_string(), example)
        } else {
            invalid(explain(body, error.into_inner()))
        }
    })?;
    json.end().map(|()| parsed).map_err(invalid)
}

/// Serde reports a repeated variant of an enum as a syntax error.
fn explain(body: &[u8], error: serde_json::Error) -> serde_json::Error {
    match api::json::check_unique(body, str::to_owned) {
        Err(repeated) if repeated.is_data() && error.is_syntax() => repeated,
        _ => error,
    }
}

/// Blames `Content-Encoding` for a body that is not JSON. Valid JSON is accepted whatever that
/// header says.
pub(crate) fn blame_encoding(error: HttpError, request: &HeaderMap) -> HttpError {
    if error.text.starts_with(NOT_JSON) && header::is_encoded(request) {
        return HttpError { applied: error.applied, ..HttpError::encoded() };
    }
    error
}

/// Like [`object`], but an empty body counts as `{}`.
pub(crate) fn object_or_none<T: DeserializeOwned>(
    body: &[u8],
    example: &str,
) -> Result<T, HttpError> {
    object(if body.trim_ascii().is_empty() { b"{}" } else { body }, example)
}

/// Checks that the `name` of a body, if it has one, is the one in the path.
pub(crate) fn expect_name(in_body: Option<&str>, in_path: &str) -> Result<(), HttpError> {
    if in_body.is_none_or(|name| name == in_path) {
        return Ok(());
    }
    Err(HttpError::bad_request("the name in the body differs from that in the path; leave it out"))
}

pub(crate) fn wrong(why: &str, example: &str) -> HttpError {
    HttpError::bad_request(format!("{why:.200}; send a body such as {example}"))
}

/// Distinguishes `null` from an absent field.
pub(crate) fn present<'de, T: serde::Deserialize<'de>, D: serde::Deserializer<'de>>(
    json: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}
