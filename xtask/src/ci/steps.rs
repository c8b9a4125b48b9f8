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

/// The steps of each lane run in this order.
pub(super) const STEPS: &[Step] = &[
    Step::new(First, "test", "cargo xtask test").about("the basic tests"),
    Step::new(First, "build", "cargo xtask build").about("the optimized programs"),
    Step::new(Clusters, "cluster", "cargo xtask test --profile cluster")
        .about("real clusters under faults, with HAProxy, etcd and Prometheus")
        .tools(CLUSTER_TOOLS),
    Step::new(
        Simulations,
        "scenarios",
        "cargo xtask test --profile scenarios scenario:: same_seed",
    )
    .about("all simulated scenarios")
    .tools(&[Nextest]),
    Step::new(Simulations, "sim", r#".ci/idle "$BIN/sim" --seeds 8 --ticks 15000 --base $SEED"#)
        .about("simulations with the regression seeds, and new ones"),
    Step::new(Simulations, "seeds", "cargo xtask test --profile scenarios -E 'test(/^seed::/)'")
        .about("long simulations with fixed seeds")
        .tools(&[Nextest])
        .in_turn(1, &["tests/sim/tests/main.rs"]),
    Step::new(Simulations, "bugs", ".ci/idle cargo xtask bugs --rotate 2 --turn $TURN")
        .about("that the tests catch injected bugs"),
    Step::new(
        Clusters,
        "containers",
        "cargo xtask test --profile containers promises --no-capture",
    )
    .about("the container deployment")
    .tools(CONTAINER_TOOLS)
    .needing(ENGINE),
    Step::new(Clusters, "container-backups", "cargo xtask test --profile containers backups::")
        .about("backups and recovery in containers")
        .tools(CONTAINER_TOOLS)
        .needing(ENGINE)
        .in_turn(2, &["deploy/backups.sh", "deploy/re", "tests/cluster/compose/backups.rs"]),
    Step::new(Clusters, "namespaces", "cargo xtask test --profile namespaces")
        .about("full disks, and inspection from a sidecar")
        .tools(CLUSTER_TOOLS)
        .needing(NAMESPACES)
        .timeout_minutes(60)
        .in_turn(
            0,
            &[
                "raft/src/group/admission",
                "raft/src/host/",
                "state/src/data/cost",
                "state/src/store/shrink",
                "tests/cluster/tests/space",
            ],
        ),
    Step::new(Clusters, "s3", "cargo xtask test --profile s3")
        .about("encrypted backups in S3")
        .tools(&[Nextest, Protoc, Toolset::S3])
        .in_turn(1, &["lib/archive/", "tests/cluster/tests/backups/s3"]),
    Step::new(Clusters, "chaos", "cargo xtask chaos --seconds 120 --seed $SEED")
        .about("random faults on real nodes")
        .tools(&[Faults])
        .in_turn(3, &["tests/chaos/", "raft/src/consensus/", "raft/src/replication/"]),
    Step::new(Clusters, "crashes", "cargo xtask crashes --seed $SEED")
        .about("a kill at every crash point")
        .tools(&[Faults]),
    // The limits allow for building the releases from the repository's history.
    Step::new(Clusters, "upgrade", "cargo xtask test --profile upgrade")
        .about("the upgrade from the last release")
        .tools(CLUSTER_TOOLS)
        .timeout_minutes(60),
    Step::new(Clusters, "releases", "cargo xtask test --profile releases")
        .about("the upgrades from earlier releases")
        .tools(CLUSTER_TOOLS)
        .timeout_minutes(90)
        .in_turn(4, &["api/src/version.rs", "state/src/format/", "tests/cluster/tests/releases"]),
    // This basic test checks less if the tools are missing, as they may be before setup.
    Step::new(Clusters, "lmdb-tools", "cargo xtask test folder_is_read_by_the_systems_tools")
        .about("that LMDB's tools read a state")
        .tools(&[Cluster]),
    Step::new(Clusters, "package", r#".ci/check-package "$BIN""#)
        .about("the Debian package, on three servers")
        .tools(&[Toolset::Package])
        .needing(DEBIAN)
        .in_turn(5, &["deploy/debian/", "docs/operations/servers.md", ".ci/check-", ".ci/servers"]),
    Step::new(Clusters, "kubernetes", "cargo xtask test --profile kubernetes")
        .about("kube-apiserver with rdb as its store")
        .tools(&[Nextest, Protoc, Cluster, Toolset::Kubernetes])
        .in_turn(6, &["server/src/etcd/", "tests/cluster/tests/etcd/kubernetes.rs"]),
    Step::new(Clusters, "console", r#"env BIN="$BIN" console/test"#)
        .about("the web console in a browser")
        .tools(&[Toolset::Console])
        .in_turn(5, &["console/"]),
    Step::new(Clusters, "python", r#"env BIN="$BIN" python/test"#)
        .about("the Python client, directly and through the proxy")
        .tools(&[Toolset::Python]),
    Step::new(Clusters, "examples", "cargo xtask test --profile examples")
        .about("the examples in Python and Go")
        .tools(&[Nextest, Protoc, Toolset::Examples])
        .needing(DEBIAN)
        .in_turn(3, &["examples/", "bench/workloads/", "docs/reference/grpc-api.md"]),
    Step::new(Clusters, "helm", "cargo xtask helm test_install test_values")
        .about("the Helm chart on a real Kubernetes")
        .tools(&[Toolset::Helm])
        .needing(KUBERNETES_NODE)
        .in_turn(7, &["deploy/helm/", "tests/kubernetes/"]),
    Step::new(Clusters, "overload", "cargo xtask overload --short --seconds 40")
        .about("that one role's overload spares another role")
        .tools(&[Toolset::Containers])
        .needing(ENGINE)
        .in_turn(2, &["lib/runtime/src/", "tests/chaos/src/bin/overload/"]),
    Step::new(Lints, "fmt", ".ci/idle cargo fmt --all --check").about("formatting"),
    Step::new(Lints, "tidy", "cargo xtask tidy").about("the house rules"),
    Step::new(Lints, "deny", "cargo deny check --hide-inclusion-graph bans licenses sources")
        .about("dependencies and their licenses")
        .tools(&[Toolset::Deny]),
    Step::new(Lints, "install", ".ci/check-install").about("that `cargo install` resolves"),
    Step::new(Lints, "sharing", ".ci/check-sharing").about("that builds share their dependencies"),
    Step::new(Lints, "shellcheck", SHELLCHECK)
        .about("lints of CI's scripts")
        .tools(&[Toolset::Shellcheck]),
    Step::new(Lints, "actionlint", "actionlint")
        .about("lints of GitHub's workflows")
        .tools(&[Toolset::Actionlint, Toolset::Shellcheck]),
    Step::new(Lints, "book", ".ci/build-book")
        .about("the manual as a book, and its links")
        .tools(&[Toolset::Book]),
    Step::new(Lints, "clippy", ".ci/lint clippy --bins --tests --examples -- -D warnings")
        .about("lints")
        .tools(&[Protoc]),
    Step::new(Lints, "doc", ".ci/lint doc --no-deps").about("doc comments").tools(&[Protoc]),
    Step::new(Lints, "console-lint", ".ci/idle console/lint")
        .about("lints and types of JavaScript and Python")
        .tools(&[Toolset::ConsoleLint]),
    Step::new(Lints, "python-lint", ".ci/idle python/lint")
        .about("lints and types of the Python client")
        .tools(&[Toolset::Python]),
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

const SHELLCHECK: &str = "shellcheck .ci/build-book .ci/build-release .ci/check-dist \
    .ci/check-sharing .ci/lint .ci/run python/lint python/test";

const IMAGE_FROM_SOURCE: &str = "env RDB_TEST_IMAGE_FROM_SOURCE=1 RDB_PROFILE=dist \
    cargo xtask test --profile containers promises --no-capture";
