//! The JSON Schemas of the types in HTTP bodies that do not derive one, such as ids in hex.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::auth::{Limit, TokenHash, TokenId};
use crate::backup::BackupId;
use crate::limits::SHARDS;
use crate::reshard::{Size, Watermark};
use crate::service::Consistency;
use crate::{Applied, ClusterId, ShardId, ShardSet};

/// Stands for a role's map from [`Limit`] to its value.
pub struct Limits;

macro_rules! schemas {
    ($($type:ty as $name:literal, $description:literal => $schema:expr;)*) => {$(
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                let mut schema: Schema = $schema;
                schema.insert("description".to_owned(), $description.into());
                schema
            }
        }
    )*};
}

schemas! {
    Applied as "Applied", "Whether a failed request took effect."
        => json_schema!({"type": "string", "enum": ["no", "unknown"]});
    Consistency as "Consistency", "A `linearizable` read sees all earlier writes; `stale` may not."
        => json_schema!({"type": "string", "enum": ["linearizable", "stale"]});
    ShardId as "Shard", "The number of a shard."
        => json_schema!({"type": "integer", "minimum": 0, "maximum": SHARDS - 1});
    ShardSet as "ShardList", "A list of shards, such as `17,40-63`."
        => json_schema!({"type": "string"});
    ClusterId as "ClusterId", "The id of a cluster." => hex::<ClusterId>();
    BackupId as "BackupId", "The id of a backup." => hex::<BackupId>();
    TokenId as "TokenId", "The id of a token, which is the start of its hash." => hex::<TokenId>();
    TokenHash as "Hash", "The SHA-256 of a token's secret." => hex::<TokenHash>();
    Size as "Size", "A number of rows, and the bytes of their keys and values."
        => integers::<Size>();
    Watermark as "Watermark", "An upper bound on row versions and on request times."
        => integers::<Watermark>();
    Limits as "Limits", "The limits of each principal at each node. `null` restores a default."
        => limits();
}

/// The schema of an id that is written in hex.
fn hex<T: Default + ToString>() -> Schema {
    let digits = T::default().to_string().len();
    json_schema!({"type": "string", "pattern": format!("^[0-9a-fA-F]{{{digits}}}$")})
}

/// The schema of a struct whose fields are all `u64`.
fn integers<T: Default + Serialize>() -> Schema {
    let sample = json!(T::default());
    let names: Vec<_> = sample.as_object().into_iter().flat_map(Map::keys).collect();
    let integer = u64::json_schema(&mut SchemaGenerator::default()).to_value();
    let properties: Map<_, _> =
        names.iter().map(|name| ((*name).clone(), integer.clone())).collect();
    json_schema!({"type": "object", "required": names, "properties": properties})
}

/// One property for each variant of [`Limit`], with its doc comment and its range.
fn limits() -> Schema {
    let schema = Limit::json_schema(&mut SchemaGenerator::default());
    let variants = schema.get("oneOf").and_then(Value::as_array).into_iter().flatten();
    let properties = variants.map(|variant| {
        let name = variant.get("const").and_then(|name| Limit::deserialize(name).ok());
        let limit = name.expect("each variant is a constant");
        let property = json!({
            "description": variant.get("description"),
            "type": ["integer", "null"],
            "minimum": 1,
            "maximum": limit.value_max(),
        });
        (limit.to_string(), property)
    });
    let properties: Map<_, _> = properties.collect();
    json_schema!({"type": "object", "properties": properties, "additionalProperties": false})
}
