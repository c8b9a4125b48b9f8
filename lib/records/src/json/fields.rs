//! Collects the fields of a JSON object that matter for an import, and infers the object's origin.

use std::borrow::Cow;
use std::collections::BTreeSet;

use api::row::{LeaseId, Lineage};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The fields of a row in an export.
pub(super) const ROW: [&str; 6] = ["collection", "key", "value", "encoding", "ttl_ms", "layout"];

/// The fields of `consul kv export`, in the order in which it writes them.
const CONSUL_EXPORT: [&str; 5] = ["key", "flags", "value", "namespace", "partition"];

/// The fields that Consul's HTTP API adds.
pub(super) const CONSUL_API: [&str; 4] = ["lockindex", "createindex", "modifyindex", "session"];

/// The fields of etcd's range response.
pub(super) const ETCD_RESPONSE: [&str; 4] = ["header", "kvs", "count", "more"];

/// The fields of etcd's rows other than key and value.
pub(super) const ETCD_ROW: [&str; 4] = ["create_revision", "mod_revision", "version", "lease"];

/// The fields of a page of a scan.
pub(super) const PAGE: [&str; 4] = ["rows", "prefixes", "cursor", "revision"];

/// What an object in a list or on a line looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// A row with a plain key and value.
    Row,
    /// Exactly what Consul writes.
    Consul,
    /// Consul's fields as another tool has rewritten them, with text in base64 as the value.
    LikeConsul,
    /// The same with other bytes. Any word of four letters is valid base64 too.
    MaybeConsul,
    /// A row out of an etcd response.
    Etcd,
}

/// The fields with a known name, in any letter case. Other fields are only counted.
#[derive(Debug, Default)]
pub(super) struct Fields {
    /// Names and JSON text, in the order of the input.
    known: Vec<(&'static str, Box<str>)>,
    count: usize,
    /// The known fields that occur more than once.
    pub(super) repeated: BTreeSet<&'static str>,
}

/// Returns the text of a JSON value, or `None` for null. Values other than strings are kept as
/// written, so that numbers stay exact.
pub(super) fn text(json: &str) -> Result<Option<Cow<'_, str>>, String> {
    match json {
        "null" => Ok(None),
        _ if json.starts_with('"') => serde_json::from_str::<String>(json)
            .map(|text| Some(text.into()))
            .map_err(|_| "a string has a \\u escape that is not a character".to_owned()),
        _ => Ok(Some(json.into())),
    }
}

/// Whether a JSON value is a list without elements.
pub(super) fn is_empty_list(json: &str) -> bool {
    json.strip_prefix('[').is_some_and(|rest| rest.trim_start() == "]")
}

impl Fields {
    pub(super) fn add(&mut self, name: &str, json: Box<str>) {
        self.count += 1;
        let mut known = [CONSUL_API, ETCD_RESPONSE, ETCD_ROW, PAGE]
            .into_iter()
            .flatten()
            .chain(ROW)
            .chain(CONSUL_EXPORT);
        match known.find(|known| known.eq_ignore_ascii_case(name)) {
            Some(name) if self.json(name).is_none() => self.known.push((name, json)),
            Some(name) => {
                self.repeated.insert(name);
            }
            None => {}
        }
    }

    /// Returns the raw JSON of a field.
    pub(super) fn json(&self, name: &str) -> Option<&str> {
        self.known.iter().find(|(known, _)| *known == name).map(|(_, json)| &**json)
    }

    /// A field's text, unless it is absent or null.
    pub(super) fn text(&self, name: &str) -> Result<Option<Cow<'_, str>>, String> {
        self.json(name).map_or(Ok(None), text)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.json(name).is_some()
    }

    /// Whether the row is bound to a lease, or is a lock that a session of Consul holds.
    pub(super) fn has_lease(&self) -> bool {
        let is_id = |json: &str| !matches!(json.trim_matches('"'), "" | "0" | "null");
        let session = self.json("session").filter(|_| self.has("lockindex"));
        self.json("lease").into_iter().chain(session).any(is_id)
    }

    /// The number of fields that have none of these names.
    pub(super) fn count_except(&self, names: &[&str]) -> usize {
        self.count - self.known.iter().filter(|(name, _)| names.contains(name)).count()
    }

    /// Whether the object has the fields of a scan's page, and no others.
    pub(super) fn is_page(&self) -> bool {
        self.has("rows") && self.count_except(&PAGE) == 0
    }

    /// The revision in the header of an etcd response.
    pub(super) fn etcd_revision(&self) -> Option<u64> {
        let header: serde_json::Value = serde_json::from_str(self.json("header")?).ok()?;
        let revision = header.get("revision")?;
        revision.as_u64().or_else(|| revision.as_str()?.parse().ok())
    }

    /// The version and lineage of a row out of an etcd response.
    pub(super) fn etcd_revisions(&self) -> Option<(u64, Lineage)> {
        let number = |name| self.text(name).ok()??.parse::<u64>().ok();
        let lease = self.text("lease").ok()?.map_or(Ok(0), |id| id.parse::<i64>()).ok()?;
        let created = number("create_revision")?;
        let writes = number("version")?;
        let lease = LeaseId::new(lease.cast_unsigned());
        Some((number("mod_revision")?, Lineage { created, writes, lease }))
    }

    pub(super) fn shape(&self) -> Shape {
        let has_revision = self.has("mod_revision") || self.has("create_revision");
        if has_revision && !self.has("encoding") && self.base64("key").is_some() {
            return Shape::Etcd;
        }

        let is_number = |text: &str| text.parse::<u64>().is_ok();
        let has_flags = self.json("flags").is_some_and(|flags| is_number(flags.trim_matches('"')));
        let has_index = self.has("modifyindex") || self.has("createindex");
        if !(has_flags || has_index)
            || self.count_except(&[&CONSUL_EXPORT[..], &CONSUL_API].concat()) > 0
        {
            return Shape::Row;
        }
        let Some(value) = self.base64("value") else { return Shape::Row };

        let names = self.known.iter().map(|(name, _)| *name);
        let is_in_order = names.take(3).eq(CONSUL_EXPORT.into_iter().take(3));
        if self.json("flags").is_some_and(is_number) && (is_in_order || self.has("modifyindex")) {
            Shape::Consul
        } else if str::from_utf8(&value).is_ok() {
            Shape::LikeConsul
        } else {
            Shape::MaybeConsul
        }
    }

    /// Decodes a field that is a string in base64, or null.
    fn base64(&self, name: &str) -> Option<Vec<u8>> {
        let json = self.json(name).filter(|json| json.starts_with('"') || *json == "null")?;
        STANDARD.decode(&*text(json).ok()?.unwrap_or_default()).ok()
    }
}
