//! Tests: are files read as their authors meant them?

use fuzz::{Taken, Target};

use super::*;

fn records(file: &[u8]) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    let take = &mut |record| {
        records.push(record);
        Ok(())
    };
    Sink { collection: Some("c"), take, notes: Vec::new() }.read(file, None)?;
    Ok(records)
}

fn rows(file: impl AsRef<[u8]>) -> Vec<String> {
    let shown = |it: Record| String::from_utf8([it.key, "=".into(), it.value].concat()).unwrap();
    records(file.as_ref()).unwrap().into_iter().map(shown).collect()
}

fn exported(format: Format, key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut file = Vec::from(format.header());
    format.write(&mut file, "c", key, value);
    file
}

#[test]
fn tables_are_read_however_they_were_saved() {
    for file in [
        "key,value\na,1\nb,ü",
        "\u{feff}Key;VALUE\r\na;1\r\n;\r\n\r\nb;ü\r\n",
        "[draft] Prices, as of May\n\nnote\tvalue\tkey\nx\t1\ta\ny\tü\tb\n",
        "sep=|\n\"key\"|\"value\"\r\"a\"|1\rb|ü\r",
        "key, value\na, 1\nb, ü\n",
    ] {
        assert_eq!(rows(file), ["a=1", "b=ü"], "{file:?}");
    }
    let wide = "\u{feff}key\tvalue\na\tü\n".encode_utf16().flat_map(u16::to_le_bytes);
    assert_eq!(rows(Vec::from_iter(wide)), ["a=ü"]);
}

#[test]
fn a_formula_is_escaped_and_only_such_a_header_unescapes() {
    let file = exported(Format::Csv, b"=1+1", b"'x");
    assert!(file.ends_with(b"\"c\",\"'=1+1\",\"''x\",\"text\"\n"));
    assert_eq!(rows(file), ["=1+1='x"]);
    assert_eq!(rows("key,value\n'=1,'x\n"), ["'=1='x"]);
}

#[test]
fn dumps_of_etcd_and_consul_are_read_as_they_are() {
    let etcd = r#"{"header":{"revision":3},"kvs":[{"key":"YQ==","version":1,"value":"MQ=="},
        {"key":"Yg==","mod_revision":3}],"count":2}"#;
    let consul = "[\n\t{\"key\": \"a\", \"flags\": 0, \"value\": \"MQ==\"},
        {\"key\": \"b\", \"flags\": 0, \"value\": \"\"}\n]\n";
    assert_eq!([rows(etcd), rows(consul)], [["a=1", "b="]; 2]);
    assert!(rows(r#"{"header":{"revision":1}}"#).is_empty() && rows("[]").is_empty());
    assert_eq!(
        rows("{\"key\":7,\"value\":1.10}\r\n\n{\"key\":\"o\",\"value\":{}}"),
        ["7=1.10", "o={}"]
    );
}

#[test]
fn json_that_holds_the_header_of_a_table_is_json() {
    assert_eq!(rows(exported(Format::Jsonl, b"k", b"a;key;value;b")), ["k=a;key;value;b"]);
}

#[test]
fn what_cannot_be_read_says_why_and_where() {
    for (file, words) in [
        (&b"name,price\na,1"[..], "columns `key` and `value`"),
        (
            b"key,value\na,1\nb,1,5\n",
            "no column: put quotes around text with a separator, in the row at or after line 3",
        ),
        (b"key,value\na,\"1\nb,2\n", "a quote is never closed"),
        (b"key,value\na,\xfc\n", "--charset"),
        (b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}", "line 2"),
        (b"{\"key\":\"!\",\"value\":\"\",\"encoding\":\"base64\"}", "the key is no base64"),
    ] {
        let why = records(file).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}

#[test]
fn fuzz_files_of_rows() {
    let seeds = [Format::Csv, Format::Jsonl].map(|format| exported(format, b"=k", b"\"v\",\n"));
    Target::new("files of rows", seeds).memory(|bytes| (1 << 20) + 512 * bytes).run(|input| {
        // As a value, any bytes come back from either format.
        for format in [Format::Csv, Format::Jsonl] {
            assert_eq!(
                records(&exported(format, b"k", input.bytes)).unwrap()[0].value,
                input.bytes
            );
        }
        input.decode(records).map_or_else(Taken::refused, |_| Taken::Read)
    });
}
