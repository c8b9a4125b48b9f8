//! Json: rows as objects, one after the other or in lists, and the dumps of etcd and Consul.
//!
//! A dump is one long value, so it is visited and never held.

use std::fmt;
use std::io::BufRead;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::value::RawValue;

use super::Sink;

/// What our lines begin with.
pub(super) const START: &str = r#"{"collection":"#;

#[derive(Serialize)]
struct Line<'l> {
    collection: &'l str,
    key: &'l str,
    value: &'l str,
    encoding: &'l str,
}

/// A row, a list of rows, or etcd's answer around such a list.
struct Rows<'r, 's> {
    sink: &'r mut Sink<'s>,
    is_etcd: bool,
}

/// The fields of one object, as their text.
#[derive(Default)]
struct Fields {
    collection: Option<String>,
    key: Option<String>,
    value: Option<String>,
    encoding: Option<String>,
    /// Only Consul's rows have them.
    flags: Option<String>,
    is_answer: bool,
}

pub(super) fn write(to: &mut Vec<u8>, [collection, key, value, encoding]: [&str; 4]) {
    serde_json::to_writer(&mut *to, &Line { collection, key, value, encoding })
        .expect("it is text");
    to.push(b'\n');
}

pub(super) fn read(from: impl BufRead, sink: &mut Sink<'_>) -> Result<(), String> {
    let mut json = serde_json::Deserializer::from_reader(from);
    loop {
        match json.end() {
            Ok(()) => return Ok(()),
            Err(error) if error.is_io() => return Err(error.to_string()),
            Err(_more) => {}
        }
        Rows { sink, is_etcd: false }.deserialize(&mut json).map_err(|error| error.to_string())?;
    }
}

impl<'de> DeserializeSeed<'de> for Rows<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Rows<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with key and value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Self { sink, is_etcd } = self;
        while list.next_element_seed(Rows { sink, is_etcd })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let (Self { sink, is_etcd }, mut fields) = (self, Fields::default());
        while let Some(name) = object.next_key::<String>()? {
            let name = name.to_lowercase();
            let field = match name.as_str() {
                "collection" => &mut fields.collection,
                "key" => &mut fields.key,
                "value" => &mut fields.value,
                "encoding" => &mut fields.encoding,
                "flags" => &mut fields.flags,
                "kvs" => {
                    fields.is_answer = true;
                    object.next_value_seed(Rows { sink, is_etcd: true })?;
                    continue;
                }
                other => {
                    fields.is_answer |= other == "header";
                    sink.notes_on(other);
                    object.next_value::<IgnoredAny>()?;
                    continue;
                }
            };
            // What is no string is stored as it is written, so that numbers stay exact.
            let raw: Box<RawValue> = object.next_value()?;
            *field = Some(match raw.get() {
                "null" => continue,
                text if text.starts_with('"') => {
                    serde_json::from_str(text).map_err(Error::custom)?
                }
                text => text.to_owned(),
            });
        }
        fields.give(sink, is_etcd).map_err(Error::custom)
    }
}

impl Sink<'_> {
    /// Says what is lost with a field that is passed over.
    fn notes_on(&mut self, field: &str) {
        let note = match field {
            "lease" => "etcd's leases are left out: their rows do not expire".to_owned(),
            "more" => "etcd had more rows than this dump has: take it without --limit".to_owned(),
            "header" | "count" | "version" | "create_revision" | "mod_revision" => return,
            _ if self.notes.len() > 10 => return,
            _ => format!("the field {field:.40?} is left out"),
        };
        self.note(note);
    }
}

impl Fields {
    fn give(self, sink: &mut Sink<'_>, is_etcd: bool) -> Result<(), String> {
        let Self { collection, key, value, encoding, flags, is_answer } = self;
        let Some(key) = key else { return is_answer.then_some(()).ok_or("it has no key".into()) };
        let (text, default) = (value.as_deref().unwrap_or_default(), sink.collection);
        if is_etcd {
            return sink.row(default.unwrap_or("etcd"), [&key, text], "base64");
        }
        if flags.is_some() && collection.is_none() && encoding.is_none() {
            if flags.is_some_and(|flags| flags != "0") {
                sink.note("Consul's flags are left out".to_owned());
            }
            let key = base64::Engine::encode(&super::STANDARD, key);
            return sink.row(default.unwrap_or("consul"), [&key, text], "base64");
        }
        let value = value.ok_or(r#"it has no value; an empty one is "value":"""#)?;
        sink.row(&collection.unwrap_or_default(), [&key, &value], &encoding.unwrap_or_default())
    }
}
