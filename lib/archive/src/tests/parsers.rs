//! Tests and fuzzes the parsers of settings, names, records, keys and responses.

use std::fmt::Display;

use api::backup::BackupId;
use fuzz::{Taken, Target};

use crate::listing::check_record;
use crate::record::{backup_name, time_in_name};
use crate::s3::credentials::Keys;
use crate::s3::error::from_response;
use crate::testing::KeyPair;
use crate::{
    Credentials, Endpoint, ErrorKind, Identities, Location, Recipient, S3Options, parse_time,
};

const TAKEN_MS: u64 = 1_799_143_200_000;
const NAME: &str = "rdb-20270105T100000.000Z-3f3f3f3f.backup.age";

/// Later releases must still read this record.
const RECORD: &str = r#"{"id": "3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f3f", "format": 2,
    "cluster": "07070707070707070707070707070707", "taken_ms": 1799143200000, "rights": true,
    "collections": 1, "rows": 2, "bytes": 3, "leases": 4, "requests": 5,
    "file_bytes": 6, "sha256": "00", "scheduled": true, "unknown_field": 7}"#;

/// A key pair that protects nothing.
const PUBLIC_KEY: &str = "age1us4kdhlrgtfgh9mwesv6879ca4tda24s6kn86vl6rpn3ntnqr54qycxevz";
const PRIVATE_KEY: &str =
    "AGE-SECRET-KEY-18U7TPRXCR2ZYLVZQQ2R67MM2HXYX7KVG8YJ32025JY6FC2MAGDYQC8VPLM";

const KEY_FILES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=\nAWS_SESSION_TOKEN=\nAWS_REGION=x",
    "# keys\r\nexport AWS_ACCESS_KEY_ID=\"id\"\r\nexport AWS_SECRET_ACCESS_KEY='a/b='\r\n",
    "[default]\naws_access_key_id = id\naws_secret_access_key = a/b=\n",
];

const RESPONSE: &str = "<Error><Code>ExpiredToken</Code><Message>The token has\nexpired.</Message>\
    <Token-0>hunter2</Token-0></Error>";

#[test]
fn locations_are_paths_or_s3_urls() {
    for (text, file) in [
        ("s3://bucket", "s3://bucket/file"),
        ("S3://bucket/a b/100%/", "s3://bucket/a b/100%/file"),
        ("/var/backups/", "/var/backups/file"),
        ("./odd://name", "./odd://name/file"),
    ] {
        assert_eq!(text.parse::<Location>().unwrap().join("file").to_string(), file);
    }
    for text in ["", "s3://", "s3:/bucket", "s3://../a", "s3://b/a//c", "s3://b/../c", "gs://b"] {
        assert_eq!(text.parse::<Location>().unwrap_err().kind(), ErrorKind::Invalid, "{text}");
    }
}

#[test]
fn errors_do_not_repeat_a_misplaced_secret() {
    let messages = [
        "s3://id:hunter2/x@bucket/prod".parse::<Location>().unwrap_err().to_string(),
        "s3://bucket/prod?secret=hunter2".parse::<Location>().unwrap_err().to_string(),
        "https://id:hunter2@host/prod".parse::<Location>().unwrap_err().to_string(),
        "https://id:hunter2@host".parse::<Endpoint>().unwrap_err().to_string(),
        "id:hunter2/x".parse::<Credentials>().unwrap_err().to_string(),
        Keys::parse("AWS_ACCESS_KEY_ID=hunter2\nhunter2").err().unwrap(),
        PRIVATE_KEY.parse::<Recipient>().unwrap_err().to_string(),
        PRIVATE_KEY[3..].parse::<Recipient>().unwrap_err().to_string(),
        Identities::load(&[PRIVATE_KEY.into()]).unwrap_err().to_string(),
        Identities::parse(&PRIVATE_KEY[..70]).unwrap_err(),
        format!("{:?}", Identities::parse(PRIVATE_KEY).unwrap()),
    ];
    for text in messages {
        assert!(!text.contains("hunter2") && !text.contains(&PRIVATE_KEY[20..30]), "{text}");
    }
}

#[test]
fn an_error_response_is_reduced_to_its_code_and_message() {
    let error = from_response(400, RESPONSE);
    assert_eq!(error.to_string(), "HTTP 400: ExpiredToken: The token has expired");
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert_eq!(from_response(403, "<Code>QuotaExceeded</Code>").kind(), ErrorKind::Full);
    assert_eq!(from_response(502, "<html>proxy</html>").to_string(), "HTTP 502");
}

#[test]
fn plain_http_needs_loopback_or_recipients() {
    let recipients = [KeyPair::generate().recipient];
    for (url, is_private) in [
        ("https://s3.example", true),
        ("http://127.0.0.1:9000", true),
        ("http://[::1]", true),
        ("http://localhost", true),
        ("HTTP://s3.example", false),
        ("http://127.0.0.1.example", false),
    ] {
        let options = S3Options { endpoint: Some(url.parse().unwrap()), ..S3Options::default() };
        assert_eq!(options.check_upload(&[]).is_ok(), is_private, "{url}");
        options.check_upload(&recipients).unwrap();
    }
}

#[test]
fn a_credentials_file_must_have_exactly_one_pair_of_keys() {
    for text in KEY_FILES {
        let Keys { id, secret, token } = Keys::parse(text).unwrap();
        assert_eq!((id.as_str(), secret.as_str(), token), ("id", "a/b=", None));
    }
    for (text, reason) in [
        ("", "AWS_ACCESS_KEY_ID is not set"),
        ("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=", "AWS_SECRET_ACCESS_KEY is not set"),
        (KEY_FILES[2].repeat(2).as_str(), "line 5 sets AWS_ACCESS_KEY_ID a second time"),
    ] {
        assert_eq!(Keys::parse(text).err().unwrap(), reason);
    }
}

#[test]
fn names_have_the_time_and_the_start_of_the_id() {
    assert_eq!(backup_name(TAKEN_MS, BackupId([0x3f; 16]), true), NAME);
    assert_eq!(time_in_name(NAME), Some(TAKEN_MS));
    for foreign in [format!("{NAME}.old"), NAME.replace("3f", "3F"), NAME.replace(".000", "")] {
        assert_eq!(time_in_name(&foreign), None, "{foreign}");
    }
}

#[test]
fn a_time_needs_a_zone_and_includes_its_whole_second() {
    assert_eq!(parse_time("2027-01-05T10:00:00.000Z"), Ok(TAKEN_MS));
    assert_eq!(parse_time("2027-01-05T11:00:00+01:00"), Ok(TAKEN_MS + 999));
    for text in ["2027-01-05T10:00:00", "2027-01-05", "1969-01-01T00:00:00Z"] {
        parse_time(text).unwrap_err();
    }
}

/// Fuzzes a parser of text, and checks each value that it accepts.
fn run_fuzzer<T, E: Display>(
    name: &'static str,
    seeds: &[&str],
    parse: fn(&str) -> Result<T, E>,
    check: fn(T),
) {
    let target = Target::new(name, seeds.iter().copied()).memory(|bytes| (64 << 10) + 128 * bytes);
    target.run(|input| {
        let parsed = input.decode(|bytes| parse(&String::from_utf8_lossy(bytes)));
        parsed.map(check).map_or_else(Taken::refused, |()| Taken::Read)
    });
}

#[test]
fn fuzz_backup_locations() {
    run_fuzzer("locations", &["s3://bucket/a/b", "/var/x"], str::parse::<Location>, |location| {
        assert_eq!(location.to_string().parse(), Ok(location));
    });
    run_fuzzer("endpoints", &["https://[::1]:9000/s3"], str::parse::<Endpoint>, |endpoint| {
        assert!(!endpoint.to_string().contains('@'));
    });
}

#[test]
fn fuzz_backup_names_and_records() {
    let name = |text: &str| time_in_name(text).map(|_| text.len()).ok_or("foreign");
    run_fuzzer("names", &[NAME], name, |length| assert!(length <= NAME.len()));
    let record = |text: &str| check_record(NAME, 6, text.as_bytes());
    run_fuzzer("records", &[RECORD], record, |stored| {
        let json = serde_json::to_vec(&stored.record).unwrap();
        assert_eq!(check_record(NAME, 6, &json), Ok(stored));
    });
    run_fuzzer("times", &["2027-01-05T11:00:00.5+01:00"], parse_time, drop);
}

#[test]
fn fuzz_backup_keys() {
    run_fuzzer("identities", &[PRIVATE_KEY], Identities::parse, drop);
    run_fuzzer("recipients", &[PUBLIC_KEY], str::parse::<Recipient>, |recipient| {
        assert_eq!(recipient.to_string(), PUBLIC_KEY);
    });
    run_fuzzer("credentials", &KEY_FILES, Keys::parse, |keys| {
        assert!(!keys.id.is_empty() && !keys.secret.is_empty());
    });
}

#[test]
fn fuzz_s3_error_responses() {
    let explain = |body: &str| Ok::<_, String>(from_response(400, body).to_string());
    run_fuzzer("S3 errors", &[RESPONSE], explain, |message| {
        assert!(message.len() < 500 && !message.contains(char::is_control));
    });
}

#[test]
fn a_comment_after_a_credential_is_not_part_of_it() {
    for (value, secret) in
        [("s # prod", "s"), ("s\t#a #b", "s"), ("s#1", "s#1"), ("'s #1' # prod", "s #1")]
    {
        let text = format!("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY={value}\n");
        assert_eq!(Keys::parse(&text).unwrap().secret, secret);
    }
}
