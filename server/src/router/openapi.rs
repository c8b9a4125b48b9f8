//! Generates the schemas in `api/openapi.json`, and tests that the file is up to date.
//!
//! The paths in that file are written by hand. Its last section, `components.schemas`, is derived
//! from the types that parse and render the bodies, and their doc comments become the descriptions.
//!
//! To add a body, derive `JsonSchema` for its type, list it in [`requests`] or [`responses`], refer
//! to it from a path, and run the tests with `UPDATE_OPENAPI=1`.

mod variants;

use std::io::Read;
use std::{env, fs};

use api::activity::{self, Reports};
use api::wire::error::{DkvError, ProblemBody, RavelError};
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use schemars::{Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::routes::OPENAPI;
use crate::admin;
use crate::admin::auth::bodies as auth;
use crate::admin::cluster::bodies as cluster;
use crate::command;
use crate::compat::dkv::bodies as dkv;
use crate::compat::ravel;
use crate::rest;

/// Everything after this in the document is generated.
const SCHEMAS_KEY: &str = "\n    \"schemas\": ";

/// An object or array that does not fit in this many columns is split into lines.
const WIDTH_MAX: usize = 160;

/// The types that add fields to a public type of the client library, each with that type's name.
const EXTENSIONS: [(&str, &str); 4] = [
    ("ClusterSettings", "Settings"),
    ("FullOverview", "Cluster"),
    ("ListedGroup", "Group"),
    ("ListedNode", "Node"),
];

/// Adds the request bodies. The types of their fields are added with them.
fn requests(schemas: &mut SchemaGenerator) {
    schemas.subschema_for::<command::Command>();
    schemas.subschema_for::<rest::collections::settings::SettingsBody>();
    schemas.subschema_for::<rest::collections::Compaction>();
    schemas.subschema_for::<rest::load::LoadStep>();
    schemas.subschema_for::<rest::txn::parse::TxnBody>();
    schemas.subschema_for::<cluster::SettingsChange>();
    schemas.subschema_for::<cluster::NewGroup>();
    schemas.subschema_for::<cluster::Pin>();
    schemas.subschema_for::<cluster::Unpin>();
    schemas.subschema_for::<auth::EnableAuth>();
    schemas.subschema_for::<auth::NewToken>();
    schemas.subschema_for::<auth::NewBinding>();
    schemas.subschema_for::<rest::batch::BatchBody>();
    schemas.subschema_for::<auth::RoleBody>();
    schemas.subschema_for::<auth::UserBody>();
    schemas.subschema_for::<activity::LogOverride>();
    schemas.subschema_for::<ravel::RavelRow>();
    schemas.subschema_for::<dkv::DkvRow>();
}

/// Adds the response bodies that are not also requests.
fn responses(schemas: &mut SchemaGenerator) {
    schemas.subschema_for::<rest::load::UpdatedLoad>();
    schemas.subschema_for::<ProblemBody<'_>>();
    schemas.subschema_for::<command::reply::CommandResponse<'_>>();
    schemas.subschema_for::<rest::list::Rows<'_>>();
    schemas.subschema_for::<rest::collections::CollectionName>();
    schemas.subschema_for::<rest::collections::CollectionList>();
    schemas.subschema_for::<rest::collections::CollectionInfo>();
    schemas.subschema_for::<rest::txn::TxnResponse<'_>>();
    schemas.subschema_for::<rest::batch::BatchResponse<'_>>();
    schemas.subschema_for::<rest::watch::Message<'_>>();
    schemas.subschema_for::<rest::leases::GrantedLease>();
    schemas.subschema_for::<rest::leases::LeaseList>();
    schemas.subschema_for::<rest::leases::LeaseInfo<'_>>();
    schemas.subschema_for::<rest::locks::Contender<'_>>();
    schemas.subschema_for::<rest::locks::HolderMessage<'_>>();
    schemas.subschema_for::<rest::locks::LockList<'_>>();
    schemas.subschema_for::<admin::status::FullStatus>();
    schemas.subschema_for::<admin::reports::Health>();
    schemas.subschema_for::<admin::reports::Statuses>();
    schemas.subschema_for::<admin::stats::ClusterStats>();
    schemas.subschema_for::<Reports<activity::TopReport>>();
    schemas.subschema_for::<Reports<activity::SlowReport>>();
    schemas.subschema_for::<Reports<activity::LogReport>>();
    schemas.subschema_for::<activity::LogOverridden>();
    schemas.subschema_for::<admin::status::Limits>();
    schemas.subschema_for::<api::snapshot::SnapshotRequested>();
    schemas.subschema_for::<api::backup::Backup>();
    schemas.subschema_for::<api::schedule::Backups>();
    schemas.subschema_for::<api::cluster::AdminResponse>();
    schemas.subschema_for::<api::cluster::FinishedUpgrade>();
    schemas.subschema_for::<api::cluster::FullOverview>();
    schemas.subschema_for::<api::cluster::Map>();
    schemas.subschema_for::<api::cluster::Moves>();
    schemas.subschema_for::<cluster::NodeList>();
    schemas.subschema_for::<cluster::GroupList>();
    schemas.subschema_for::<auth::ChangeResponse>();
    schemas.subschema_for::<auth::RoleList>();
    schemas.subschema_for::<api::auth::wire::Caller>();
    schemas.subschema_for::<auth::TokenList>();
    schemas.subschema_for::<auth::UserList>();
    schemas.subschema_for::<auth::CertificateList<'_>>();
    schemas.subschema_for::<api::auth::audit::Record>();
    schemas.subschema_for::<ravel::RavelDone>();
    schemas.subschema_for::<RavelError<'_>>();
    schemas.subschema_for::<dkv::DkvDone>();
    schemas.subschema_for::<dkv::DkvStatus>();
    schemas.subschema_for::<DkvError<'_>>();
}

/// Returns all schemas by name. A type that occurs in both directions gets its request schema,
/// which only differs in requiring fewer fields.
fn schemas() -> Map<String, Value> {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(simplify))
        .with_transform(RecursiveTransform(widen_integer));
    let generate = |settings: SchemaSettings, add: fn(&mut SchemaGenerator)| {
        let mut generator = settings.into_generator();
        add(&mut generator);
        generator.take_definitions(true)
    };
    let mut all = generate(settings.clone().for_deserialize(), requests);
    for (name, schema) in &mut all {
        if name.starts_with("Txn") || name.starts_with("Batch") {
            remove_nulls(schema, |field, _| !rest::txn::outline::NULLABLE.contains(&field));
        } else if name == "Payload" {
            remove_nulls(schema, |field, property| field == "key" || is_integer(property));
        }
    }
    for (name, schema) in generate(settings.for_serialize(), responses) {
        let mut schema = Schema::try_from(schema).unwrap();
        if let Some(request) = all.get(&name) {
            let is_same = request.get("properties") == schema.get("properties");
            assert!(is_same, "two types have the schema name {name}");
        } else {
            RecursiveTransform(omitted).transform(&mut schema);
            all.insert(name, schema.to_value());
        }
    }
    // This is how schemars resolves a conflict within one direction.
    let numbered =
        all.keys().find(|name| name.strip_suffix('2').is_some_and(|name| all.contains_key(name)));
    assert_eq!(numbered, None, "two types have the same schema name");
    all.values_mut().for_each(variants::merge);
    merge_extensions(all)
}

/// Removes `null` from the optional fields of a request whose parser rejects it.
fn remove_nulls(schema: &mut Value, is_rejected: fn(&str, &Value) -> bool) {
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (field, property) in properties.into_iter().flatten() {
        if property["type"].is_array() && is_rejected(field, property) {
            property["type"] = property["type"][0].take();
        }
    }
}

/// Turns the [`EXTENSIONS`] into optional fields, so that generated clients keep their type names.
fn merge_extensions(mut all: Map<String, Value>) -> Map<String, Value> {
    for (extension, base) in EXTENSIONS {
        let mut schema = all.remove(extension).unwrap();
        all[base]["properties"] = schema["properties"].take();
    }
    let mut text = Value::Object(all).to_string();
    for (extension, base) in EXTENSIONS {
        text = text.replace(&format!("/schemas/{extension}\""), &format!("/schemas/{base}\""));
    }
    serde_json::from_str(&text).unwrap()
}

/// Adapts a derived schema to client generators, and its description to readers outside of Rust.
fn simplify(schema: &mut Schema) {
    // Generated clients send defaults, and an absent field often means "leave unchanged".
    schema.remove("default");
    let text = |value: &Value| value.as_str().unwrap_or_default().replace('\n', " ");
    let mut description = schema.remove("description").as_ref().map(text).unwrap_or_default();
    let variants = schema.get("oneOf").and_then(Value::as_array).cloned().unwrap_or_default();
    if !variants.is_empty() && variants.iter().all(|variant| variant["const"].is_string()) {
        description.push('\n');
        for variant in &variants {
            description +=
                &format!("\n* `{}`: {}", text(&variant["const"]), text(&variant["description"]));
        }
        // An enum with `unknown` may gain values, which clients must not reject.
        let values: Vec<_> = variants.iter().map(|variant| variant["const"].clone()).collect();
        let keyword = if values.contains(&json!("unknown")) { "examples" } else { "enum" };
        schema.remove("oneOf");
        schema.insert("type".to_owned(), "string".into());
        schema.insert(keyword.to_owned(), values.into());
    }
    assert!(!description.contains("[`"), "a description has a rustdoc link: {description}");
    if !description.is_empty() {
        schema.insert("description".to_owned(), description.replace("`None`", "`null`").into());
    }
}

/// Generators know only signed formats, and give an integer with any other format 32 bits.
fn widen_integer(schema: &mut Schema) {
    let is_narrow =
        schema.get("format").is_some_and(|format| format == "uint16" || format == "int32");
    if is_integer(schema.as_value()) {
        schema.insert("format".to_owned(), if is_narrow { "int32" } else { "int64" }.into());
    }
}

fn is_integer(schema: &Value) -> bool {
    schema["type"] == "integer" || schema["type"][0] == "integer"
}

/// Removes `null` from the optional fields of a response, which are omitted if they are `None`.
fn omitted(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, property) in properties.into_iter().flatten() {
        let Some(property) = property.as_object_mut() else { continue };
        if required.contains(&json!(name)) {
            continue;
        }
        if let Some(Value::Array(types)) = property.get("type") {
            property["type"] = types[0].clone();
        } else if let Some(mut options) = property.remove("anyOf") {
            assert_eq!(options[1], json!({"type": "null"}), "{name} is not an `Option`");
            property.append(options[0].as_object_mut().unwrap());
        }
    }
}

/// Formats `value` with this indentation, for a line on which `used` columns are taken.
fn render(value: &Value, indent: usize, used: usize) -> String {
    let (open, items, close) = match value {
        Value::Array(items) => {
            ('[', items.iter().map(|item| (None, item)).collect::<Vec<_>>(), ']')
        }
        Value::Object(fields) => {
            ('{', fields.iter().map(|(k, item)| (Some(k), item)).collect(), '}')
        }
        scalar => return scalar.to_string(),
    };
    let items: Vec<_> = items
        .into_iter()
        .map(|(key, item)| {
            let key = key.map_or(String::new(), |key| format!("{}: ", json!(key)));
            format!("{key}{}", render(item, indent + 2, indent + 2 + key.len()))
        })
        .collect();
    let line = format!("{open}{}{close}", items.join(", "));
    if used + line.len() < WIDTH_MAX && !line.contains('\n') {
        return line;
    }
    let margin = " ".repeat(indent);
    format!("{open}\n{margin}  {}\n{margin}{close}", items.join(&format!(",\n{margin}  ")))
}

#[test]
fn the_openapi_schemas_are_those_of_the_types() {
    let (by_hand, _) = OPENAPI.split_once(SCHEMAS_KEY).unwrap();
    let document = format!("{by_hand}{SCHEMAS_KEY}{}\n  }}\n}}\n", render(&schemas().into(), 4, 0));
    if env::var_os("UPDATE_OPENAPI").is_some() {
        fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/../api/openapi.json"), document).unwrap();
        return;
    }
    let command = "UPDATE_OPENAPI=1 cargo xtask test openapi_schemas";
    assert!(document == OPENAPI, "api/openapi.json is out of date; run `{command}`");
}

#[test]
fn the_openapi_paths_refer_to_schemas_that_exist_and_define_no_objects() {
    let by_hand = OPENAPI.split_once(SCHEMAS_KEY).unwrap().0;
    let schemas = schemas();
    for rest in by_hand.split("#/components/schemas/").skip(1) {
        let name = rest.split('"').next().unwrap();
        assert!(schemas.contains_key(name), "no type has the schema name {name}");
    }
    assert!(!by_hand.contains(r#""properties""#), "derive the schema of a body from its type");
}

/// Generated clients always send a parameter's default, and decode each status as the first
/// media type that is listed for it.
#[test]
fn the_openapi_document_suits_generated_clients() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    for (path, item) in document["paths"].as_object().unwrap() {
        assert_eq!(item["head"]["parameters"], item["get"]["parameters"], "{path}");
        let mut parameters = item["get"]["parameters"].as_array().into_iter().flatten();
        assert!(parameters.all(|parameter| parameter["schema"]["default"].is_null()), "{path}");
    }
    // `Value` sorts keys, so the order is read from the text.
    for content in OPENAPI.split(r#""content": {"#).skip(1) {
        let mut values =
            serde_json::Deserializer::from_reader(Read::chain(&b"{"[..], content.as_bytes()));
        let types = Value::deserialize(&mut values).unwrap();
        let is_text_first = content.trim_start().starts_with(r#""text/plain""#);
        assert_eq!(types.get("text/plain").is_some(), is_text_first, "{types}");
    }
}

#[test]
fn every_openapi_integer_has_a_format_that_fits_its_bound() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut pending = vec![&document];
    while let Some(value) = pending.pop() {
        pending.extend(value.as_array().into_iter().flatten());
        pending.extend(value.as_object().into_iter().flat_map(Map::values));
        if is_integer(value) {
            let bits = if value["format"] == "int64" { 63 } else { 31 };
            assert!(bits == 63 || value["format"] == "int32", "{value}");
            assert!(value["maximum"].as_u64() < Some(1 << bits), "{value}");
        }
    }
}

/// In Go, the constructor of the schema `X` is `NewX`.
#[test]
fn no_openapi_schema_is_named_like_a_constructor() {
    assert_eq!(schemas().keys().find(|name| name.starts_with("New")), None);
}
