//! Builds requests for `POST /command`.

use std::time::Duration;

use serde_json::{Map, Value, json};

/// One request, in rdbv2's dialect with rdb's extensions.
#[derive(Clone, Debug)]
pub struct Command {
    /// The JSON body.
    pub body: Value,
    /// The `Idempotency-Key` header.
    pub idempotency_key: Option<String>,
    /// The `Rdb-Timeout-Ms` header.
    pub timeout: Option<Duration>,
}

impl Command {
    /// Any action with any payload.
    pub fn new(action: &str, payload: &Value) -> Self {
        Self {
            body: json!({"action": action, "payload": payload}),
            idempotency_key: None,
            timeout: None,
        }
    }

    /// Adds a member to a set of values.
    pub fn put(collection: &str, value: &str) -> Self {
        Self::new("put", &json!({"collection": collection, "value": value}))
    }

    /// Writes a value under a key.
    pub fn put_key(collection: &str, key: &str, value: &str) -> Self {
        Self::new("put", &json!({"collection": collection, "key": key, "value": value}))
    }

    /// Looks a value up.
    pub fn get(collection: &str, value: &str) -> Self {
        Self::new("get", &json!({"collection": collection, "value": value}))
    }

    /// Looks a key up.
    pub fn get_key(collection: &str, key: &str) -> Self {
        Self::new("get", &json!({"collection": collection, "key": key}))
    }

    /// Removes a member from a set of values.
    pub fn delete(collection: &str, value: &str) -> Self {
        Self::new("delete", &json!({"collection": collection, "value": value}))
    }

    /// Removes a key.
    pub fn delete_key(collection: &str, key: &str) -> Self {
        Self::new("delete", &json!({"collection": collection, "key": key}))
    }

    /// Adds to the end of the value under a key.
    pub fn append(collection: &str, key: &str, value: &str) -> Self {
        Self::new("append", &json!({"collection": collection, "key": key, "value": value}))
    }

    /// Writes under a key if what is there has this version; 0: if nothing is there.
    pub fn cas(collection: &str, key: &str, value: &str, if_version: u64) -> Self {
        let payload =
            json!({"collection": collection, "key": key, "value": value, "if_version": if_version});
        Self::new("cas", &payload)
    }

    /// Writes under a key if it holds exactly this; `None`: if nothing is there.
    pub fn cas_value(collection: &str, key: &str, value: &str, expected: Option<&str>) -> Self {
        let payload =
            json!({"collection": collection, "key": key, "value": value, "expected": expected});
        Self::new("cas", &payload)
    }

    /// The rows that hold a value.
    pub fn find(collection: &str, value: &str) -> Self {
        Self::new("find", &json!({"collection": collection, "value": value}))
    }

    /// The rows from a value on, in the order of values.
    pub fn range(collection: &str, value: &str) -> Self {
        Self::new("range", &json!({"collection": collection, "value": value}))
    }

    /// Makes a collection.
    pub fn create_collection(collection: &str) -> Self {
        Self::new("create collection", &json!({"collection": collection}))
    }

    /// Drops a collection.
    pub fn drop_collection(collection: &str) -> Self {
        Self::new("drop collection", &json!({"collection": collection}))
    }

    /// Names all collections.
    pub fn list_collections() -> Self {
        Self { body: json!({"action": "list collections"}), idempotency_key: None, timeout: None }
    }

    /// Adds a field to the payload.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        let payload = self.body.get_mut("payload").and_then(Value::as_object_mut);
        payload.expect("the request has a payload").insert(field.to_owned(), value.into());
        self
    }

    /// Allows a stale read.
    #[must_use]
    pub fn stale(self) -> Self {
        self.with("consistency", "stale")
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn id(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Sets the timeout that the node is asked to keep.
    #[must_use]
    pub fn within(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The fields of its payload.
    pub fn payload(&self) -> Option<&Map<String, Value>> {
        self.body.get("payload").and_then(Value::as_object)
    }
}
