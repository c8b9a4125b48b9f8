//! Tests that an input is read as its author meant it, or rejected with line and cause.

use std::io::Write;

use clap::Parser;
use flate2::write::GzEncoder;
use fuzz::{Taken, Target};

use super::*;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    options: Options,
}

/// The complete result of reading an input.
struct Outcome {
    records: Vec<Record>,
    format: Option<InputFormat>,
    notes: String,
    result: Result<(), String>,
}

fn read_with(file: impl Read, options: &Options) -> Outcome {
    let mut records = Vec::new();
    let take = &mut |record| {
        records.push(record);
        Ok(())
    };
    let mut sink = Sink::new(options, take);
    let (result, format, notes) = (sink.read(file), sink.format, sink.notes.join("\n"));
    Outcome { records, format, notes, result }
}

fn read(file: impl Read, flags: &str) -> Outcome {
    let flags =
        Flags::parse_from(["import", "-c", "c"].into_iter().chain(flags.split_whitespace()));
    read_with(file, &flags.options)
}

#[track_caller]
fn rows(file: impl AsRef<[u8]>, flags: &str) -> Vec<String> {
    let Outcome { records, result, .. } = read(file.as_ref(), flags);
    result.unwrap();
    let shown = |it: Record| String::from_utf8([it.key, "=".into(), it.value].concat()).unwrap();
    records.into_iter().map(shown).collect()
}

/// Asserts the words in the error, and returns the number of rows before it.
#[track_caller]
fn fails(file: impl AsRef<[u8]>, flags: &str, words: &str) -> usize {
    let Outcome { records, result, .. } = read(file.as_ref(), flags);
    let cause = result.unwrap_err();
    assert!(cause.contains(words), "{cause}");
    records.len()
}

fn exported(format: Format, key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut file = Vec::from(format.header(false));
    format.write(
        &mut file,
        "c",
        ExportRow { key, value, ttl_ms: None, lease: None, is_ordered: None },
    );
    file
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn tables_are_read_however_they_were_saved() {
    for file in [
        "key,value\na,1\nb,ü",
        "\u{feff}Key;VALUE\r\na;1\r\n;\r\n\r\nb;ü\r\n",
        "[draft] Prices, as of May\n\nnote\tvalue\tkey\nx\t1\ta\ny\tü\tb\n",
        "\"Prices\" as of May\n\"draft\nkey,value\na,1\nb,ü",
        "sep=|\n\"key\"|\"value\"\r\"a\"|1\rb|ü\r",
        "key, value\na, 1\nb, ü\n",
        "\u{feff}key,value\na,1\n\u{feff}key,value\nb,ü\n",
    ] {
        assert_eq!(rows(file, ""), ["a=1", "b=ü"], "{file:?}");
    }
    let wide = "\u{feff}key\tvalue\na\tü\n".encode_utf16().flat_map(u16::to_le_bytes);
    assert_eq!(rows(Vec::from_iter(wide), "--charset latin1"), ["a=ü"]);
    assert_eq!(rows(b"key,value\na,\xfc", "--charset latin1"), ["a=ü"]);
}

#[test]
fn quoted_cells_are_kept_exactly() {
    assert_eq!(
        rows("key,value\na,\"x,\"\"y\"\"\r\nz\"\nb,5\" disk", ""),
        ["a=x,\"y\"\r\nz", "b=5\" disk"]
    );
    assert_eq!(rows("key,value\n\" \",\" \"\n", ""), [" = "]);
    assert_eq!(rows("key, value\n\" a \", 1\n", ""), [" a =1"]);
}

#[test]
fn malformed_quoting_fails_at_its_line_and_can_be_read_literally() {
    for (cell, cause) in [
        ("\"Hi\nc,\"x\"", "line 3: text follows the cell's closing quote on line 4"),
        ("\"Emma\" by Austen", "line 3: text follows the cell's closing quote;"),
        ("\"Hi\nc,3", "line 3: a quote is never closed"),
        (" \"x\"", "line 3: a space precedes an opening quote"),
    ] {
        let file = format!("key,value\r\na,1\r\nb,{cell}\r\n");
        assert_eq!([fails(&file, "", cause), fails(&file, "", "--no-quotes")], [1, 1]);
        assert_eq!(rows(&file, "--no-quotes")[1], format!("b={}", cell.lines().next().unwrap()));
    }
}

#[test]
fn ignored_or_suspicious_input_produces_a_note() {
    for (file, note) in [
        ("key,value\na,\"1\nb,2\"\n", "line 2: a quoted cell spans several lines"),
        ("\n", "the input is empty"),
        ("x,y\nkey,value\n", "the header is on line 2"),
        ("key,value,age\n", "the column \"age\" is left out"),
        (",key,value\n0,a,1\n", "a column without a name"),
        ("key,value\nkey,value\n", "repeats the header is stored as a row"),
        (r#"{"key":"a","value":"1","Age":5}"#, "the field \"Age\" is left out"),
    ] {
        let Outcome { notes, result, .. } = read(file.as_bytes(), "");
        assert!(result.is_ok() && notes.contains(note), "{file}: {result:?}, {notes}");
    }
}

#[test]
fn columns_with_other_names_are_chosen_by_flags() {
    let file = "Name;SKU;Collection\n\"5\"\" disk\";007;old\n";
    fails(file, "", "--key-column");
    assert_eq!(rows(file, "--key-column sku --value-column NAME"), ["007=5\" disk"]);
    let whole = r#"007={"Name":"5\" disk","SKU":"007","Collection":"old"}"#;
    assert_eq!(rows(file, "--key-column sku"), [whole]);
    for flags in ["--key-column sku", "--key-column sku --value-column collection"] {
        assert_eq!(read(file.as_bytes(), flags).records[0].collection, "c");
    }
    fails("id,value\na,1", "--key-column id", "--value-column value or --whole-row");
    assert_eq!(
        rows("id,value\na,1", "--key-column id --whole-row"),
        [r#"a={"id":"a","value":"1"}"#]
    );
    fails("id,x,x\na,1,2", "--key-column id", "line 1: the header has the column \"x\" twice");
    fails("id,x,y\na,1", "--key-column id", "line 2: the row has no cell for the column \"y\"");
    fails(r#"{"a":"1"}"#, "--key-column a", "only apply to CSV");
}

#[test]
fn a_formula_is_escaped_and_only_such_a_header_unescapes() {
    let file = exported(Format::Csv, b"=1+1", b"'x");
    assert!(file.ends_with(b"\"c\",\"'=1+1\",\"''x\",\"text\"\n"));
    assert_eq!(rows(file, ""), ["=1+1='x"]);
    assert_eq!(rows("key,value\n'=1,'x\n", ""), ["'=1='x"]);
}

#[test]
fn no_separator_makes_a_formula_of_an_exported_row() {
    let texts = ["x;=1", "x\t+1", "x|@a", "x\n-1", "x,=1", "x; =1", "x;\"=1", "x;", "\"=1", "=1"];
    for (key, value) in texts.into_iter().flat_map(|key| texts.map(|value| (key, value))) {
        let file = exported(Format::Csv, key.as_bytes(), value.as_bytes());
        assert_eq!(rows(&file, ""), [format!("{key}={value}")]);
        for separator in *b",;\t|" {
            let mut reader = csv::ReaderBuilder::new();
            for row in reader.delimiter(separator).flexible(true).from_reader(&file[..]).records() {
                let row = row.unwrap();
                assert!(
                    !row.iter().any(|it| it.trim().starts_with(['=', '+', '-', '@'])),
                    "{row:?}"
                );
            }
        }
    }
    assert!(exported(Format::Csv, b"a;b", b"[1,-2]\nx").ends_with(b"\"text\"\n"));
}

#[test]
fn the_json_formats_are_distinguished() {
    use InputFormat::{Consul, Etcd, Jsonl, Object};
    let etcd = r#"{"header":{"revision":3},"kvs":[{"key":"YQ==","version":1,"value":"MQ=="},
        {"key":"Yg==","mod_revision":3}],"count":2}"#;
    let consul = "[\n\t{\"key\": \"a\", \"flags\": 0, \"value\": \"MQ==\"},
        {\"key\": \"b\", \"flags\": 0, \"value\": \"\"}\n]\n";
    for (file, format, expected) in [
        (etcd, Etcd, &["a=1", "b="][..]),
        (r#"{"header":{"revision":1}}"#, Etcd, &[]),
        (consul, Consul, &["a=1", "b="]),
        (r#"[{"flags":0,"key":"a","value":"MQ=="}]"#, Consul, &["a=1"]),
        (r#"[{"key":"a","flags":"0","value":"MQ=="}]"#, Consul, &["a=1"]),
        (r#"[{"Key":"a","Value":null,"Flags":0,"ModifyIndex":7}]"#, Consul, &["a="]),
        ("[]", Jsonl, &[]),
        (
            "{\"key\":7,\"value\":1.10}\r\n\n{\"key\":\"o\",\"value\":{}}",
            Jsonl,
            &["7=1.10", "o={}"],
        ),
        (r#"[{"Key":"a","Value":"MQ==","ModifyIndex":7}]"#, Consul, &["a=1"]),
        (r#"[{"key":"a","flags":"rw","value":"test"}]"#, Jsonl, &["a=test"]),
        (r#"[{"key":"a","flags":0,"value":"test","owner":1}]"#, Jsonl, &["a=test"]),
        (r#"{"key":"a","value":"b","kvs":[{"key":"YQ=="}],"header":{}}"#, Jsonl, &["a=b"]),
        (r#"{"A":"x","a":1.10,"o":{"key": []}}"#, Object, &["A=x", "a=1.10", "o={\"key\": []}"]),
        (r#"{"header":"top","count":2}"#, Object, &["header=top", "count=2"]),
    ] {
        assert_eq!(read(file.as_bytes(), "").format, Some(format), "{file}");
        assert_eq!(rows(file, ""), expected);
    }
    assert_eq!(rows(exported(Format::Jsonl, b"k", b"a;key;value;b"), ""), ["k=a;key;value;b"]);
}

#[test]
fn two_plausible_formats_fail_before_any_row_and_a_flag_chooses() {
    let flags = r#"[{"key":"a","value":"test","flags":0}]"#;
    let mixed = r#"[{"key":"a","flags":0,"value":"test"},{"key":"b","flags":0,"value":"!"}]"#;
    for (file, format, first) in [
        (flags, "jsonl", "a=test"),
        (mixed, "jsonl", "a=test"),
        (r#"{"key":"YQ==","mod_revision":2,"value":"MQ=="}"#, "etcd", "a=1"),
        (r#"{"key":"YQ==","create_revision":2,"value":"MQ=="}"#, "etcd", "a=1"),
        (r#"{"key":"a","flags":0,"value":"MQ=="}"#, "consul", "a=1"),
        (r#"{"flags":0,"key":"a","value":"MQ=="}"#, "consul", "a=1"),
        (r#"{"key":"a","flags":0,"value":"test"}"#, "jsonl", "a=test"),
        (r#"{"kvs":[{"key":"YQ==","value":"MQ=="}]}"#, "etcd", "a=1"),
        (r#"{"host":"h","key":"k"}"#, "object", "host=h"),
        ("{\n\"host\":\"h\",\n\"key\":\"k\",\n\"value\":\"v\"\n}", "jsonl", "k=v"),
        (r#"{"n":1,"rows":[{"key":"a","value":"1"}]}"#, "object", "n=1"),
    ] {
        assert_eq!(fails(file, "", &format!("--format {format}")), 0);
        assert_eq!(rows(file, &format!("--format {format}"))[0], first);
    }
}

#[test]
fn detection_looks_past_a_long_first_field() {
    let long = "x".repeat(100_000);
    assert_eq!(rows(format!(r#"{{"blob":"{long}","key":"a","value":"1"}}"#), ""), ["a=1"]);
    assert_eq!(rows(format!(r#"{{"blob":"{long}","a":"1"}}"#), "")[1], "a=1");
    assert_eq!(
        fails(
            format!("{{\"a\":\"{long}\"}}\n{{\"a\":2}}"),
            "",
            "line 1: the object has no field \"key\""
        ),
        0
    );
}

#[test]
fn a_row_that_contradicts_the_detected_format_fails() {
    let (row, consul) =
        (r#"{"key":"mode","value":"test"}"#, r#"[{"key":"a","flags":0,"value":"MQ=="}]"#);
    fails(format!("{consul}\n{row}"), "", "line 2: the input began as a Consul dump");
    fails(
        format!("{{\"header\":{{\"revision\":1}}}}\n{row}"),
        "",
        "line 2: the input began as an etcd",
    );
    fails(format!("{row}\n{consul}"), "", "line 2: this could be JSON lines or a Consul dump");
    fails(format!("{row}\n{{\"header\":1}}"), "", "line 2: the object has no field \"key\"");
}

#[test]
fn gzip_is_decompressed_and_a_truncated_row_is_not_passed_on() {
    assert_eq!(rows([gzip("key,value\na,1\n"), gzip("b,2\n")].concat(), ""), ["a=1", "b=2"]);
    let file = gzip("key,value\na,1\nb,2");
    assert_eq!(fails(&file[..file.len() - 4], "", "line 3: "), 1);
    fails(gzip("rdb-backup\x01"), "", "rdb restore");
}

#[test]
fn an_endless_row_fails_after_a_bounded_read() {
    for (start, filler, cause) in [
        ("key,value\na,\"", b'x', "line 2: the row is longer"),
        ("key,value\na,", b'x', "line 2: the row is longer"),
        ("key,value\na", b',', "line 2: the row has more than"),
        (
            "{\"key\":\"a\",\"value\":1}\n{\"key\":\"b\",\"value\":\"",
            b'x',
            "line 2: the row is longer",
        ),
    ] {
        let mut file = start.as_bytes().chain(io::repeat(filler)).take(20 << 20);
        let error = read(&mut file, "").result.unwrap_err();
        assert!(error.contains(cause) && file.limit() > 0, "{error}");
    }
}

#[test]
fn invalid_input_fails_with_its_reason_and_line() {
    for (file, flags, words) in [
        (&b"name,price\na,1"[..], "", "columns \"key\" and \"value\""),
        (b"key,value\na,\"1\n\"\n\nb,1,5\n", "", "line 5: a cell has no column"),
        (b"key,value\na,\xfc\n", "", "line 2: the text is not valid UTF-8"),
        (b"key,value\na,\xfc\n", "--charset utf-8", "line 2: the text is not valid UTF-8"),
        (
            b"key,value\na,1\nb,\x81 \n",
            "--charset shift_jis",
            "line 3: the text is not valid Shift_JIS",
        ),
        (b"key (escaped),value,encoding\n\"YQ==\",\"YQ==\"", "", "line 2: the row has no cell"),
        (b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}", "", "line 2: the row has no value"),
        (
            b"{\"key\":\"a\",\"value\":1,\"Value\":2}",
            "",
            "line 1: the row has the field \"value\" twice",
        ),
        (b"{\"key\":\"!\",\"value\":\"\",\"encoding\":\"base64\"}", "", "the key is not base64"),
        (b"{\"a\":1,\n\"b\":null}", "", "line 2: the value of \"b\" is null"),
        (b"{\"a\":1,\n\"b\" 2}", "", "line 2, column 5: expected `:`"),
        (b"{\"a\":\"\xfc\"}", "", "--charset"),
    ] {
        fails(file, flags, words);
    }
}

#[test]
fn a_malformed_byte_fails_anywhere_and_keeps_the_rows_before_it() {
    let cause = "the text is not valid UTF-8; name its character set with --charset";
    for (header, row, bad) in [
        ("key,value,unused\n", "a,ü,\n", &b"b,2,\xfc\n"[..]),
        ("key,value\n", "a,ü\n", b"b,\xc3"),
        ("\n", "{\"key\":\"a\",\"value\":1}\n", b"{\"key\":\"b\",\"value\":2,\"unused\":\"\xfc\"}"),
    ] {
        // The larger file ends after the sample.
        for count in [2, 20_000] {
            let file = [header.as_bytes(), row.repeat(count).as_bytes(), bad].concat();
            assert_eq!(fails(file, "", &format!("line {}: {cause}", count + 2)), count);
        }
    }
    fails(b"key,value,Stra\xdfe\na,1,2", "", &format!("line 1: {cause}"));
}

#[test]
fn fuzz_files_of_rows() {
    let options = Options { collection: Some("c".to_owned()), ..Options::default() };
    let seeds = [Format::Csv, Format::Jsonl].map(|format| exported(format, b"=k", b"\"v\",\n"));
    Target::new("files of rows", seeds).memory(|bytes| (1 << 20) + 512 * bytes).run(|input| {
        // As a value, any bytes come back from either format.
        for format in [Format::Csv, Format::Jsonl] {
            let file = exported(format, b"k", input.bytes);
            assert_eq!(read_with(&file[..], &options).records[0].value, input.bytes);
        }
        let result = input.decode(|file| read_with(file, &options).result);
        result.map_or_else(Taken::refused, |()| Taken::Read)
    });
}

#[test]
fn an_etcd_dump_with_a_repeated_field_is_rejected() {
    for (dump, cause) in [
        (r#"{"kvs":[{"key":"YQ==","lease":0,"lease":7}]}"#, "row has the field \"lease\" twice"),
        (r#"{"kvs":[],"more":false,"more":true}"#, "dump has the field \"more\" twice"),
        (r#"{"header":{"revision":9,"revision":1}}"#, "duplicate field `revision`"),
    ] {
        fails(dump, "--format etcd", cause);
    }
}

#[test]
fn a_ttl_may_have_a_fraction_of_zero() {
    let row = |ttl: &str| format!(r#"{{"key":"a","value":"1","ttl_ms":{ttl}}}"#);
    assert_eq!(read(row("3600000.0").as_bytes(), "").records[0].ttl_ms, Some(3_600_000));
    for inexact in ["1.5", "1.0e3"] {
        fails(row(inexact), "", "ttl_ms must be an integer");
    }
}

#[test]
fn json_after_a_comment_is_not_read_as_csv() {
    for comment in ["# users", "// users\n", "```json"] {
        let file = format!("{comment}\n{}", r#"{"key":"a","value":"1"}"#);
        fails(file, "", "cannot start with a comment");
    }
}

#[test]
fn a_message_shows_the_bytes_of_a_binary_key() {
    assert_eq!(super::quoted_key(b"k\xff"), r#""k\xff""#);
}

#[test]
fn a_leased_row_is_kept_or_skipped_only_on_request() {
    for file in [
        r#"{"key":"a","value":"1","lease":"1f"} {"key":"b","value":"2","lease":null}"#,
        r#"{"header":{"revision":3},"kvs":[
            {"key":"YQ==","value":"MQ==","lease":7},{"key":"Yg==","value":"Mg==","lease":0}]}"#,
        r#"[{"Key":"a","Value":"MQ==","Flags":0,"ModifyIndex":7,"LockIndex":1,"Session":"5d"},
            {"Key":"b","Value":"Mg==","Flags":0,"ModifyIndex":8,"LockIndex":0}]"#,
    ] {
        assert_eq!(fails(file, "", "the row \"a\" has a lease"), 0);
        assert_eq!(rows(file, "--skip-leased"), ["b=2"]);
        assert_eq!(rows(file, "--keep-leased"), ["a=1", "b=2"]);
    }
}

#[test]
fn a_ttl_is_dropped_only_on_request() {
    for file in [r#"{"key":"a","value":"1","TTL":5}"#, "key,value,ttl_ms\na,1,5"] {
        assert_eq!(fails(file, "", "would never expire"), 0);
        assert_eq!(rows(file, "--drop-ttls"), ["a=1"]);
    }
    let row = r#"{"key":"a","value":"1","ttl_ms":5}"#;
    assert_eq!(read(row.as_bytes(), "--drop-ttls").records[0].ttl_ms, None);
}

#[test]
fn a_column_of_leases_is_dropped_only_on_request() {
    let file = "key,value,Lease\na,1,7";
    assert_eq!(fails(file, "", "--keep-leased"), 0);
    assert_eq!(rows(file, "--keep-leased"), ["a=1"]);
}

#[test]
fn a_dump_that_a_limit_has_cut_fails() {
    fails(r#"{"header":{"revision":3},"kvs":[{"key":"YQ=="}],"more":true}"#, "", "incomplete");
}

#[test]
fn a_table_that_was_saved_by_columns_is_no_row() {
    for file in [r#"{"key":{"0":"a"},"value":{"0":"1"}}"#, r#"{"key":["a"],"value":["1"]}"#] {
        assert_eq!(fails(file, "", "the key is an object or a list"), 0);
    }
}

#[test]
fn a_file_of_settings_is_rejected_with_advice_that_applies() {
    for file in ["HOST=db\nPORTS=1,2\n", "db.host = a\n", "db:\n  host: a\n"] {
        assert_eq!(fails(file, "", "properties or YAML, to a JSON object"), 0);
    }
}

#[test]
fn a_dump_of_only_keys_fails_before_any_row() {
    let dump = |keys: usize, last: &str| {
        let keys = r#"{"key":"YQ=="},"#.repeat(keys);
        format!(r#"{{"header":{{"revision":3}},"kvs":[{keys}{{"key":"Yg=="{last}}}]}}"#)
    };
    assert_eq!(fails(dump(1, ""), "", "no row has a value"), 0);
    assert_eq!(fails(dump(20_000, ""), "", "none of the first 10000 rows has a value"), 0);
    assert_eq!(rows(dump(1, ""), "--allow-empty-values"), ["a=", "b="]);
    assert_eq!(rows(dump(1, r#","value":"MQ==""#), ""), ["a=", "b=1"]);
}

#[test]
fn a_scan_is_read_if_it_is_complete() {
    let first = r#"{"rows":[{"key":"a","value":"1","version":4}],"cursor":"x","revision":5}"#;
    let last = r#"{"cursor":null,"rows":[{"key":"Yg==","value":"Mg==","encoding":"base64"}]}"#;
    assert_eq!(rows(last, ""), ["b=2"]);
    assert_eq!(rows(format!("{first}\n{last}"), ""), ["a=1", "b=2"]);
    assert!(rows(r#"{"rows":[],"revision":5}"#, "").is_empty());
    assert_eq!(rows(r#"{"rows":5,"cursor":"x"}"#, ""), ["rows=5", "cursor=x"]);

    fails(first, "", "the scan is incomplete");
    fails(r#"{"rows":[],"prefixes":[{"prefix":"a/"}]}"#, "", "without a delimiter");
    fails(format!(r#"{last} {{"key":"c","value":"3"}}"#), "", "not a page");
    assert_eq!(fails(r#"{"rows":[{"key":"a","value":""}]}"#, "", "no row has a value"), 0);
}

#[test]
fn rows_inside_an_unknown_object_must_be_extracted() {
    assert_eq!(fails(r#"{"items":[{"key":"a","value":"1"}]}"#, "", "extract that list"), 0);
}
