//! Describes an enum of objects as one object with the fields of all variants.
//!
//! Generated clients take the first variant that they can parse, and ignore its unknown fields, so
//! they would lose data without an error.

use serde_json::{Map, Value, json};

/// Merges the schema's variants, if all of them are objects.
pub(super) fn merge(schema: &mut Value) {
    let has_objects = |keyword: &&str| {
        let variants = schema[*keyword].as_array();
        variants.is_some_and(|all| all.iter().all(|variant| variant["properties"].is_object()))
    };
    let Some(keyword) = ["oneOf", "anyOf"].into_iter().find(has_objects) else { return };
    let variants = schema.as_object_mut().unwrap().remove(keyword).unwrap();
    let variants = variants.as_array().unwrap();

    let mut properties = Map::new();
    let mut description = format!("{}\n", schema["description"].as_str().unwrap());
    for variant in variants {
        let fields = variant["properties"].as_object().unwrap();
        for (name, field) in fields {
            merge_field(properties.entry(name).or_insert_with(|| field.clone()), field);
        }
        let names = fields.keys().map(String::as_str).collect::<Vec<_>>().join("`, `");
        description += &format!("\n* `{names}`: {}", variant["description"].as_str().unwrap());
    }

    let is_required = |name: &&String| {
        variants
            .iter()
            .all(|variant| variant["required"].as_array().unwrap().contains(&json!(name)))
    };
    let required: Vec<_> = properties.keys().filter(is_required).collect();
    if !required.is_empty() {
        schema["required"] = json!(required);
    }
    // Serde's default form is an object whose only field has the variant's name.
    if variants.iter().all(|variant| variant["additionalProperties"] == false) {
        schema["additionalProperties"] = false.into();
        schema["minProperties"] = 1.into();
        schema["maxProperties"] = 1.into();
    }
    schema["type"] = "object".into();
    schema["description"] = description.into();
    schema["properties"] = properties.into();
}

/// Widens a field's schema, so that it also allows the field of the same name in another variant.
fn merge_field(merged: &mut Value, other: &Value) {
    if merged["type"] != other["type"] || merged["$ref"] != other["$ref"] {
        *merged = json!({"anyOf": [merged.take(), other]});
    } else if let Some(tag) = other.get("const") {
        let mut tags = merged["enum"].as_array().cloned().unwrap_or_default();
        tags.push(tag.clone());
        *merged = json!({"type": "string", "enum": tags});
    }
}
