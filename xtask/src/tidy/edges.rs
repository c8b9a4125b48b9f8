//! Checks which crate depends on which.
//!
//! Dependencies point strictly downwards. A new edge in this table is a
//! decision of its own: it comes with an ADR under docs/adr.

use serde_json::Value;

use crate::finding::Finding;
use crate::metadata::{list, text};

/// One crate and its allowed dependencies.
struct Crate {
    name: &'static str,
    /// Our crates it may use.
    uses: &'static [&'static str],
    /// Our crates that only its tests may use.
    tests_use: &'static [&'static str],
}

/// Every crate of the workspace, bottom up.
const CRATES: [Crate; 40] = [
    Crate { name: "fuzz", uses: &[], tests_use: &[] },
    Crate { name: "pki", uses: &[], tests_use: &[] },
    Crate { name: "failpoints", uses: &[], tests_use: &[] },
    Crate { name: "api", uses: &["failpoints"], tests_use: &["fuzz"] },
    Crate { name: "runtime", uses: &["api"], tests_use: &[] },
    Crate { name: "text", uses: &[], tests_use: &[] },
    Crate { name: "bbolt", uses: &[], tests_use: &["fuzz"] },
    Crate { name: "backup", uses: &["api", "bbolt"], tests_use: &["fuzz"] },
    Crate { name: "dial", uses: &[], tests_use: &[] },
    Crate { name: "archive", uses: &["api", "backup", "dial", "text"], tests_use: &["fuzz"] },
    Crate { name: "certificates", uses: &["text"], tests_use: &["fuzz", "pki"] },
    Crate { name: "cli", uses: &["api", "archive"], tests_use: &[] },
    Crate { name: "linger", uses: &[], tests_use: &[] },
    Crate { name: "platform", uses: &[], tests_use: &[] },
    Crate { name: "disk", uses: &["api", "failpoints", "platform"], tests_use: &[] },
    Crate { name: "space", uses: &["api", "disk", "failpoints"], tests_use: &[] },
    Crate { name: "fitness", uses: &["api", "failpoints"], tests_use: &[] },
    Crate { name: "wal", uses: &["api", "disk", "failpoints", "runtime"], tests_use: &["fuzz"] },
    Crate {
        name: "state",
        uses: &["api", "disk", "failpoints", "runtime", "space"],
        tests_use: &["fuzz", "wal"],
    },
    Crate {
        name: "raft",
        uses: &[
            "api",
            "certificates",
            "dial",
            "disk",
            "failpoints",
            "fitness",
            "runtime",
            "space",
            "state",
            "wal",
        ],
        tests_use: &["fuzz", "pki"],
    },
    Crate {
        name: "node",
        uses: &["api", "disk", "failpoints", "fitness", "raft", "runtime", "space", "state", "wal"],
        tests_use: &[],
    },
    Crate {
        name: "control",
        uses: &[
            "api",
            "archive",
            "backup",
            "disk",
            "failpoints",
            "node",
            "raft",
            "runtime",
            "space",
            "state",
            "wal",
        ],
        tests_use: &[],
    },
    Crate {
        name: "server",
        uses: &["api", "certificates", "linger", "platform", "runtime"],
        tests_use: &["fake", "fuzz", "pki"],
    },
    Crate { name: "fake", uses: &["api", "server"], tests_use: &[] },
    Crate {
        name: "client",
        uses: &["api", "dial", "failpoints"],
        tests_use: &["certificates", "fake", "fuzz", "pki", "server"],
    },
    Crate {
        name: "gateway",
        uses: &["api", "certificates", "dial", "linger", "runtime"],
        tests_use: &["server"],
    },
    Crate {
        name: "rdb",
        uses: &[
            "api",
            "archive",
            "backup",
            "certificates",
            "cli",
            "client",
            "control",
            "disk",
            "gateway",
            "platform",
            "node",
            "raft",
            "runtime",
            "server",
            "state",
            "text",
            "wal",
        ],
        tests_use: &["fake", "fuzz", "pki"],
    },
    Crate { name: "load", uses: &[], tests_use: &[] },
    Crate { name: "job", uses: &["platform"], tests_use: &[] },
    Crate { name: "records", uses: &["api", "text"], tests_use: &["fuzz"] },
    Crate {
        name: "rdbctl",
        uses: &[
            "api", "archive", "backup", "cli", "client", "dial", "job", "load", "records", "text",
        ],
        tests_use: &["fake", "server"],
    },
    Crate { name: "legacy", uses: &["api", "cli", "disk", "platform", "text"], tests_use: &[] },
    Crate { name: "oracle", uses: &[], tests_use: &[] },
    Crate {
        name: "sim",
        uses: &[
            "api",
            "archive",
            "backup",
            "control",
            "disk",
            "failpoints",
            "fitness",
            "oracle",
            "node",
            "raft",
            "runtime",
            "state",
            "wal",
        ],
        tests_use: &[],
    },
    Crate {
        name: "tests",
        uses: &[
            "api", "archive", "backup", "client", "disk", "pki", "raft", "server", "state", "wal",
        ],
        tests_use: &[],
    },
    Crate {
        name: "chaos",
        uses: &["api", "backup", "oracle", "failpoints", "tests"],
        tests_use: &[],
    },
    Crate {
        name: "bench",
        uses: &["api", "archive", "load", "client", "disk", "tests"],
        tests_use: &[],
    },
    Crate { name: "smoke", uses: &[], tests_use: &["tests"] },
    Crate {
        name: "features",
        uses: &["api", "chaos", "failpoints", "fake", "fuzz", "legacy", "rdb", "rdbctl", "sim"],
        tests_use: &[],
    },
    Crate { name: "xtask", uses: &[], tests_use: &[] },
];

/// External crates that only some workspace crates may depend on, and why.
const OWNED: [(&str, &[&str], &str); 7] = [
    (
        "heed",
        &["disk", "wal", "state", "bench"],
        "disk opens LMDB, wal and state own its tables, and bench measures it",
    ),
    ("openraft", &["wal", "state", "raft", "tests"], "its API is unstable, so few crates use it"),
    ("axum", &["server"], "HTTP ends at the server"),
    ("age", &["archive"], "one crate handles the keys of backups"),
    ("object_store", &["archive"], "other crates see S3 only as a destination"),
    ("encoding_rs", &["text"], "one crate decides how bytes become text"),
    ("encoding_rs_rw", &["text"], "one crate decides how bytes become text"),
];

/// Checks what the manifests say against the tables.
pub(crate) fn check(metadata: &Value, findings: &mut Vec<Finding>) {
    for package in list(metadata, "packages") {
        let name = text(package, "name");
        let Some(place) = CRATES.iter().find(|place| place.name == name) else {
            let message = format!("crate `{name}` has no place in xtask/src/tidy/edges.rs");
            findings.push(Finding::in_file("Cargo.toml", message));
            continue;
        };
        for dependency in list(package, "dependencies") {
            edge(place, dependency, findings);
        }
    }
}

fn edge(place: &Crate, dependency: &Value, findings: &mut Vec<Finding>) {
    let to = text(dependency, "name");
    let ours = dependency.get("path").is_some_and(Value::is_string);
    let for_tests = text(dependency, "kind") == "dev";
    let allowed = place.uses.contains(&to)
        || (for_tests && place.tests_use.contains(&to))
        || to == place.name;
    let manifest = format!("{} (manifest)", place.name);
    if ours && !allowed {
        let message = format!("`{}` must not depend on `{to}`", place.name);
        findings.push(Finding::in_file(&manifest, message));
    }
    for (owned, owners, why) in OWNED {
        if to == owned && !owners.contains(&place.name) {
            let message = format!("`{to}` belongs to {}: {why}", owners.join(", "));
            findings.push(Finding::in_file(&manifest, message));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn messages(name: &str, dependency: &Value) -> Vec<String> {
        let metadata = json!({"packages": [{"name": name, "dependencies": [dependency]}]});
        let mut findings = Vec::new();
        check(&metadata, &mut findings);
        findings.into_iter().map(|finding| finding.message).collect()
    }

    #[test]
    fn edges_point_downwards() {
        let ours = |name| json!({"name": name, "path": "/r", "kind": null});
        assert_eq!(messages("raft", &ours("wal")), [""; 0]);
        assert_eq!(messages("wal", &ours("state")), ["`wal` must not depend on `state`"]);
        assert_eq!(messages("api", &ours("shard")), ["`api` must not depend on `shard`"]);
    }

    #[test]
    fn tests_may_use_what_the_table_grants_them() {
        let dev = |name| json!({"name": name, "path": "/r", "kind": "dev"});
        assert_eq!(messages("state", &dev("wal")), [""; 0]);
        assert_eq!(messages("wal", &dev("raft")).len(), 1);
    }

    #[test]
    fn outside_crates_stay_with_their_owners() {
        let outside = |name| json!({"name": name, "kind": null});
        assert_eq!(messages("disk", &outside("heed")), [""; 0]);
        assert_eq!(messages("raft", &outside("heed")).len(), 1);
        assert_eq!(messages("server", &outside("openraft")).len(), 1);
        assert_eq!(messages("server", &outside("bytes")), [""; 0]);
    }

    #[test]
    fn a_crate_without_a_place_is_found() {
        assert_eq!(messages("new", &json!({"name": "bytes"})).len(), 1);
    }

    #[test]
    fn the_table_itself_points_downwards() {
        for (height, place) in CRATES.iter().enumerate() {
            for used in place.uses.iter().chain(place.tests_use) {
                let below = CRATES.iter().take(height).any(|lower| lower.name == *used);
                // The server's own tests run it on the node that `fake` provides.
                let is_exception = (place.name, *used) == ("server", "fake");
                assert!(below || is_exception, "{} uses {used}", place.name);
            }
        }
    }
}
