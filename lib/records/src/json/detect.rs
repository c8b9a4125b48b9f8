//! Detects which of the JSON formats an input has.
//!
//! The decision is made once, from the structure of the first top-level value, and before any row
//! is passed on. Where two formats are plausible, the user must choose.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::fields::{ETCD_RESPONSE, Fields, ROW, Shape, is_empty_list};
use super::{ambiguous, syntax_error};
use crate::InputFormat::{self, Consul, Etcd, Jsonl, Object, Scan};
use crate::at_line;
use crate::sample::Sample;

/// A single object with `key`, `value` and more other fields than this is unlikely to be one row.
const EXTRA_FIELDS_MAX: usize = 16;

const WRAPPED: &str = "the rows are in a list inside an object: extract that list, as with \
                       `jq .NAME`, or store the object's members with --format object";

/// What was seen of the first value. It stays valid when the sample ends inside that value.
#[derive(Default)]
struct Outline {
    /// The fields, if the value is an object.
    fields: Fields,
    /// Whether a member of the object is a list of rows.
    wraps_rows: bool,
    /// The shapes that occur among the elements, if the value is a list.
    shapes: Vec<Shape>,
}

/// Whether the text starts like JSON. The title of a table may start with a bracket too.
pub(crate) fn starts(text: &[u8]) -> bool {
    let [b'{' | b'[', rest @ ..] = text.trim_ascii_start() else { return false };
    matches!(rest.trim_ascii_start(), [] | [b'"' | b'{' | b'}' | b']', ..])
}

/// Whether the text starts like JSON once its leading comments and code fences are skipped.
pub(crate) fn starts_after_comment(text: &[u8]) -> bool {
    let is_comment =
        |line: &[u8]| ["#", "//", "/*", "```"].iter().any(|mark| line.starts_with(mark.as_bytes()));
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.find(|line| !line.is_empty() && !is_comment(line)).is_some_and(starts)
}

pub(crate) fn detect(sample: &mut Sample<'_>) -> Result<InputFormat, String> {
    let blank = sample.bytes().iter().take_while(|byte| byte.is_ascii_whitespace());
    let line = blank.filter(|byte| **byte == b'\n').count() as u64 + 1;
    let is_list = sample.bytes().trim_ascii_start().starts_with(b"[");
    let choose = |formats: [InputFormat; 2]| at_line(line, ambiguous(formats));

    loop {
        let mut outline = Outline::default();
        let mut json = serde_json::Deserializer::from_slice(sample.bytes());
        let parsed = outline.deserialize(&mut json);
        let has_more = parsed.is_ok() && json.end().is_err();
        if outline.is_etcd() {
            return Ok(Etcd);
        }
        if !has_more && outline.shapes.is_empty() && sample.grow() {
            continue;
        }

        return match parsed {
            _ if outline.is_scan() => Ok(Scan),
            _ if is_list => outline.list_format().map_err(choose),
            _ if has_more => Ok(Jsonl),
            Err(error) if sample.is_complete() => Err(syntax_error(&error, 0)),
            _ if outline.is_wrapper() => Err(at_line(line, WRAPPED)),
            _ => {
                let spans_lines = sample.bytes().trim_ascii().contains(&b'\n');
                let format = outline.object_format(spans_lines).map_err(choose);
                sample.error().filter(|_| format != Ok(Jsonl)).map_or(format, Err)
            }
        };
    }
}

impl Outline {
    fn is_etcd(&self) -> bool {
        let json = |name| self.fields.json(name).unwrap_or_default();
        let has_rows = self.fields.has("kvs");
        let has_header = json("header").starts_with('{')
            && (has_rows || json("header").contains("\"revision\""));
        self.fields.count_except(&ETCD_RESPONSE) == 0
            && (has_header || json("kvs").contains("\"mod_revision\""))
    }

    fn is_scan(&self) -> bool {
        // The text is empty if the sample ends inside the list.
        let is_rows = |json: &str| json.is_empty() || is_empty_list(json) || is_list_of_rows(json);
        self.fields.is_page() && self.fields.json("rows").is_some_and(is_rows)
    }

    /// Whether the value is no row itself, but has a list of rows in a format that is not known.
    fn is_wrapper(&self) -> bool {
        self.wraps_rows && !["key", "value", "kvs"].iter().any(|name| self.fields.has(name))
    }

    /// The format of an input that is a list. The error has the two formats that are plausible.
    fn list_format(&self) -> Result<InputFormat, [InputFormat; 2]> {
        let has = |shape| self.shapes.contains(&shape);
        match (has(Shape::Consul), has(Shape::MaybeConsul), has(Shape::Row)) {
            (true, _, false) => Ok(Consul),
            (true, _, true) | (false, true, false) => Err([Jsonl, Consul]),
            (false, false, false) if has(Shape::LikeConsul) => Ok(Consul),
            _ => Ok(Jsonl),
        }
    }

    /// The format of an input that is a single object.
    fn object_format(&self, spans_lines: bool) -> Result<InputFormat, [InputFormat; 2]> {
        let extra = self.fields.count_except(&ROW);
        match (self.fields.has("key"), self.fields.has("value")) {
            (true, true) if extra == 0 || extra <= EXTRA_FIELDS_MAX && !spans_lines => Ok(Jsonl),
            (false, false) if self.fields.has("kvs") => Err([Etcd, Object]),
            (false, false) => Ok(Object),
            _ => Err([Jsonl, Object]),
        }
    }
}

/// Whether a JSON value is a list that starts with a row.
fn is_list_of_rows(json: &str) -> bool {
    let Some(elements) = json.strip_prefix('[') else { return false };
    // With `wraps_rows` set, the element's own members are not examined, so nothing recurses.
    let mut first = Outline { wraps_rows: true, ..Outline::default() };
    elements.trim_start().starts_with('{')
        && first.deserialize(&mut serde_json::Deserializer::from_str(elements)).is_ok()
        && first.fields.has("key")
        && first.fields.has("value")
}

impl<'de> DeserializeSeed<'de> for &mut Outline {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Outline {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        loop {
            let mut element = Outline::default();
            if list.next_element_seed(&mut element)?.is_none() {
                return Ok(());
            }
            let shape = element.fields.shape();
            if !self.shapes.contains(&shape) {
                self.shapes.push(shape);
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(name) = object.next_key::<String>()? {
            let value = object.next_value::<&RawValue>();
            // The name counts even if the sample ends inside its value.
            self.fields.add(&name, value.as_ref().map_or("", |raw| raw.get()).into());
            let json = value?.get();
            self.wraps_rows = self.wraps_rows || is_list_of_rows(json);
        }
        Ok(())
    }
}
