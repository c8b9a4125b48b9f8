//! The table of all steps of CI and of the release check.
//!
//! Commands run in `sh`, with these variables:
//!
//! * `BIN`: the folder with the optimized programs. A step that uses it runs after `build`.
//! * `SEED`, `TURN`: numbers that follow from the commit, so that a failure can be repeated.

use super::step::Lane::{Clusters, First, Lints, Simulations};
use super::step::{Need, Step};
use crate::setup::Toolset::{self, Cluster, Faults, Nextest, Protoc};

const ENGINE: Need = Need { what: "a container engine", probe: "docker version" };
const DEBIAN: Need = Need { what: "Debian's packages", probe: "dpkg-deb --version" };
const NAMESPACES: Need = Need { what: "user namespaces", probe: "unshare -rm true" };
const KUBERNETES_NODE: Need =
    Need { what: "root on Debian with cgroup v1", probe: "tests/kubernetes/kubernetes.sh check" };

const CONTAINER_TOOLS: &[Toolset] = &[Nextest, Protoc, Toolset::Containers];
const CLUSTER_TOOLS: &[Toolset] = &[Nextest, Protoc, Cluster];

/// The crates of the programs, and the settings of their build.
const PRODUCT: &[&str] = &[
    "api/",
    "client/",
    "cmd/",
    "control/",
    "fitness/",
    "gateway/",
    "lib/",
    "node/",
    "raft/",
    "server/",
    "space/",
    "state/",
    "wal/",
    "Cargo.",
    ".cargo/",
    "rust-toolchain",
];

/// The crates that run in the simulation.
const SIMULATED: &[&str] = &[
    "api/", "control/", "fitness/", "lib/", "node/", "raft/", "space/", "state/", "wal/", "Cargo.",
];

/// The files that build, start and check nodes. They can affect every step that runs the programs.
pub(super) const HARNESS: &[&str] =
    &[".config/", "deploy/", "generateCerts.sh", "startupDev.sh", "stopDev.sh", "tests/", "xtask/"];

/// The files that decide which crates a build has. A crate's new dependency changes the lock file.
const DEPENDENCIES: &[&str] = &["Cargo.", ".cargo/", "deny.toml", "tests/features/"];

/// Three steps run the blocks of this page.
const UPGRADE_PAGE: &str = "docs/operations/upgrade.md";

/// The steps of each lane run in this order.
pub(super) const STEPS: &[Step] = &[
    Step::new(First, "test", "cargo xtask test").about("the basic tests").minutes(17),
    Step::new(First, "build", "cargo xtask build")
        .about("the optimized programs")
        .minutes(11)
        .on_demand(),
    Step::new(Clusters, "cluster", "cargo xtask test --profile cluster")
        .about("real clusters under faults, with HAProxy, etcd and Prometheus")
        .tools(CLUSTER_TOOLS)
        .timeout_minutes(45)
        .minutes(15)
        .in_turn(0)
        .required_by(PRODUCT)
        // Its tests run the manual, and the shipped configurations.
        .own_files(&["tests/cluster/", "README.md", "docs/guides/", "docs/operations/"])
        .affected_by(&["docs/reference/", "Makefile"]),
    // The limits allow for building the releases from the repository's history.
    Step::new(Clusters, "upgrade", "cargo xtask test --profile upgrade")
        .about("the upgrade from the previous release, and the way back")
        .tools(CLUSTER_TOOLS)
        .timeout_minutes(60)
        .minutes(2)
        .in_turn(4)
        .required_by(PRODUCT)
        .own_files(&["tests/cluster/tests/releases", "tests/cluster/src/released.rs"]),
    Step::new(Clusters, "releases", "cargo xtask test --profile releases")
        .about("the upgrades from earlier releases")
        .tools(CLUSTER_TOOLS)
        .timeout_minutes(90)
        .minutes(6)
        .in_turn(4)
        .own_files(&["api/src/version.rs", "state/src/format/", "tests/cluster/tests/releases"])
        .affected_by(PRODUCT),
    Step::new(
        Simulations,
        "scenarios",
        "cargo xtask test --profile scenarios scenario:: same_seed",
    )
    .about("all simulated scenarios")
    .tools(&[Nextest])
    .minutes(8)
    .in_turn(0)
    .own_files(&["tests/sim/"])
    .affected_by(SIMULATED),
    Step::new(Simulations, "sim", ".ci/idle cargo xtask sim --seeds 8 --ticks 15000 --base $SEED")
        .about("simulations with the regression seeds, and new ones")
        .minutes(5)
        .in_turn(1)
        .own_files(&["tests/sim/", "tests/oracle/"])
        .affected_by(SIMULATED),
    Step::new(Simulations, "seeds", "cargo xtask test --profile scenarios -E 'test(/^seed::/)'")
        .about("long simulations with fixed seeds")
        .tools(&[Nextest])
        .minutes(8)
        .in_turn(8)
        .own_files(&["tests/sim/tests/main.rs"])
        .affected_by(SIMULATED),
    Step::new(Simulations, "bugs", ".ci/idle cargo xtask bugs --rotate 2 --turn $TURN")
        .about("that the tests catch injected bugs")
        .minutes(3)
        .in_turn(1)
        .own_files(&["lib/failpoints/src/injected_bug.rs", "xtask/src/bugs"])
        .affected_by(SIMULATED),
    Step::new(Clusters, "crashes", "cargo xtask crashes --seed $SEED")
        .about("a kill at every crash point")
        .tools(&[Faults])
        .minutes(4)
        .in_turn(3)
        .own_files(&["wal/src/", "state/src/store/", "lib/disk/src/", "lib/failpoints/src/crash"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "chaos", "cargo xtask chaos --seconds 120 --seed $SEED")
        .about("random faults on real nodes")
        .tools(&[Faults])
        .minutes(5)
        .in_turn(3)
        .own_files(&["tests/chaos/", "raft/src/consensus/", "raft/src/replication/"])
        .affected_by(PRODUCT),
    Step::new(
        Clusters,
        "containers",
        "cargo xtask test --profile containers promises --no-capture",
    )
    .about("the container deployment")
    .tools(CONTAINER_TOOLS)
    .needing(ENGINE)
    .minutes(8)
    .in_turn(2)
    .own_files(&[
        "startupDev.sh",
        "stopDev.sh",
        "deploy/docker-",
        "deploy/Dockerfile",
        "deploy/single-etcd.yml",
        "docs/operations/",
        "tests/cluster/compose/",
    ])
    .affected_by(PRODUCT),
    Step::new(Clusters, "container-backups", "cargo xtask test --profile containers backups::")
        .about("backups and recovery in containers")
        .tools(CONTAINER_TOOLS)
        .needing(ENGINE)
        .minutes(4)
        .in_turn(9)
        .own_files(&["deploy/backups.sh", "deploy/re", "tests/cluster/compose/backups.rs"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "container-upgrade", "cargo xtask test --profile containers upgrades::")
        .about("the manual's upgrade in containers, and the way back")
        .tools(CONTAINER_TOOLS)
        .needing(ENGINE)
        .timeout_minutes(60)
        .minutes(2)
        .in_turn(9)
        .own_files(&["startupDev.sh", UPGRADE_PAGE, "tests/cluster/compose/upgrades.rs"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "namespaces", "cargo xtask test --profile namespaces")
        .about("full disks, and inspection from a sidecar")
        .tools(CLUSTER_TOOLS)
        .needing(NAMESPACES)
        .timeout_minutes(60)
        .minutes(4)
        .in_turn(10)
        .own_files(&[
            "raft/src/group/admission",
            "space/",
            "state/src/data/cost",
            "state/src/store/shrink",
            "tests/cluster/tests/space",
        ])
        .affected_by(PRODUCT),
    Step::new(Clusters, "s3", "cargo xtask test --profile s3")
        .about("encrypted backups in S3")
        .tools(&[Nextest, Protoc, Toolset::S3])
        .minutes(2)
        .in_turn(4)
        .own_files(&["lib/archive/", "tests/cluster/tests/backups/s3", "docs/operations/site.md"])
        .affected_by(PRODUCT),
    // This basic test checks less if the tools are missing, as they may be before setup.
    Step::new(Clusters, "lmdb-tools", "cargo xtask test folder_is_read_by_the_systems_tools")
        .about("that LMDB's tools read a state")
        .tools(&[Cluster])
        .minutes(1)
        .in_turn(10)
        .own_files(&["lib/disk/", "state/src/format/"])
        .affected_by(&["state/", "Cargo."]),
    Step::new(Clusters, "package", r#".ci/check-package "$BIN""#)
        .about("the Debian package, on three servers")
        .tools(&[Toolset::Package])
        .needing(DEBIAN)
        .timeout_minutes(60)
        .minutes(5)
        .in_turn(5)
        .own_files(&[
            "deploy/debian/",
            "docs/operations/servers.md",
            UPGRADE_PAGE,
            ".ci/check-",
            ".ci/servers",
            ".ci/old-release",
        ])
        .affected_by(PRODUCT),
    Step::new(Clusters, "kubernetes", "cargo xtask test --profile kubernetes")
        .about("kube-apiserver with rdb as its store")
        .tools(&[Nextest, Protoc, Cluster, Toolset::Kubernetes])
        .minutes(3)
        .in_turn(10)
        .own_files(&["server/src/etcd/", "tests/cluster/tests/etcd/kubernetes.rs"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "console", r#"env BIN="$BIN" console/test"#)
        .about("the web console in a browser")
        .tools(&[Toolset::Console])
        .minutes(4)
        .in_turn(5)
        .own_files(&["console/"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "python", r#"env BIN="$BIN" python/test"#)
        .about("the Python client, directly and through the proxy")
        .tools(&[Toolset::Python])
        .minutes(6)
        .in_turn(6)
        .own_files(&["python/", "docs/reference/python-client.md", "docs/guides/applications.md"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "examples", "cargo xtask test --profile examples")
        .about("the examples in Python and Go")
        .tools(&[Nextest, Protoc, Toolset::Examples])
        .needing(DEBIAN)
        .minutes(3)
        .in_turn(11)
        .own_files(&["examples/", "bench/workloads/", "docs/reference/grpc-api.md"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "helm", HELM_TESTS)
        .about("the Helm chart on a real Kubernetes")
        .tools(&[Toolset::Helm])
        .needing(KUBERNETES_NODE)
        .timeout_minutes(60)
        .minutes(4)
        .in_turn(7)
        .own_files(&["deploy/helm/", "tests/kubernetes/", UPGRADE_PAGE, ".ci/old-release"])
        .affected_by(PRODUCT),
    Step::new(Clusters, "overload", "cargo xtask overload --short --seconds 40")
        .about("that one role's overload spares another role")
        .tools(&[Toolset::Containers])
        .needing(ENGINE)
        .minutes(4)
        .in_turn(11)
        .own_files(&["lib/runtime/src/", "tests/chaos/src/bin/overload/"])
        .affected_by(PRODUCT),
    Step::new(Lints, "fmt", ".ci/idle cargo fmt --all --check").about("formatting"),
    Step::new(Lints, "tidy", "cargo xtask tidy").about("the house rules"),
    // It runs on idle CPU time, and so delays the run by less than it takes.
    Step::new(Lints, "clippy", ".ci/lint clippy --bins --tests --examples -- -D warnings")
        .about("lints")
        .tools(&[Protoc]),
    // The next lints take seconds.
    Step::new(Lints, "deny", "cargo deny check --hide-inclusion-graph bans licenses sources")
        .about("dependencies and their licenses")
        .tools(&[Toolset::Deny])
        .in_turn(6)
        .required_by(DEPENDENCIES)
        .affected_by(PRODUCT),
    Step::new(Lints, "install", ".ci/check-install")
        .about("that `cargo install` resolves")
        .in_turn(6)
        .required_by(DEPENDENCIES)
        .own_files(&[".ci/check-install"]),
    Step::new(Lints, "sharing", ".ci/check-sharing")
        .about("that builds share their dependencies")
        .in_turn(6)
        .required_by(DEPENDENCIES)
        .own_files(&[".ci/check-sharing"])
        .affected_by(PRODUCT),
    Step::new(Lints, "shellcheck", SHELLCHECK)
        .about("lints of CI's scripts")
        .tools(&[Toolset::Shellcheck])
        .in_turn(7)
        .required_by(&[".ci/", "python/lint", "python/test", "deploy/progress.sh"]),
    Step::new(Lints, "actionlint", "actionlint")
        .about("lints of GitHub's workflows")
        .tools(&[Toolset::Actionlint, Toolset::Shellcheck])
        .in_turn(7)
        .required_by(&[".github/"]),
    Step::new(Lints, "book", ".ci/build-book")
        .about("the manual as a book, and its links")
        .tools(&[Toolset::Book])
        .in_turn(7)
        .required_by(&["docs/", "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"])
        .own_files(&[".ci/build-book"]),
    Step::new(Lints, "console-lint", ".ci/idle console/lint")
        .about("lints and types of JavaScript and Python")
        .tools(&[Toolset::ConsoleLint])
        .in_turn(5)
        .required_by(&["console/", "tests/kubernetes/"]),
    Step::new(Lints, "python-lint", ".ci/idle python/lint")
        .about("lints and types of the Python client")
        .tools(&[Toolset::Python])
        .minutes(1)
        .in_turn(6)
        .required_by(&["python/"]),
    Step::new(Lints, "client", ".ci/idle .ci/check-client")
        .about("the Rust client in a program that uses rustls's default")
        .minutes(3)
        .in_turn(8)
        .own_files(&["client/Cargo.toml", ".ci/check-client"])
        .affected_by(&["client/", "Cargo."]),
    Step::new(Lints, "doc", ".ci/lint doc --no-deps")
        .about("doc comments")
        .tools(&[Protoc])
        .minutes(3)
        .in_turn(7)
        .affected_by(PRODUCT),
    Step::new(First, "quick-start", "cargo build --locked --bin rdb --bin rdbctl")
        .about("the README's build")
        .for_release(),
    Step::new(First, "dist", ".ci/check-dist")
        .about("the shipped profile, and its package")
        .tools(&[Toolset::Package])
        .needing(DEBIAN)
        .for_release(),
    Step::new(First, "image", IMAGE_FROM_SOURCE)
        .about("the shipped image, built from source")
        .tools(CONTAINER_TOOLS)
        .needing(ENGINE)
        .for_release(),
];

const HELM_TESTS: &str = "cargo xtask helm test_install test_values test_rollback test_snapshots";

const SHELLCHECK: &str = "shellcheck .ci/build-book .ci/build-programs .ci/build-release \
    .ci/check-dist .ci/check-sharing .ci/lint .ci/old-release .ci/run deploy/progress.sh \
    deploy/debian/manual.sh python/lint python/test";

const IMAGE_FROM_SOURCE: &str = "env RDB_TEST_IMAGE_FROM_SOURCE=1 RDB_PROFILE=dist \
    cargo xtask test --profile containers promises --no-capture";
