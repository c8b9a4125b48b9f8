//! `rdbctl import` restores what `export` wrote, also after either was interrupted.

use std::fs;

use tests::{Cluster, Options};

use crate::backup::fill;

#[tokio::test(flavor = "multi_thread")]
async fn any_row_survives_both_formats_and_an_interrupted_export_or_import() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    fill(&cluster, 3_000);
    for (key, value) in
        [("%FF", &b"\0\xfe"[..]), ("empty", b""), ("=1", b"\"a\",\r\n"), ("q", b"'\n")]
    {
        let path = format!("/v1/kv/odd%20one/{key}");
        assert!(cluster.node(0).client.request("PUT", &path, value).await.unwrap().status < 300);
    }
    let all = cluster.shell("rdbctl export").ok();
    assert_eq!(all.lines().count(), 3_004);
    for name in ["rows.jsonl", "rows.csv"] {
        cluster.shell(&format!("rdbctl export --file {name}")).ok();
        let file = cluster.root().join(name);
        let whole = fs::read(&file).unwrap();
        for length in [0, 20, 150, whole.len() / 2, whole.len()] {
            fs::remove_file(&file).unwrap();
            fs::write(file.with_added_extension("partial"), &whole[..length]).unwrap();
            cluster.shell(&format!("rdbctl export --file {name} --resume")).ok();
            assert!(fs::read(&file).unwrap() == whole, "{name} from byte {length}");
        }
        for collection in ["still", "odd one"] {
            cluster.library().drop_collection(collection).await.unwrap();
        }
        let import = |flags| cluster.shell(&format!("rdbctl import {name} {flags}")).ok();
        assert_eq!(import("--dry-run"), "dry run: would import 3004 rows\n");
        assert_eq!(import("--skip 3000"), "imported 4 rows\n");
        assert_eq!(cluster.shell("rdbctl export").ok().lines().count(), 4);
        assert_eq!(import(""), "imported 3004 rows\n");
        assert!(cluster.shell("rdbctl export").ok() == all, "{name}");
    }
    let broken = r"printf 'key,value\na,1\n,2\n' >broken.csv; rdbctl import broken.csv -c new";
    cluster.shell(broken).fails(2, "line 3");
    cluster.shell("rdbctl export new").fails(3, "no collection");
    let odd = r"printf 'collection,key,value\n.,a,\n.,b,2\nst\till,c,3\n' | gzip | rdbctl import";
    assert_eq!(cluster.shell(odd).ok(), "imported 3 rows\n");
    let exported = cluster.shell("rdbctl export").ok();
    assert_eq!(exported.lines().count(), 3_007);
    assert!(exported.starts_with(r#"{"collection":".","key":"a","value":"","#));
    cluster.node(0).kill();
    let gone = format!("RDBCTL_ENDPOINTS={}", cluster.node(0).client.base());
    let lost = cluster.shell(&format!("{gone} rdbctl import rows.csv --skip 7 --timeout 1s"));
    assert!(lost.code != Some(0) && lost.err.contains("continue with --skip 7"), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_gets_all_rows_unless_it_sets_a_limit() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.shell("(echo key,value; seq 12000 | sed 's/.*/row&,v/') | rdbctl import -c c").ok();

    for command in ["scan c", "scan c -o json", "list c -o plain", "find c v -o ndjson"] {
        let rows = |flags| {
            let printed = cluster.shell(&format!("rdbctl {command} {flags}")).ok();
            printed.split("row").filter(|rest| rest.starts_with(char::is_numeric)).count()
        };
        assert_eq!([rows(""), rows("--limit 7")], [12_000, 7], "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_keeps_layouts_unless_the_import_chooses_one() {
    let cluster = tests::Cluster::start_with(tests::Options::default().nodes(1)).await;
    cluster.shell("rdbctl collections create o --ordered && rdbctl put o k v").ok();
    cluster.shell("rdbctl put h k v").ok();
    let layouts = async || {
        let all = cluster.library().collections().await.unwrap();
        Vec::from_iter(all.iter().map(|it| it.layout.name())).join(" ")
    };

    for file in ["all.jsonl", "all.csv"] {
        cluster.shell(&format!("rdbctl export --file {file}")).ok();
        for (flag, expected) in [("--layout hashed", "hashed hashed"), ("", "hashed ordered")] {
            cluster.shell("for name in h o; do rdbctl collections drop $name --yes; done").ok();
            cluster.shell(&format!("rdbctl import {file} {flag}")).ok();
            assert_eq!(layouts().await, expected, "{file} {flag}");
            if !flag.is_empty() {
                cluster.shell(&format!("rdbctl import {file}")).fails(6, "--layout hashed");
            }
        }
    }
}
