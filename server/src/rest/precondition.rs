//! Converts `If-Match` and `If-None-Match` (RFC 9110, 13.1) to a condition on row versions.

use api::Condition;
use api::limits::CONDITION_VERSIONS_MAX;
use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName};

use crate::http::error::HttpError;

/// The `If-Match` and `If-None-Match` headers of a request.
#[derive(Debug)]
pub(super) struct Preconditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

/// The entity tags in one header.
#[derive(Debug)]
enum Tags {
    /// `*`: any row.
    Any,
    /// The tags that are row versions. Other tags match no row.
    Versions(Vec<u64>),
}

impl Preconditions {
    pub(super) fn from_headers(headers: &HeaderMap) -> Result<Self, HttpError> {
        let if_match = Tags::parse(headers, &IF_MATCH)?;
        Ok(Self { if_match, if_none_match: Tags::parse(headers, &IF_NONE_MATCH)? })
    }

    /// Whether `If-Match` holds for this version. Version 0 means no row.
    pub(super) fn matches(&self, version: u64) -> bool {
        self.if_match.as_ref().is_none_or(|tags| tags.have(version))
    }

    /// Whether `If-None-Match` holds for this version.
    pub(super) fn none_matches(&self, version: u64) -> bool {
        self.if_none_match.as_ref().is_none_or(|tags| !tags.have(version))
    }

    /// Whether `If-Match` and `If-None-Match` hold for a resource that exists and has no `ETag`.
    pub(super) fn hold_for_untagged(&self) -> (bool, bool) {
        let is_any = |tags: &Tags| matches!(tags, Tags::Any);
        (
            self.if_match.as_ref().is_none_or(is_any),
            !self.if_none_match.as_ref().is_some_and(is_any),
        )
    }

    /// The simplest condition that holds when both do.
    pub(super) fn condition(&self) -> Condition {
        match (&self.if_match, &self.if_none_match) {
            (None, None) => Condition::Always,
            (None, Some(Tags::Any)) => Condition::Absent,
            (None, Some(Tags::Versions(not))) => Condition::NotAmong(not.clone()),
            (Some(Tags::Any), None) => Condition::NotAmong(vec![0]),
            (Some(Tags::Any), Some(Tags::Any)) => Condition::Among(Vec::new()),
            (Some(Tags::Any), Some(Tags::Versions(not))) => {
                Condition::NotAmong([not, &[0][..]].concat())
            }
            (Some(Tags::Versions(versions)), _) => {
                let allowed: Vec<_> = versions
                    .iter()
                    .copied()
                    .filter(|version| self.none_matches(*version))
                    .collect();
                match allowed.as_slice() {
                    [version] => Condition::Version(*version),
                    _ => Condition::Among(allowed),
                }
            }
        }
    }
}

impl Tags {
    /// Parses a header. A version without quotes is accepted too, because shells strip them.
    fn parse(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, HttpError> {
        let values = headers.get_all(name).iter();
        let tags = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        let tags: Vec<_> = tags.map(<[u8]>::trim_ascii).take(CONDITION_VERSIONS_MAX).collect();
        if tags.len() == CONDITION_VERSIONS_MAX {
            let text =
                format!("header {name} has {CONDITION_VERSIONS_MAX} tags or more: name fewer");
            return Err(HttpError::bad_request(text));
        }
        if tags.is_empty() || tags.contains(&&b"*"[..]) {
            return Ok((!tags.is_empty()).then_some(Self::Any));
        }
        let version = |tag: &&[u8]| {
            let tag = str::from_utf8(tag).ok()?;
            // Only `If-None-Match` compares weakly.
            let tag = tag.strip_prefix("W/").filter(|_| name == IF_NONE_MATCH).unwrap_or(tag);
            let digits = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag);
            // Tags are compared as text, so `07` and `+7` are not `7`.
            digits.parse().ok().filter(|_| !digits.starts_with(['0', '+']))
        };
        Ok(Some(Self::Versions(tags.iter().filter_map(version).collect())))
    }

    fn have(&self, version: u64) -> bool {
        match self {
            Self::Any => version > 0,
            Self::Versions(versions) => versions.contains(&version),
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn the_condition_of_a_write_holds_exactly_when_both_headers_do() {
        let forms = [
            (None, [true; 3], [true; 3]),
            (Some("*"), [false, true, true], [true, false, false]),
            (Some("\"1\""), [false, true, false], [true, false, true]),
            (Some("2"), [false, false, true], [true, true, false]),
            (Some("\"1\" , \"2\""), [false, true, true], [true, false, false]),
            (Some(r#""01", "+1", ""1"""#), [false; 3], [true; 3]),
            (Some("W/\"1\""), [false; 3], [true, false, true]),
            (Some("\"0\", \"x\","), [false; 3], [true; 3]),
        ];
        for ((one, matches, _), (other, _, none_matches)) in
            forms.iter().flat_map(|one| forms.iter().map(move |other| (one, other)))
        {
            let given = [(IF_MATCH, one), (IF_NONE_MATCH, other)].into_iter();
            let headers = given.filter_map(|(name, it)| Some((name, (*it)?.parse().unwrap())));
            let condition = Preconditions::from_headers(&headers.collect()).unwrap().condition();
            for (version, (a, b)) in (0..).zip(matches.iter().zip(none_matches)) {
                let holds = condition.holds((version > 0).then_some((version, b"")));
                assert_eq!(holds, *a && *b, "{one:?} and {other:?} of version {version}");
            }
        }
    }

    #[test]
    fn fuzz_preconditions() {
        let seeds = ["*\n\"1\"", "\"1\", 2\nW/\"2\", \"x\""];
        let words = [",", "\"", "*", "W/", "0", "18446744073709551616"];
        let target = Target::new("preconditions", seeds).words(words);
        target.memory(|bytes| bytes + 64 * CONDITION_VERSIONS_MAX + 4096).run(|input| {
            let lines =
                [IF_MATCH, IF_NONE_MATCH].into_iter().zip(input.bytes.split(|byte| *byte == b'\n'));
            let headers =
                lines.filter_map(|(name, line)| Some((name, line.try_into().ok()?))).collect();
            let parsed = match input.decode(|_| Preconditions::from_headers(&headers)) {
                Ok(parsed) => parsed,
                Err(error) => return Taken::refused(error.text),
            };
            for version in 0..4 {
                let holds = parsed.condition().holds((version > 0).then_some((version, b"")));
                assert_eq!(holds, parsed.matches(version) && parsed.none_matches(version));
            }
            Taken::Read
        });
    }
}
