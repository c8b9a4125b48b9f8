//! Renders the long parts of a JSON document a segment at a time.

use std::iter;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::outlet::{SEGMENT_BYTES, Segments};

/// The content of a string that holds `value` in base64.
pub(crate) fn base64(mut value: Bytes) -> Segments {
    Box::new(iter::from_fn(move || {
        let part = value.split_to(value.len().min(SEGMENT_BYTES));
        (!part.is_empty()).then(|| STANDARD.encode(part).into())
    }))
}

/// The content of a string that holds `text`, which is UTF-8.
pub(crate) fn escaped(mut text: Bytes) -> Segments {
    Box::new(iter::from_fn(move || {
        let part = text.chunks(SEGMENT_BYTES).next()?.utf8_chunks().next()?.valid();
        assert!(!part.is_empty(), "the text is UTF-8");
        let quoted = Bytes::from(serde_json::to_vec(part).expect("a string is plain data"));
        text = text.slice(part.len()..);
        Some(quoted.slice(1..quoted.len() - 1))
    }))
}

/// Inserts each of the `contents` after the next occurrence of `opening`, such as `"events":[`.
/// Quotes within strings are escaped, so only a field can match.
pub(crate) fn splice(
    json: Vec<u8>,
    opening: &str,
    contents: impl IntoIterator<Item = Segments>,
) -> Segments {
    let mut rest = Bytes::from(json);
    let mut parts = Vec::new();
    for content in contents {
        let start = rest.windows(opening.len()).position(|window| window == opening.as_bytes());
        let end = start.expect("the document has a field for each content") + opening.len();
        parts.push(iter::once(rest.split_to(end)).chain(content));
    }
    Box::new(parts.into_iter().flatten().chain([rest]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spliced_values_equal_those_that_are_rendered_whole() {
        let text = "é\"\u{1}🦀€".repeat(2_000);
        let document = |first: &str, second: &str| {
            json!([{"key": r#""value":""#, "value": first}, {"value": second}]).to_string()
        };
        let contents = [escaped(text.clone().into()), base64(text.clone().into())];
        let spliced = splice(document("", "").into(), r#""value":""#, contents);
        let expected = document(&text, &STANDARD.encode(&text));
        assert_eq!(Vec::from_iter(spliced).concat(), expected.as_bytes());
    }
}
