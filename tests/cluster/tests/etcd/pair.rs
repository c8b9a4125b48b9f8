//! Sends each request to a real etcd and to rdb, and records where the responses differ.
//!
//! Callers use etcd's revisions. Those of rdb are higher by a constant.

use serde_json::{Value, json};
use tests::Cluster;
use tests::etcd::Etcd;

use super::link::{Call, Link, Protocol};
use super::{b64, number};

/// Later differences tend to follow from the first ones.
const DIFFERENCES_MAX: usize = 20;

/// Two stores that started empty.
pub(super) struct Pair {
    pub(super) protocol: Protocol,
    /// The newest revision.
    pub(super) revision: i64,
    /// The links to etcd and to rdb, each with the offset of its revisions.
    sides: [(Link, i64); 2],
    differences: usize,
}

/// The same watch stream in both stores.
pub(super) struct Streams([(Call, i64); 2]);

impl Pair {
    pub(super) async fn connect(protocol: Protocol, etcd: &Etcd, cluster: &Cluster) -> Self {
        let side = async |url| {
            let link = Link::connect(protocol, url, &cluster.ca).await;
            let empty = link.call("Range", &json!({"key": b64("k")})).await;
            let first = number(&empty["header"]["revision"]);
            assert!(first > 0, "{empty}");
            (link, first - 1)
        };
        let sides = [side(etcd.url()).await, side(cluster.node(0).client.base()).await];
        Self { protocol, revision: 1, sides, differences: 0 }
    }

    /// Compares the responses to a request, and returns etcd's.
    pub(super) async fn call(&mut self, name: &str, request: Value) -> Value {
        let ask = async |(link, offset): &(Link, i64)| {
            let mut response = link.call(name, &shifted(request.clone(), *offset)).await;
            drop_unspecified(name, &request, &mut response);
            shifted(response, -offset)
        };
        let responses = tokio::join!(ask(&self.sides[0]), ask(&self.sides[1]));
        self.revision = self.revision.max(number(&responses.0["header"]["revision"]));
        self.compare(&format!("{name} {request}"), responses.into())
    }

    /// Opens a stream with one watch, and compares the first responses.
    pub(super) async fn watch(&mut self, create: &Value) -> Streams {
        let request = json!({"create_request": create});
        let open = async |(link, offset): &(Link, i64)| {
            (link.open("Watch", &shifted(request.clone(), *offset), &[]).await, *offset)
        };
        let mut streams = Streams([open(&self.sides[0]).await, open(&self.sides[1]).await]);
        self.next(&mut streams, &request.to_string()).await;
        streams
    }

    /// Sends a request on gRPC streams, and compares the next responses.
    pub(super) async fn exchange(&mut self, streams: &mut Streams, request: Value) -> Value {
        for (call, offset) in &streams.0 {
            call.send(shifted(request.clone(), *offset)).await;
        }
        self.next(streams, &request.to_string()).await
    }

    /// Compares the next responses of the streams.
    pub(super) async fn next(&mut self, streams: &mut Streams, what: &str) -> Value {
        let mut responses = [Value::Null, Value::Null];
        for ((call, offset), response) in streams.0.iter_mut().zip(&mut responses) {
            *response = shifted(call.next().await, -*offset);
            // etcd has no revision in this header.
            if response.get("compact_revision").is_some() {
                response["header"].take();
            }
        }
        self.compare(&format!("Watch {what}"), responses)
    }

    /// Compares all events up to those of revision `last`, and whether they came in fragments.
    pub(super) async fn events(&mut self, streams: &mut Streams, last: i64, what: &Value) -> Value {
        let mut seen = [Value::Null, Value::Null];
        for ((call, offset), seen) in streams.0.iter_mut().zip(&mut seen) {
            let (mut events, mut reached, mut has_fragments) = (Vec::new(), 0, false);
            while reached < last {
                let response = shifted(call.next().await, -*offset);
                let batch = response["events"].as_array();
                let batch = batch.unwrap_or_else(|| panic!("{what}: {response} has no events"));
                let revision = |event: &Value| number(&event["kv"]["mod_revision"]);
                assert!(revision(&batch[0]) > reached, "{what}: revision {reached} is split");
                if response["fragment"] == true {
                    has_fragments = true;
                } else {
                    reached = revision(batch.last().unwrap());
                }
                events.extend(batch.iter().cloned());
            }
            *seen = json!({"events": events, "has_fragments": has_fragments});
        }
        self.compare(&format!("events of {what}"), seen)
    }

    fn compare(&mut self, what: &str, [etcd, rdb]: [Value; 2]) -> Value {
        if let Some(found) = difference("", &etcd, &rdb) {
            println!("{what:.600} at revision {}\n    {found}", self.revision);
            self.differences += 1;
            if self.differences == DIFFERENCES_MAX {
                self.assert_same();
            }
        }
        etcd
    }

    pub(super) fn assert_same(&self) {
        assert_eq!(self.differences, 0, "rdb differs from etcd, as printed above");
    }
}

/// Adds `offset` to all positive revisions, and removes the ids and the term from headers.
fn shifted(mut message: Value, offset: i64) -> Value {
    match &mut message {
        Value::Array(items) => items.iter_mut().for_each(|it| *it = shifted(it.take(), offset)),
        Value::Object(fields) => {
            fields.retain(|name, _| !["cluster_id", "member_id", "raft_term"].contains(&&**name));
            for (name, field) in fields {
                let shift = |n: i64| if n > 0 { n.saturating_add(offset) } else { n };
                *field = match field.take() {
                    other if !name.to_lowercase().ends_with("revision") => shifted(other, offset),
                    Value::Number(n) => shift(n.as_i64().unwrap()).into(),
                    Value::String(text) => shift(text.parse().unwrap()).to_string().into(),
                    other => other,
                };
            }
        }
        _ => {}
    }
    message
}

/// Removes what etcd does not specify.
fn drop_unspecified(name: &str, request: &Value, response: &mut Value) {
    let sort = |list: Option<&mut Value>| {
        if let Some(Value::Array(list)) = list {
            list.sort_by_key(Value::to_string);
        }
    };
    match name {
        "Range" if response.get("kvs").is_some() => {
            let field = match request["sort_target"].as_str() {
                Some("VERSION") => "version",
                Some("CREATE") => "create_revision",
                Some("MOD") => "mod_revision",
                Some("VALUE") => "value",
                _ => return,
            };
            // Ties come in any order, and the limit may cut off any of the last ones.
            let kvs = response["kvs"].as_array().unwrap();
            response["order"] = kvs.iter().map(|kv| kv[field].clone()).collect();
            if response["more"] == true {
                let kvs = response["kvs"].as_array_mut().unwrap();
                let last = kvs.last().unwrap()[field].clone();
                kvs.retain(|kv| kv[field] != last);
            }
            sort(response.get_mut("kvs"));
        }
        "Txn" => {
            let inner = response.get_mut("responses").and_then(Value::as_array_mut);
            for nested in inner.into_iter().flatten().filter_map(|it| it.get_mut("response_txn")) {
                nested["header"].take();
                drop_unspecified(name, request, nested);
            }
        }
        "LeaseTimeToLive" => {
            sort(response.get_mut("keys"));
            if (1..=number(&response["grantedTTL"])).contains(&number(&response["TTL"])) {
                response["TTL"] = "running".into();
            }
        }
        "LeaseLeases" => sort(response.get_mut("leases")),
        _ => {}
    }
}

/// Describes the first field that differs.
fn difference(path: &str, etcd: &Value, rdb: &Value) -> Option<String> {
    if etcd == rdb {
        return None;
    }
    let inner = match (etcd, rdb) {
        (Value::Object(a), Value::Object(b)) if a.keys().eq(b.keys()) => {
            a.keys().find_map(|name| difference(&format!("{path}.{name}"), &a[name], &b[name]))
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            (0..a.len()).find_map(|i| difference(&format!("{path}[{i}]"), &a[i], &b[i]))
        }
        _ => None,
    };
    let whole = || format!("{path}: etcd {:.400}, rdb {:.400}", etcd.to_string(), rdb.to_string());
    Some(inner.unwrap_or_else(whole))
}
