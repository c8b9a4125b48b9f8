//! Query: the parameters of a route, each known to it and given once. Pure.

use std::collections::BTreeMap;

use crate::refused::Refused;

/// Values by name. A name alone has the value `true`.
pub(super) struct Query<'q>(BTreeMap<&'q str, &'q str>);

impl<'q> Query<'q> {
    pub(super) fn parse(query: Option<&'q str>, known: &[&str]) -> Result<Self, Refused> {
        let mut values = BTreeMap::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
            if !known.contains(&name) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(wrong(name, &format!("is unknown; this request takes {known}")));
            }
            if values.insert(name, value).is_some() {
                return Err(wrong(name, "is given twice"));
            }
        }
        Ok(Self(values))
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, Refused> {
        match self.0.get(name).copied() {
            Some("true" | "1") => Ok(true),
            Some("false" | "0") | None => Ok(false),
            Some(_) => Err(wrong(name, "must be true or false")),
        }
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Refused> {
        let number = self.0.get(name).map(|text| text.parse()).transpose();
        number.map_err(|_| wrong(name, "must be a whole number from 0 on"))
    }

    /// The cluster's id, if the caller consents to losing the last group.
    pub(super) fn consent(&self) -> Result<Option<String>, Refused> {
        match (self.flag("last")?, self.0.get("confirm").copied()) {
            (false, None) => Ok(None),
            (true, Some(id)) if !id.is_empty() => Ok(Some(id.to_owned())),
            _ => Err(Refused::bad_request(
                "send last=true and confirm=CLUSTER_ID together or not at all: removing the last \
                 group deletes every row",
            )),
        }
    }
}

fn wrong(name: &str, why: &str) -> Refused {
    Refused::bad_request(format!("query parameter {name:.80} {why}"))
}
