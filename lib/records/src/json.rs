//! Reads the JSON formats, and writes JSON lines.
//!
//! A list or a dump is one long value, so it is visited row by row and never held in memory.
//! If the format was detected, a later row that contradicts it is an error.

mod detect;
mod fields;
mod meter;

use std::fmt;
use std::io::{BufRead, Read};

use api::limits::TTL_MS_MAX;
use api::row::LeaseId;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::InputFormat::{self, Consul, Etcd, Jsonl, Object, Scan};
use crate::{
    ExportRow, ORDERED, Properties, ROW_BYTES_MAX, Sink, at_line, decode, quoted, quoted_key,
};
pub(crate) use detect::{detect, starts, starts_after_comment};
use fields::{CONSUL_API, ETCD_RESPONSE, ETCD_ROW, Fields, PAGE, ROW, Shape, is_empty_list};
use meter::Meter;

/// What the lines of an export begin with.
pub(crate) const START: &str = r#"{"collection":"#;

#[derive(Serialize)]
struct Line<'l> {
    collection: &'l str,
    key: &'l str,
    value: &'l str,
    encoding: &'l str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    layout: Option<&'l str>,
}

/// The state of reading one input.
struct JsonReader<'r, 's> {
    sink: &'r mut Sink<'s>,
    format: InputFormat,
    meter: &'r Meter,
    /// Why a row was rejected. serde would add the position of the row's end to the message.
    failure: Option<String>,
    /// Whether the latest page of a scan has a cursor, so that another must follow.
    expects_page: bool,
}

/// Visits an object, or a list of objects.
struct Value<'v, 'r, 's> {
    reader: &'v mut JsonReader<'r, 's>,
    place: Place,
}

/// Where a value is in the input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Top,
    List,
    /// In the field `kvs` of an etcd response, or `rows` of a scan's page.
    Rows,
}

pub(crate) fn write(
    to: &mut Vec<u8>,
    [collection, key, value, encoding]: [&str; 4],
    row: ExportRow<'_>,
) {
    // An import rejects a TTL of 0.
    let ttl_ms = row.ttl_ms.map(|ms| ms.max(1));
    let lease = row.lease;
    let layout = (row.is_ordered == Some(true)).then_some(ORDERED);
    let line = Line { collection, key, value, encoding, ttl_ms, lease, layout };
    serde_json::to_writer(&mut *to, &line).expect("strings serialize to JSON");
    to.push(b'\n');
}

pub(crate) fn read(
    mut from: impl BufRead,
    format: InputFormat,
    sink: &mut Sink<'_>,
) -> Result<(), String> {
    let meter = Meter::new();
    let mut reader = JsonReader { sink, format, meter: &meter, failure: None, expects_page: false };
    let unread = if format == Jsonl { reader.read_lines(&mut from)? } else { Vec::new() };

    let skipped_lines = meter.line() - 1;
    let rest = Read::chain(&unread[..], from);
    let mut json = serde_json::Deserializer::from_reader(meter.watch(rest));

    let mut is_first = true;
    let error = loop {
        match json.end() {
            Ok(()) if reader.expects_page => {
                let cause = "the scan is incomplete, because its last page has a cursor; \
                             take it without a limit, or append the other pages";
                return Err(at_line(meter.line(), cause));
            }
            Ok(()) => return Ok(()),
            Err(error) if error.is_io() => break error,
            Err(_) if format == Object && !is_first && reader.is_detected() => {
                return Err(at_line(meter.line(), ambiguous([Jsonl, Object])));
            }
            Err(_) => is_first = false,
        }
        if let Err(error) =
            (Value { reader: &mut reader, place: Place::Top }).deserialize(&mut json)
        {
            break error;
        }
    };

    Err(reader.failure.unwrap_or_else(|| {
        if error.is_io() {
            at_line(meter.line(), std::io::Error::from(error))
        } else {
            syntax_error(&error, skipped_lines)
        }
    }))
}

fn is_ordered(json: &str) -> bool {
    json.trim_matches('"') == ORDERED
}

/// Describes the error of a parser that began after this many lines.
fn syntax_error(error: &serde_json::Error, skipped_lines: u64) -> String {
    let text = error.to_string();
    let cause = text.rsplit_once(" at line ").map_or(&*text, |(cause, _)| cause);
    format!("line {}, column {}: {cause:.200}", skipped_lines + error.line() as u64, error.column())
}

fn ambiguous([one, other]: [InputFormat; 2]) -> String {
    format!(
        "this could be {} or {}: choose with --format {} or --format {}",
        one.description(),
        other.description(),
        one.name(),
        other.name(),
    )
}

impl<'de> DeserializeSeed<'de> for Value<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        self.reader.meter.start_row();
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Self { reader, place } = self;
        let place = if place == Place::Rows { place } else { Place::List };
        while list.next_element_seed(Value { reader, place })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self { reader, place } = self;
        let line = reader.meter.line();
        let mut fields = Fields::default();
        while let Some(name) = object.next_key::<String>()? {
            if reader.format == Object {
                let line = reader.meter.line();
                let value = object.next_value::<Box<RawValue>>()?;
                reader
                    .member(line, name, value.get())
                    .map_err(|cause| reader.fail(line, &cause))?;
                reader.meter.start_row();
            } else if reader.has_rows_in(&name, place) {
                object.next_value_seed(Value { reader, place: Place::Rows })?;
                fields.add(&name, Box::default());
            } else {
                let value = object.next_value::<Box<RawValue>>()?;
                reader
                    .check_field(&name, value.get())
                    .map_err(|cause| reader.fail(line, &cause))?;
                fields.add(&name, value.into());
            }
        }
        match reader.format {
            Object => Ok(()),
            Scan if place != Place::Rows => {
                reader.page(&fields).map_err(|cause| reader.fail(line, &cause))
            }
            _ => reader.object(line, &fields, place).map_err(|cause| reader.fail(line, &cause)),
        }
    }
}

impl JsonReader<'_, '_> {
    /// Reads as long as each line is one object. Returns the first other line, or its start.
    ///
    /// serde_json parses a slice several times as fast as a reader, which it takes byte by byte.
    fn read_lines(&mut self, from: &mut impl BufRead) -> Result<Vec<u8>, String> {
        let mut line = Vec::new();
        loop {
            line.clear();
            let read = from.take(ROW_BYTES_MAX as u64).read_until(b'\n', &mut line);
            read.map_err(|error| at_line(self.meter.line(), error))?;

            // Nothing may be passed on from a line that is then read again.
            let is_object = |json: &RawValue| json.get().starts_with('{');
            if !line.ends_with(b"\n") || !serde_json::from_slice(&line).is_ok_and(is_object) {
                return Ok(line);
            }

            let mut json = serde_json::Deserializer::from_slice(&line);
            if let Err(error) = (Value { reader: self, place: Place::Top }).deserialize(&mut json) {
                let skipped_lines = self.meter.line() - 1;
                return Err(self
                    .failure
                    .take()
                    .unwrap_or_else(|| syntax_error(&error, skipped_lines)));
            }
            self.meter.skip_line();
        }
    }

    fn is_detected(&self) -> bool {
        self.sink.options.format.is_none()
    }

    fn fail<E: Error>(&mut self, line: u64, cause: &str) -> E {
        E::custom(self.failure.insert(at_line(line, cause)))
    }

    /// Whether the field `name` of an object at `place` is the list of rows.
    fn has_rows_in(&self, name: &str, place: Place) -> bool {
        match self.format {
            Etcd => name == "kvs",
            Scan => place != Place::Rows && name.eq_ignore_ascii_case("rows"),
            _ => false,
        }
    }

    /// Checks a page of a scan, whose rows have been passed on.
    fn page(&mut self, fields: &Fields) -> Result<(), String> {
        if !fields.is_page() {
            return Err("the object is not a page of a scan".to_owned());
        }
        if fields.json("prefixes").is_some_and(|json| !is_empty_list(json)) {
            return Err(
                "the scan has prefixes in place of rows; take it without a delimiter".into()
            );
        }

        self.expects_page = fields.text("cursor")?.is_some();
        Ok(())
    }

    /// Passes on a member of a plain object.
    fn member(&mut self, line: u64, key: String, json: &str) -> Result<(), String> {
        let null = || format!("the value of {} is null; an empty value is \"\"", quoted(&key));
        let value = fields::text(json)?.ok_or_else(null)?.into_owned();
        self.sink.row(line, "", key.into(), value.into())
    }

    /// Passes on an object that is a row.
    fn object(&mut self, line: u64, fields: &Fields, place: Place) -> Result<(), String> {
        let mut repeated = fields.repeated.iter();
        if let Some(name) = repeated.find(|name| self.format == Etcd || ROW.contains(name)) {
            let object = if ETCD_RESPONSE.contains(name) { "dump" } else { "row" };
            return Err(format!("the {object} has the field {name:?} twice"));
        }

        let is_response = fields.has("header") || fields.has("kvs");
        if self.format == Etcd && is_response && fields.count_except(&ETCD_RESPONSE) == 0 {
            if let Some(json) = fields.json("header") {
                let unique = api::json::check_unique(json.as_bytes(), str::to_owned);
                unique.map_err(|error| format!("{error} of the dump's header"))?;
            }
            if fields.json("more") == Some("true") {
                return Err("the dump is incomplete, because etcd had more rows; \
                            take it without --limit"
                    .to_owned());
            }
            self.sink.etcd_revision = self.sink.etcd_revision.max(fields.etcd_revision());
            return Ok(());
        }

        if self.is_detected() {
            self.confirm_format(fields.shape(), place)?;
        }

        if fields.json("key").is_some_and(|json| json.starts_with(['{', '['])) {
            return Err("the key is an object or a list; write one object for each row, \
                        as pandas does with orient=\"records\""
                .to_owned());
        }

        let key = fields.text("key")?.ok_or("the object has no field \"key\"")?;
        let value = fields.text("value")?;
        let collection = fields.text("collection")?;
        let encoding = fields.text("encoding")?;
        let encoding = encoding.as_deref().unwrap_or_default();
        // The dumps leave out empty values.
        let (encodings, value) = match self.format {
            Etcd => (["base64"; 2], value.unwrap_or_default()),
            Consul => (["text", "base64"], value.unwrap_or_default()),
            _ => (
                [encoding; 2],
                value.ok_or("the row has no value; an empty one is \"value\":\"\"")?,
            ),
        };
        let [key_encoding, value_encoding] = encodings;
        let key = decode(&key, key_encoding, "key")?;
        let value = decode(&value, value_encoding, "value")?;

        let options = self.sink.options;
        if fields.has_lease() && !options.keep_leased {
            if options.skip_leased {
                return Ok(());
            }
            return Err(format!(
                "the row {} has a lease, without which it would never expire; \
                 pass --skip-leased or --keep-leased",
                quoted_key(&key)
            ));
        }

        let ttl_ms = fields.text("ttl_ms")?.filter(|_| !options.drop_ttls).map(|text| {
            // Tools that keep numbers as floats write a whole one as `1000.0`.
            let ms = match text.split_once('.') {
                Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
                _ => &*text,
            };
            let ms = ms.parse().ok().filter(|ms| (1..=TTL_MS_MAX).contains(ms));
            ms.ok_or_else(|| format!("ttl_ms must be an integer from 1 to {TTL_MS_MAX}"))
        });

        let collection = collection.unwrap_or_default();
        let revisions = (self.format == Etcd).then(|| fields.etcd_revisions()).flatten();
        let is_ordered = fields.json("layout").is_some_and(is_ordered);
        let properties = Properties { ttl_ms: ttl_ms.transpose()?, revisions, is_ordered };
        self.sink.full_row(line, &collection, (key, value), properties)
    }

    fn confirm_format(&self, shape: Shape, place: Place) -> Result<(), String> {
        match (self.format, shape, place) {
            (Jsonl, Shape::Etcd, _) => Err(ambiguous([Jsonl, Etcd])),
            (Jsonl, Shape::Consul, _) | (Jsonl, Shape::LikeConsul, Place::Top) => {
                Err(ambiguous([Jsonl, Consul]))
            }
            (Jsonl, ..)
            | (Etcd | Scan, _, Place::Rows)
            | (Consul, Shape::Consul | Shape::LikeConsul | Shape::MaybeConsul, Place::List) => {
                Ok(())
            }
            (format, ..) => Err(format!(
                "the input began as {}, but this object does not fit that format; \
                 choose the format of the whole input with --format",
                format.description(),
            )),
        }
    }

    /// Notes or rejects a field whose information the import drops.
    fn check_field(&mut self, name: &str, json: &str) -> Result<(), String> {
        match (self.format, name.to_ascii_lowercase().as_str()) {
            (_, "layout") if !is_ordered(json) => self.sink.leave_out("field", name)?,
            (_, name) if name == "lease" || ROW.contains(&name) => {}
            (Consul, "flags") if json.trim_matches('"') != "0" => {
                self.sink.note("Consul's flags are left out");
            }
            (Etcd, name) if ETCD_RESPONSE.contains(&name) || ETCD_ROW.contains(&name) => {}
            (Scan, name) if PAGE.contains(&name) => {}
            (Consul, name) if name == "flags" || CONSUL_API.contains(&name) => {}
            _ => self.sink.leave_out("field", name)?,
        }
        Ok(())
    }
}
