//! Tests the validation of complete configuration files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::*;
use crate::config::merge::Sources;

const GOOD: &str = r#"
[node]
name = "a"
[https]
cert = "a.crt"
key = "a.key"
[peer]
ca = "ca.crt"
cert = "a.crt"
key = "a.key"
seeds = ["a=localhost:7420", "b=localhost:7421"]
"#;

fn checked(text: &str) -> Result<(Config, Vec<String>), Problems> {
    let file = Some(("/etc/rdb/rdb.toml".into(), text.to_owned()));
    config(&Merged::from_sources(&Sources { file, ..Sources::default() }).unwrap())
}

fn with(lines: &str) -> Result<(Config, Vec<String>), Problems> {
    checked(&format!("{GOOD}{lines}"))
}

fn error_for(lines: &str) -> String {
    with(lines).unwrap_err().to_string()
}

#[test]
fn defaults_fill_what_the_file_leaves_out() {
    let (config, warnings) = checked(GOOD).unwrap();
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(config.node.data, std::env::current_dir().unwrap().join("rdb-data"));
    assert_eq!(config.node.seeds["a"], "localhost:7420");
    assert_eq!(config.node.settings, Settings::default());
    assert_eq!(config.node.founding_delay, Duration::from_secs(3));
    assert_eq!(config.peer.tls.key, Path::new("/etc/rdb/a.key"));
    assert_eq!(config.node.groups, 2);
    assert_eq!(config.node.timers.election_max, Duration::from_millis(800));
    assert_eq!(config.node.storage.map_bytes, 256 << 30);
    assert_eq!(config.server.value_bytes_max, limits::VALUE_BYTES_DEFAULT);
    assert_eq!(config.server.request_timeout, limits::REQUEST_TIMEOUT_DEFAULT);
    assert!((1..=4).contains(&config.workers));
    assert_eq!(
        config.log,
        Log { format: LogFormat::Text, level: setting::LOG_LEVEL.default.unwrap().to_owned() }
    );
}

#[test]
fn everything_missing_is_reported_at_once() {
    let problems = checked("").unwrap_err().to_string();
    for setting in ["node.name", "https.cert", "https.key", "peer.ca", "peer.cert", "peer.seeds"] {
        assert!(problems.contains(&format!("{setting} is not set")), "{problems}");
    }
    assert!(problems.contains("--peer-ca or RDB_PEER_CA"), "{problems}");
}

#[test]
fn timers_must_fit_each_other() {
    assert!(error_for("[raft]\nheartbeat = \"200ms\"").contains("raft.election_min: 400ms"));
    assert!(error_for("[raft]\nelection_max = \"400ms\"").contains("raft.election_max: 400ms"));
    assert!(error_for("[raft]\nheartbeat = \"0ms\"").contains("raft.heartbeat"));
    with("[raft]\nheartbeat = \"20ms\"\nelection_min = \"60ms\"\nelection_max = \"61ms\"").unwrap();
}

#[test]
fn limits_stay_in_their_bounds() {
    assert!(
        error_for("[limits]\nvalue_bytes_max = \"9MiB\"")
            .contains("9MiB must be between 1KiB and 8MiB")
    );
    assert!(error_for("[limits]\nrequest_timeout = \"11s\"").contains("at most 10s"));
    assert!(error_for("[cluster]\ngroups = 65").contains("65 must be between 0 and 64"));
    assert!(error_for("[storage]\ndisk_reserve = \"64MiB\"").contains("storage.disk_reserve"));
    assert!(error_for("[storage]\nmap_size = \"512MiB\"").contains("storage.snapshot_log_bytes"));
    with("[storage]\nmap_size = \"16MiB\"\nsnapshot_log_bytes = \"1MiB\"").unwrap();
    assert!(error_for("[log]\nlevel = \"a=b=c\"").contains("log.level"));
    with("[storage]\nsnapshot_log_bytes = \"4KiB\"\nlog_keep_entries = 0").unwrap();
}

#[test]
fn the_settings_of_a_new_cluster_stay_in_their_bounds() {
    let (config, _) = with("[cluster]\nreplicas = 3\nreplace_after = 'never'").unwrap();
    assert_eq!(config.node.settings, Settings { replicas: Some(3), replace_after_ms: None });
    assert!(error_for("[cluster]\nreplicas = 10").contains("10 must be between 1 and 9"));
    for wrong in ["999ms", "0s", "soon", ""] {
        assert!(error_for(&format!("[cluster]\nreplace_after = '{wrong}'")).contains("1s or more"));
    }
}

#[test]
fn an_upgrade_finishes_after_a_day_or_the_given_time_or_never() {
    let after = |text: &str| with(text).unwrap().0.node.finish_upgrade_after;
    assert_eq!(after(""), Some(Duration::from_secs(24 * 3600)));
    assert_eq!(after("[cluster]\nfinish_upgrade_after = '0s'"), Some(Duration::ZERO));
    assert_eq!(after("[cluster]\nfinish_upgrade_after = 'never'"), None);
    assert!(
        error_for("[cluster]\nfinish_upgrade_after = 'soon'").contains("`never` or a duration")
    );
}

#[test]
fn a_node_must_be_one_of_its_seeds() {
    let problems = checked(&GOOD.replace("name = \"a\"", "name = \"c\"")).unwrap_err().to_string();
    assert!(problems.contains("node.name: `c` is not in peer.seeds (a, b)"), "{problems}");
    let problems = checked(&GOOD.replace("b=localhost:7421", "b=localhost")).unwrap_err();
    assert!(problems.to_string().contains("`b=localhost` is not name=host:port"), "{problems}");
    let problems = checked(&GOOD.replace("b=", "a=")).unwrap_err().to_string();
    assert!(problems.contains("repeats"), "{problems}");
}

#[test]
fn likely_mistakes_are_warnings() {
    let listen = "[https]\nlisten = \"0.0.0.0:40000\"";
    let (_, warnings) = checked(&GOOD.replace("[https]", listen)).unwrap();
    assert!(warnings.iter().any(|warning| warning.contains("port 40000")), "{warnings:?}");
    let plain = "[https]\nplain = true\nlisten = \"0.0.0.0:8080\"";
    let (config, warnings) = checked(&GOOD.replace("[https]", plain)).unwrap();
    assert!(config.https.tls.is_none());
    assert_eq!(warnings.len(), 2, "{warnings:?}");
}

#[test]
fn world_readable_keys_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["a.crt", "a.key", "ca.crt"] {
        fs::write(dir.path().join(name), "").unwrap();
    }
    let (mut config, _) = checked(GOOD).unwrap();
    let within = |path: &Path| dir.path().join(path.file_name().unwrap());
    let tls = Files {
        ca_bundle: config.peer.tls.ca_bundle.as_deref().map(within),
        chain: within(&config.peer.tls.chain),
        key: within(&config.peer.tls.key),
        client_only_ca: None,
    };
    config.https.tls = Some(tls.clone());
    config.peer.tls = tls;

    let key = &config.peer.tls.key;
    fs::set_permissions(key, fs::Permissions::from_mode(0o640)).unwrap();
    files(&config).unwrap();
    fs::set_permissions(key, fs::Permissions::from_mode(0o604)).unwrap();
    let problems = files(&config).unwrap_err().to_string();
    assert!(problems.contains("peer.key") && problems.contains("chmod 600"), "{problems}");
    assert!(problems.contains("defaultMode: 0440"), "{problems}");
    fs::remove_file(key).unwrap();
    assert!(files(&config).unwrap_err().to_string().contains("https.key: cannot open"));
}

#[test]
fn invalid_node_names_and_unknown_log_levels_are_rejected() {
    for name in ["1", "db.1"] {
        let text = GOOD.replace("\"a\"", &format!("\"{name}\"")).replace("a=", &format!("{name}="));
        let problems = checked(&text).unwrap_err().to_string();
        assert!(problems.contains("must also be valid in a certificate"), "{problems}");
    }
    assert!(error_for("[log]\nlevel = \"warning\"").contains("unknown level `warning`; use warn"));
}

#[test]
fn etcd_listeners_have_a_collection_an_address_and_tls() {
    let listen = "['0.0.0.0:2379', 'a=b=http://127.0.0.1:2381', 'a=b=[::1]:2381']";
    let (config, warnings) = with(&format!("[etcd]\nlisten = {listen}")).unwrap();
    assert_eq!((warnings.len(), config.etcd.optional), (0, false));
    let listeners = config.etcd.listeners.iter();
    assert_eq!(
        Vec::from_iter(
            listeners.map(|it| format!("{} {} {}", it.collection, it.address, it.is_tls))
        ),
        ["etcd 0.0.0.0:2379 true", "a=b 127.0.0.1:2381 false", "a=b [::1]:2381 true"]
    );
}

#[test]
fn invalid_etcd_listeners_are_rejected_with_a_remedy() {
    let long = format!("'{}=0.0.0.0:2379'", "n".repeat(limits::COLLECTION_NAME_BYTES_MAX + 1));
    for (entries, remedy) in [
        ("'db1.example:2379'", "expected [COLLECTION=][http://]IP:PORT"),
        ("'127.0.0.1:0'", "a port from 1 to 65535"),
        ("'https://0.0.0.0:2379'", "omit https://"),
        ("'http://0.0.0.0:2379'", "listen on 127.0.0.1, or omit http://"),
        ("'=0.0.0.0:2379'", "omit `COLLECTION=`"),
        ("'events =0.0.0.0:2379'", "no spaces around it"),
        (&long, "name must have 1 to"),
        ("'0.0.0.0:2379', '127.0.0.1:2379'", "give each its own port"),
        ("'127.0.0.1:2379', 'events=127.0.0.2:2379'", "give each its own port"),
        ("'[::]:8080'", "https.listen uses port 8080 too"),
        ("'127.0.0.1:7402'", "peer.listen uses port 7402 too"),
    ] {
        let error = error_for(&format!("[etcd]\nlisten = [{entries}]"));
        assert!(error.starts_with("etcd.listen: `") && error.contains(remedy), "{error}");
    }
}

#[test]
fn the_etcd_listeners_of_a_node_without_tls_stay_on_loopback() {
    let plain = GOOD.replace("[https]", "[https]\nplain = true");
    let listening = |address| checked(&format!("{plain}[etcd]\nlisten = ['{address}']"));
    assert!(!listening("127.0.0.1:2379").unwrap().0.etcd.listeners[0].is_tls);
    let error = listening("0.0.0.0:2379").unwrap_err().to_string();
    assert!(error.contains("turn off https.plain"), "{error}");
}

#[test]
fn etcd_plaintext_allows_http_beyond_loopback_and_leaves_other_listeners_alone() {
    let text = "[etcd]\nlisten = ['http://0.0.0.0:2379', '0.0.0.0:2381']";
    assert!(error_for(text).contains("needs etcd.plaintext = true"));
    let listeners = with(&format!("{text}\nplaintext = true")).unwrap().0.etcd.listeners;
    assert!(!listeners[0].is_tls && listeners[1].is_tls);
}

#[test]
fn backup_paths_are_relative_to_the_file_and_urls_are_not() {
    assert!(checked(GOOD).unwrap().0.backup.is_none());
    let backup = |lines: &str| with(&format!("[backup]\n{lines}")).unwrap().0.backup.unwrap();
    let local = backup("to = 'backups'");
    assert_eq!(local.to.to_string(), "/etc/rdb/backups");
    assert_eq!(local.periods.every, Duration::from_hours(1));
    assert_eq!(local.retention, Some(archive::Retention { keep_last: 24, keep_daily: 14 }));
    let bucket = backup("to = 's3://bucket/prod'\ns3_credentials = 's3.env'");
    assert_eq!(bucket.to.to_string(), "s3://bucket/prod");
    assert_eq!(bucket.s3.credentials, archive::Credentials::File("/etc/rdb/s3.env".into()));
}

#[test]
fn backup_settings_that_would_lose_or_expose_data_are_rejected() {
    let data = std::env::current_dir().unwrap().join("other/../rdb-data/backups");
    let inside = format!("to = '{}'", data.display());
    let plain = "to = 's3://bucket'\ns3_endpoint = 'http://s3.example'";
    for (lines, expected) in [
        ("every = '4s'", "backup.every: must be 5s"),
        ("offset = '3h'", "backup.offset: must be less than backup.every (1h)"),
        ("keep_last = 0", "backup.keep_last: 0 must be between 1"),
        (inside.as_str(), "backup.to: must be outside node.data_dir"),
        (plain, "backup.s3_endpoint"),
    ] {
        let error = error_for(&format!("[backup]\n{lines}"));
        assert!(error.contains(expected), "{error}");
    }
    let recipient = archive::testing::KeyPair::generate().recipient;
    with(&format!("[backup]\n{plain}\nrecipients = ['{recipient}']")).unwrap();
}

#[test]
fn initial_members_are_names_without_addresses() {
    let (config, _) = with("[cluster]\ninitial_members = ['a', 'c']").unwrap();
    assert_eq!(config.node.initial_members, ["a", "c"]);
    let error = error_for("[cluster]\ninitial_members = ['a=localhost:7420']");
    assert!(error.contains("is not a node name"), "{error}");
}
