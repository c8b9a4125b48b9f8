//! Form: the JSON object in the body of a request that is not a `/command`. Pure.

use serde::de::DeserializeOwned;

use crate::refused::Refused;

/// Several times a list of all shards. Reading one takes many times its length in memory.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Reads the object, or says what is wrong with it and shows an `example`.
pub(crate) fn object<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Refused> {
    if body.len() > BODY_BYTES_MAX {
        return Err(wrong(&format!("the body has over {BODY_BYTES_MAX} bytes"), example));
    }
    parse(body, example)
}

/// The same for a row, which may be long. No body means no fields.
pub(crate) fn row<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Refused> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    parse(if body.trim_ascii().is_empty() { b"{}" } else { body }, example)
}

fn parse<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Refused> {
    // Serde would also read the fields from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong("the body is not a JSON object", example));
    }
    serde_json::from_slice(body).map_err(|error| wrong(&error.to_string(), example))
}

/// The same where no body means no fields.
pub(crate) fn object_or_none<T: DeserializeOwned>(
    body: &[u8],
    example: &str,
) -> Result<T, Refused> {
    object(if body.trim_ascii().is_empty() { b"{}" } else { body }, example)
}

pub(crate) fn wrong(why: &str, example: &str) -> Refused {
    Refused::bad_request(format!("{why:.200}; send a body such as {example}"))
}
