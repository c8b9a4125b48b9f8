//! Parses query strings, and decodes percent-encoding.

use std::collections::BTreeMap;
use std::str::FromStr;

use api::row::Lifetime;
use api::service::Consistency;
use bytes::Bytes;

use crate::http::bounds;
use crate::http::error::HttpError;

const BAD_ESCAPE: &str = "has a % without two hex digits; write % itself as %25";

/// The decoded parameters, by name. A parameter without `=` has the value `None`.
pub(crate) struct Query<'q>(BTreeMap<&'q str, Option<Bytes>>);

impl<'q> Query<'q> {
    /// Parses a query whose parameters must be `known` and unique. As in forms, `+` is a space.
    pub(crate) fn parse(query: Option<&'q str>, known: &[&str]) -> Result<Self, HttpError> {
        let mut values = BTreeMap::new();
        for (name, value) in Self::raw(query) {
            if !known.contains(&name) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(wrong(name, &format!("is unknown; this request takes {known}")));
            }
            let value = value.map(|value| decode(&value.replace('+', " ")).map(Bytes::from));
            let value = value.map(|value| value.ok_or_else(|| wrong(name, BAD_ESCAPE)));
            if values.insert(name, value.transpose()?).is_some() {
                return Err(wrong(name, "is given twice"));
            }
        }
        Ok(Self(values))
    }

    /// Returns every parameter as it was sent, for routes that ignore those they do not know.
    pub(crate) fn raw(query: Option<&'q str>) -> impl Iterator<Item = (&'q str, Option<&'q str>)> {
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        pairs.map(|pair| {
            pair.split_once('=').map_or((pair, None), |(name, value)| (name, Some(value)))
        })
    }

    /// Returns whether the query has this parameter, whatever its value and the other parameters.
    pub(crate) fn has(query: Option<&'q str>, name: &str) -> bool {
        Self::raw(query).any(|(given, _)| given == name)
    }

    /// The value as bytes.
    pub(crate) fn bytes(&self, name: &str) -> Option<Bytes> {
        self.0.get(name).map(|value| value.clone().unwrap_or_default())
    }

    /// The value as text.
    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, HttpError> {
        let value =
            self.0.get(name).map(|value| str::from_utf8(value.as_deref().unwrap_or_default()));
        value.transpose().map_err(|_| wrong(name, "is not UTF-8"))
    }

    /// The value as a boolean. A parameter without a value is true.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, HttpError> {
        match self.0.get(name).map(Option::as_deref) {
            Some(None | Some(b"true" | b"1")) => Ok(true),
            Some(Some(b"false" | b"0")) | None => Ok(false),
            Some(_) => Err(wrong(name, "must be true or false")),
        }
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, HttpError> {
        self.parsed(name, "must be a non-negative integer")
    }

    pub(crate) fn signed(&self, name: &str) -> Result<Option<i64>, HttpError> {
        self.parsed(name, "must be a 64-bit integer, such as 1 or -5")
    }

    pub(crate) fn consistency(&self) -> Result<Consistency, HttpError> {
        let named = self.text("consistency")?.map(|name| bounds::consistency(name, None));
        Ok(named.transpose()?.unwrap_or_default())
    }

    /// The lifetime that the parameters `ttl_ms` and `lease` request.
    pub(crate) fn lifetime(&self) -> Result<Lifetime, HttpError> {
        let lease = self.text("lease")?.map(|id| bounds::lease_id(id, "query parameter lease"));
        bounds::lifetime(self.number("ttl_ms")?, lease.transpose()?)
    }

    /// Parses a number. A leading `+` was decoded to a space, which is skipped.
    fn parsed<T: FromStr>(&self, name: &str, why_not: &str) -> Result<Option<T>, HttpError> {
        let number = self.text(name)?.map(|text| text.strip_prefix(' ').unwrap_or(text).parse());
        number.transpose().map_err(|_| wrong(name, why_not))
    }
}

fn wrong(name: &str, why: &str) -> HttpError {
    HttpError::bad_request(format!("query parameter {name:.80} {why}"))
}

/// Decodes a part of a path. `what` names it in the error.
pub(crate) fn path(text: &str, what: &str) -> Result<Vec<u8>, HttpError> {
    decode(text).ok_or_else(|| HttpError::bad_request(format!("{what} in the path {BAD_ESCAPE}")))
}

/// Like [`path()`], for a name, which must be UTF-8.
pub(crate) fn segment(text: &str, what: &str) -> Result<String, HttpError> {
    let not_text = |_| HttpError::bad_request(format!("{what} in the path is not UTF-8"));
    String::from_utf8(path(text, what)?).map_err(not_text)
}

/// Decodes once. A stray `%` is rejected, because readers differ on what it means.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let mut pieces = text.as_bytes().split(|byte| *byte == b'%');
    let mut bytes = pieces.next()?.to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        let mut byte = [0];
        hex::decode_to_slice(digits, &mut byte).ok()?;
        bytes.extend(byte.iter().chain(rest));
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_queries() {
        let seeds = ["key=a+b%FF%2f&ttl_ms=5&wait", "by=-5&lease=1f&consistency=stale&wait=0"];
        let words = ["&", "=", "%", "%25", "+", "key=", "18446744073709551616"];
        let known = ["key", "ttl_ms", "lease", "by", "wait", "consistency"];
        let target = Target::new("queries", seeds).words(words);
        target.memory(|bytes| 8 * bytes + 4096).run(|input| {
            let Ok(text) = str::from_utf8(input.bytes) else { return Taken::refused("no text") };
            let parsed = input.decode(|_| {
                let query = Query::parse(Some(text), &known)?;
                query.lifetime()?;
                query.signed("by")?;
                query.flag("wait")?;
                query.consistency()?;
                Ok::<_, HttpError>(query.bytes("key").unwrap_or_default())
            });
            match parsed {
                Ok(key) => {
                    let escaped = String::from_iter(key.iter().map(|byte| format!("%{byte:02x}")));
                    assert_eq!(path(&escaped, "the key").unwrap(), key);
                    Taken::Read
                }
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
