//! Translates between the oracle's requests and the REST API.
//!
//! The workload's keys, values and cursors need no escaping in a URL. An error describes a response
//! that a node must never send.

use oracle::coordination::protocol::{
    Compare, Event, Keys, Lifetime, Message, OpResult, Operand, Put, Request, Response, StoredRow,
    Txn, TxnOp,
};
use reqwest::Method;
use serde_json::{Value, json};
use tests::Command;

/// So few that a list has several pages.
pub(super) const PAGE_ROWS: u8 = 4;

/// Returns the method, path and body of a request.
pub(super) fn request(collection: &str, request: &Request) -> (Method, String, String) {
    let bare = |method, path| (method, path, String::new());
    match request {
        Request::Create { ordered } => {
            let layout = if *ordered { "ordered" } else { "hashed" };
            let body = json!({"layout": layout, "history": {"max_age_ms": null}});
            (Method::PUT, format!("/v1/collections/{collection}"), body.to_string())
        }
        Request::Put(Put { key, value, lifetime }) => {
            let query = match lifetime {
                Lifetime::Forever => String::new(),
                Lifetime::TtlMs(ms) => format!("?ttl_ms={ms}"),
                Lifetime::Lease(lease) => format!("?lease={lease}"),
            };
            (Method::PUT, format!("/v1/kv/{collection}/{key}{query}"), value.clone())
        }
        Request::Delete { key } => (
            Method::POST,
            "/command".to_owned(),
            Command::delete_key(collection, key).body.to_string(),
        ),
        Request::Get { key } => bare(Method::GET, format!("/v1/kv/{collection}/{key}")),
        Request::List { revision } => {
            let revision = revision.map(|it| format!("&revision={it}")).unwrap_or_default();
            bare(Method::GET, format!("/v1/kv/{collection}?limit={PAGE_ROWS}{revision}"))
        }
        Request::Txn(it) => (Method::POST, format!("/v1/txn/{collection}"), txn(it).to_string()),
        Request::Grant { ttl_ms } => {
            bare(Method::POST, format!("/v1/leases/{collection}?ttl_ms={ttl_ms}"))
        }
        Request::Renew { lease } => {
            bare(Method::POST, format!("/v1/leases/{collection}/{lease}/renew"))
        }
        Request::Revoke { lease } => {
            bare(Method::DELETE, format!("/v1/leases/{collection}/{lease}"))
        }
        Request::Leases => bare(Method::GET, format!("/v1/leases/{collection}")),
        Request::Lock { name, lease, wait } => {
            let wait = if *wait { "&wait=true" } else { "" };
            bare(Method::POST, format!("/v1/locks/{collection}/{name}?lease={lease}{wait}"))
        }
        Request::Unlock { name, lease } => {
            bare(Method::DELETE, format!("/v1/locks/{collection}/{name}?lease={lease}"))
        }
        Request::Watch { prefix, cursor, .. } => {
            let cursor = cursor.as_ref().map(|it| format!("&cursor={it}")).unwrap_or_default();
            let query = format!("format=ndjson&previous=true&prefix={prefix}{cursor}");
            bare(Method::GET, format!("/v1/watch/{collection}?{query}"))
        }
    }
}

fn txn(Txn { compare: compares, then, otherwise }: &Txn) -> Value {
    let [then, otherwise] = [then, otherwise].map(|ops| ops.iter().map(op).collect::<Value>());
    let compares: Value = compares.iter().map(compare).collect();
    json!({"compare": compares, "then": then, "else": otherwise})
}

fn compare(Compare { keys, relation, operand }: &Compare) -> Value {
    let operand = match operand {
        Operand::Value(value) => ("value", json!(value)),
        Operand::Version(version) => ("version", json!(version)),
        Operand::Created(created) => ("created", json!(created)),
        Operand::Writes(writes) => ("writes", json!(writes)),
        Operand::Number(number) => ("number", json!(number)),
    };
    Value::from_iter([range(keys), operand, ("op", json!(relation))])
}

fn range(keys: &Keys) -> (&'static str, Value) {
    match keys {
        Keys::Key(key) => ("key", json!(key)),
        Keys::Prefix(prefix) => ("prefix", json!(prefix)),
    }
}

fn op(op: &TxnOp) -> Value {
    match op {
        TxnOp::Range { keys, revision } => {
            let revision = revision.map(|it| ("revision", json!(it)));
            json!({"range": revision.into_iter().chain([range(keys)]).collect::<Value>()})
        }
        TxnOp::Put { put: Put { key, value, lifetime }, previous } => {
            let lifetime = match lifetime {
                Lifetime::Forever => None,
                Lifetime::TtlMs(ms) => Some(("ttl_ms", json!(ms))),
                Lifetime::Lease(lease) => Some(("lease", json!(lease))),
            };
            let fields =
                [("key", json!(key)), ("value", json!(value)), ("previous", json!(previous))];
            json!({"put": fields.into_iter().chain(lifetime).collect::<Value>()})
        }
        TxnOp::Increment(key) => json!({"increment": {"key": key}}),
        TxnOp::Push { key, values } => json!({"push": {"key": key, "values": values}}),
        TxnOp::Update { key, value, lease } => {
            json!({"update": {"key": key, "value": value, "lease": lease}})
        }
        TxnOp::Delete(keys) => {
            json!({"delete": Value::from_iter([range(keys), ("previous", json!(true))])})
        }
        TxnOp::Txn(nested) => json!({"txn": txn(nested)}),
    }
}

/// Interprets the response to a request that is not a watch.
pub(super) fn response(request: &Request, http: &tests::Response) -> Result<Response, String> {
    let json: Value = serde_json::from_slice(&http.body).unwrap_or_default();
    let version = || http.version().ok_or_else(|| format!("no version in {:?}", http.headers));
    Ok(match request {
        Request::Get { .. } if text(&json, "code").is_ok_and(|code| code == "not_found") => {
            Response::Row(None)
        }
        _ if http.status >= 300 => failure(http),
        Request::Put(_) | Request::Delete { .. } => Response::Version(version()?),
        Request::Get { key } => Response::Row(Some(StoredRow {
            key: key.clone(),
            value: http.text(),
            version: version()?,
            created: http.header("rdb-created").parse().unwrap_or(0),
            writes: http.header("rdb-writes").parse().unwrap_or(0),
            lease: Some(http.header("rdb-lease").to_owned()).filter(|lease| !lease.is_empty()),
            has_ttl: !http.header("rdb-ttl-ms").is_empty(),
        })),
        Request::List { .. } => {
            Response::Rows { rows: rows(&json, "rows")?, revision: number(&json, "revision").ok() }
        }
        Request::Txn(txn) => {
            let (succeeded, revision) = (is_true(&json, "succeeded"), number(&json, "revision")?);
            let results = (!is_true(&json, "results_omitted")).then(|| results(txn, &json));
            Response::Txn { succeeded, revision, results: results.transpose()? }
        }
        Request::Grant { .. } => Response::Lease(text(&json, "lease")?),
        Request::Leases => {
            let leases = items(&json, "leases").iter().map(|lease| text(lease, "lease"));
            Response::Leases(leases.collect::<Result<_, _>>()?)
        }
        Request::Lock { .. } if http.status == 202 => Response::Token(None),
        Request::Lock { .. } => Response::Token(Some(number(&json, "token")?)),
        _ => Response::Done,
    })
}

/// Interprets an error response.
pub(super) fn failure(http: &tests::Response) -> Response {
    let json: Value = serde_json::from_slice(&http.body).unwrap_or_default();
    let (code, why) =
        (text(&json, "code").unwrap_or_default(), format!("{} {}", http.status, http.text()));
    match http.status {
        400 | 403 | 405 | 415 | 500 => Response::Rejected(why),
        _ => Response::from_error(&code, http.header("rdb-applied") != "no", why),
    }
}

/// Interprets one line of a watch. An error is what the watch ends with.
pub(super) fn message(line: &[u8], at_ns: u64) -> Result<Message, Response> {
    let json: Value =
        serde_json::from_slice(line).map_err(|it| Response::Rejected(it.to_string()))?;
    if let Some(problem) = json.get("error") {
        let code = text(problem, "code").map_err(Response::Rejected)?;
        return Err(Response::from_error(&code, false, problem.to_string()));
    }
    let events = items(&json, "events").iter().map(event).collect::<Result<_, _>>();
    let cursor = text(&json, "cursor").map_err(Response::Rejected)?;
    Ok(Message { at_ns, cursor, events: events.map_err(Response::Rejected)? })
}

fn event(json: &Value) -> Result<Event, String> {
    let cause = serde_json::from_value(json.get("cause").cloned().unwrap_or_default());
    let previous = json.get("previous").map(row).transpose()?;
    Ok(Event {
        cause: cause.map_err(|error| format!("{error} in {json}"))?,
        row: row(json)?,
        previous,
    })
}

fn results(txn: &Txn, json: &Value) -> Result<Vec<OpResult>, String> {
    let (ops, found) = (txn.branch(is_true(json, "succeeded")), items(json, "results"));
    if ops.len() != found.len() {
        return Err(format!("expected {} results in {json}", ops.len()));
    }
    let result = |(op, json): (&TxnOp, &Value)| {
        Ok(match op {
            TxnOp::Range { .. } => OpResult::Rows(rows(json, "rows")?),
            TxnOp::Put { .. } | TxnOp::Update { .. } => {
                OpResult::Rows(json.get("previous").map(row).into_iter().collect::<Result<_, _>>()?)
            }
            TxnOp::Increment(_) | TxnOp::Push { .. } => OpResult::Value(text(json, "value")?),
            TxnOp::Delete(_) => OpResult::Rows(rows(json, "previous")?),
            TxnOp::Txn(nested) => OpResult::Txn {
                succeeded: is_true(json, "succeeded"),
                results: results(nested, json)?,
            },
        })
    };
    ops.iter().zip(found).map(result).collect()
}

fn rows(json: &Value, name: &str) -> Result<Vec<StoredRow>, String> {
    items(json, name).iter().map(row).collect()
}

fn row(json: &Value) -> Result<StoredRow, String> {
    Ok(StoredRow {
        key: text(json, "key")?,
        value: text(json, "value").unwrap_or_default(),
        version: number(json, "version")?,
        created: number(json, "created").unwrap_or(0),
        writes: number(json, "writes").unwrap_or(0),
        lease: text(json, "lease").ok(),
        has_ttl: number(json, "ttl_ms").is_ok(),
    })
}

fn items<'j>(json: &'j Value, name: &str) -> &'j [Value] {
    json.get(name).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn is_true(json: &Value, name: &str) -> bool {
    json.get(name).and_then(Value::as_bool) == Some(true)
}

fn number(json: &Value, name: &str) -> Result<u64, String> {
    json.get(name).and_then(Value::as_u64).ok_or_else(|| format!("no number `{name}` in {json}"))
}

pub(super) fn text(json: &Value, name: &str) -> Result<String, String> {
    let text = json.get(name).and_then(Value::as_str);
    text.map(str::to_owned).ok_or_else(|| format!("no text `{name}` in {json}"))
}
