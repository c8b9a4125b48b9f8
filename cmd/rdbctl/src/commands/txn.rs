//! `rdbctl txn`: runs a transaction from a JSON file.

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use api::limits::{BODY_BYTES_PER_VALUE_BYTE, TXN_BYTES_MAX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde_json::{Map, Value};

use crate::context::Context;
use crate::error::{CommandError, usage};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::input;
use crate::output::Output;
use crate::runtime::block_on;
use crate::table::Table;

/// Run a transaction on an ordered collection. Exit with code 6 if a comparison fails.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  rdbctl txn jobs claim.json
  echo '{"compare": [{"key": "a", "version": 7}],
         "then": [{"put": {"key": "a", "value": "2"}}, {"delete": {"prefix": "tmp/"}}],
         "else": [{"get": {"key": "a"}}]}' | rdbctl txn jobs -o json
  echo '{"compare": [{"key": "stock", "number": 1, "op": ">="}],
         "then": [{"increment": {"key": "stock", "by": -1}},
                  {"push": {"key": "orders", "values": ["pen"]}}]}' | rdbctl txn shop

If all comparisons hold, the operations in `then` run atomically; otherwise those in `else` do.
The operations are get, range, put, update, append, increment, push, delete and txn."#)]
pub(super) struct TxnArgs {
    /// Collection name; created as ordered if it does not exist.
    collection: String,
    /// JSON file with the transaction, or `-` for stdin. The default is stdin, unless that is a
    /// terminal.
    file: Option<PathBuf>,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

pub(super) fn run(context: Context, args: &TxnArgs) -> Result<Output, CommandError> {
    let txn = match &args.file {
        Some(file) => read(file)?,
        None if io::stdin().is_terminal() => {
            let hint = "give a JSON file, or pipe one in; `rdbctl txn --help` has an example";
            return Err(usage("the transaction is missing".to_owned(), hint));
        }
        None => read(Path::new(input::STDIN))?,
    };
    let connection = context.connect()?;
    block_on(async {
        let writer = Writer::new(&connection.client, &args.idempotency);
        let response = writer.check(writer.client.txn_json(&args.collection, txn.into()).await)?;
        Ok(report(&response, connection.format()))
    })
}

fn read(file: &Path) -> Result<Map<String, Value>, CommandError> {
    let limit = (TXN_BYTES_MAX * BODY_BYTES_PER_VALUE_BYTE) as u64;
    let mut bytes = Vec::new();
    let read = input::open(file)?.take(limit).read_to_end(&mut bytes);
    let json = read.and_then(|_| text::decode(&bytes)).map_err(|error| {
        usage(format!("cannot read {}: {error}", file.display()), "give a JSON file, or `-`")
    })?;

    let unique = api::json::check_unique(json.as_bytes(), str::to_owned);
    unique.and_then(|()| serde_json::from_str(&json)).map_err(|error| {
        let advice = if error.is_data() {
            "give each field once, and each operation its own object"
        } else {
            "give one JSON object, without comments or code fences"
        };
        let hint = format!("{advice}; `rdbctl txn --help` has an example");
        usage(format!("invalid transaction: {error}"), &hint)
    })
}

fn report(response: &Value, format: OutputFormat) -> Output {
    let mut table = Table::new(["OP", "KEY", "VERSION", "RESULT"]);
    add_results(&mut table, "", response, format);
    let is_omitted = response.get("results").is_none();
    let text = match format {
        OutputFormat::Table if is_omitted => String::new(),
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{response}\n"),
    };
    let omitted = if is_omitted { "; the response omits the results" } else { "" };
    let branch = branch(response);
    let revision = cell(response, "revision");
    Output {
        note: Some(format!("ran `{branch}` at revision {revision}{omitted}")),
        exit: if branch == "then" { Exit::Success } else { Exit::Conflict },
        ..text.into()
    }
}

/// Adds a line for each result or returned row. Nested operations are numbered like `2.1`.
fn add_results(table: &mut Table, parent: &str, txn: &Value, format: OutputFormat) {
    let decoded = |row: &Value, name: &str| data_cell(row, name, format);
    for (index, result) in list(txn, "results").enumerate() {
        let op = format!("{parent}{}", index + 1);
        let mut add = |row: &Value, outcome: Vec<u8>| {
            let version = cell(row, "version").into_bytes();
            table.add_bytes([op.clone().into_bytes(), decoded(row, "key"), version, outcome]);
        };
        let has = |name| result.get(name).is_some();
        if has("succeeded") {
            add(result, format!("ran `{}`", branch(result)).into());
            add_results(table, &format!("{op}."), result, format);
        } else if has("deleted") {
            add(result, format!("deleted {}", cell(result, "deleted")).into());
        } else if has("version") {
            add(result, if has("value") { decoded(result, "value") } else { "written".into() });
        } else {
            let row = result.get("row").filter(|row| !row.is_null());
            let rows: Vec<_> = row.into_iter().chain(list(result, "rows")).collect();
            rows.iter().for_each(|row| add(row, decoded(row, "value")));
            if result.get("more") == Some(&Value::Bool(true)) {
                add(result, "(more rows)".into());
            } else if rows.is_empty() {
                add(result, "(not found)".into());
            }
        }
    }
}

fn branch(txn: &Value) -> &'static str {
    if txn.get("succeeded") == Some(&Value::Bool(true)) { "then" } else { "else" }
}

fn list<'v>(object: &'v Value, name: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    object.get(name).and_then(Value::as_array).into_iter().flatten()
}

/// Returns the bytes of a row's key or value. The field `encoding` applies to both.
fn data_cell(row: &Value, name: &str, format: OutputFormat) -> Vec<u8> {
    let base64 = row.get(name).filter(|_| cell(row, "encoding") == "base64");
    // Scripts rely on the plain format's base64, whose mark on the value also covers the key.
    if format == OutputFormat::Plain {
        let mark = if base64.is_some() && name == "value" { "(base64) " } else { "" };
        return format!("{mark}{}", cell(row, name)).into_bytes();
    }
    let bytes = base64.and_then(|text| STANDARD.decode(text.as_str()?).ok());
    bytes.unwrap_or_else(|| cell(row, name).into_bytes())
}

fn cell(object: &Value, name: &str) -> String {
    match object.get(name) {
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
        None => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_else_branch_is_a_conflict_and_shows_its_results() {
        let row = json!({"key": "a", "value": "x\ny", "encoding": "text", "version": 2});
        let nested = json!({"succeeded": true, "results": [{"deleted": 0}, {"version": 3}]});
        let results = json!([{"row": row}, {"row": null}, nested]);
        let response = json!({"succeeded": false, "revision": 3, "results": results});
        let output = report(&response, OutputFormat::Plain);
        let lines = "1\ta\t2\tx\\ny\n2\t-\t-\t(not found)\n3\t-\t-\tran `then`\n\
                     3.1\t-\t-\tdeleted 0\n3.2\t-\t3\twritten\n";
        assert_eq!((output.exit, &*output.text), (Exit::Conflict, lines));
    }

    #[test]
    fn binary_results_are_escaped_in_a_table_and_base64_in_plain() {
        let row = json!({"key": "YQ==", "value": "/w==", "encoding": "base64", "version": 2});
        let appended = json!({"value": "/g==", "encoding": "base64", "version": 3});
        let response = json!({"succeeded": true, "results": [{"row": row}, appended]});
        let table = report(&response, OutputFormat::Table).text;
        let cells = Vec::from_iter(table.split_whitespace().skip(4));
        assert_eq!(cells.join(" "), r"1 a 2 \xff 2 - 3 \xfe");
        let plain = report(&response, OutputFormat::Plain).text;
        assert_eq!(plain, "1\tYQ==\t2\t(base64) /w==\n2\t-\t3\t(base64) /g==\n");
    }

    #[test]
    fn omitted_results_are_reported() {
        let response = json!({"succeeded": true, "revision": 3, "results_omitted": true});
        let output = report(&response, OutputFormat::Table);
        assert_eq!((output.exit, &*output.text), (Exit::Success, ""));
        assert!(output.note.unwrap().contains("omits the results"));
    }
}
