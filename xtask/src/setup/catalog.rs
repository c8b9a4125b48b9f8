//! The table of tools: each one's name, source and programs, and the toolsets that need it.

use super::Toolset::{
    Actionlint, Book, Cluster, Console, ConsoleLint, Containers, Deny, Examples, Faults, Helm,
    Kubernetes, Nextest, Package, Protoc, Python, S3, Shellcheck, Training,
};
use super::tool::Source::{Apt, Cargo, Conda, NewerDebian, Pip, Unpacked};
use super::tool::Tool;

/// The tools that tests need, whoever runs them.
pub(super) const FOR_EVERYONE: &[Tool] = &[
    Tool::new("age", Apt, &["age", "age-keygen"], &[S3, Helm]),
    Tool::new("binutils", Apt, &["objcopy", "objdump", "strip"], &[Containers, Package, Helm]),
    Tool::new("busybox-static", Apt, &[], &[Helm])
        .checked_by(&["test -x /bin/busybox && ! ldd /bin/busybox"]),
    Tool::new("catatonit", Apt, &["catatonit"], &[Helm]),
    Tool::new("chromium-driver", Apt, &["chromedriver"], &[Console]),
    Tool::new("curl", Apt, &["curl"], &[Cluster, Containers, Package, Examples, Helm]),
    Tool::new("dpkg", Apt, &["dpkg-deb"], &[Package]),
    Tool::new("git", Apt, &["git"], &[Cluster]),
    Tool::new("golang-go", Apt, &["go", "gofmt"], &[Examples, Training]),
    Tool::new("jq", Apt, &["jq"], &[Helm]),
    Tool::new("libfaketime", Apt, &[], &[Cluster, Faults]).checked_by(&[HAS_FAKETIME]),
    Tool::new("lmdb-utils", Apt, &["mdb_stat"], &[Cluster, Containers]),
    Tool::new("make", Apt, &["make"], &[Cluster]),
    Tool::new("openssl", Apt, &["openssl"], &[Cluster, Containers, Package, Console, Helm, Python]),
    // These two compile the crate `etcd-client`, which only tests use.
    Tool::new("protobuf-compiler", Apt, &["protoc"], &[Protoc]),
    Tool::new("libprotobuf-dev", Apt, &[], &[Protoc])
        .checked_by(&["protoc -o /dev/null google/protobuf/struct.proto"]),
    // Distributions install libraries for the system's Python, which may not be first in `PATH`.
    Tool::new("python3-grpcio", Apt, &[], &[Cluster])
        .checked_by(&["/usr/bin/python3 -Bc 'import grpc'"]),
    Tool::new("python3-requests", Apt, &[], &[Examples])
        .checked_by(&["/usr/bin/python3 -Bc 'import requests'"]),
    Tool::new("python3-selenium", Apt, &[], &[Console])
        .checked_by(&["/usr/bin/python3 -Bc 'import selenium'"]),
    Tool::new("python3-venv", Apt, &[], &[Cluster, Python])
        .checked_by(&["python3 -Bc 'import ensurepip'"]),
    Tool::new("python3", Apt, &["python3"], &[Helm]),
    Tool::new("runc", Apt, &["runc"], &[Helm]),
    Tool::new("shellcheck", Apt, &["shellcheck"], &[Shellcheck]),
    // Unpacks the archived binaries of earlier releases.
    Tool::new("xz-utils", Apt, &["xz"], &[Cluster]),
    Tool::new("containerd", Unpacked, &["containerd", "containerd-shim-runc-v2", "ctr"], &[Helm]),
    Tool::new("containernetworking-plugins", Unpacked, &[], &[Helm]).checked_by(&[
        "ls /usr/lib/cni/bridge || ls target/tools/containernetworking-plugins/usr/lib/cni/bridge",
    ]),
    // It depends on systemd's headers, so installing it can upgrade and restart systemd.
    Tool::new("golang-etcd-server-dev", Unpacked, &[], &[Examples, Training])
        .checked_by(&["etcd=usr/share/gocode/src/go.etcd.io/etcd
        ls /$etcd || ls target/tools/golang-etcd-server-dev/$etcd"]),
    Tool::new("haproxy", Unpacked, &["haproxy"], &[Cluster, Faults, Console, Python, Training])
        .checked_by(&["haproxy -v"]),
    Tool::new("procps", Unpacked, &["pgrep", "sysctl"], &[Helm]),
    Tool::new("prometheus", Unpacked, &["prometheus", "promtool"], &[Cluster, Containers, Helm]),
    // Earlier versions, as in Debian 12 and 13, lose watch events and cannot serve as a reference.
    Tool::new(
        "etcd",
        NewerDebian(ETCD),
        &["etcd", "etcdctl", "etcdutl"],
        &[Cluster, Containers, Helm],
    )
    .checked_by(&["etcd --version", "etcdctl version", "etcdutl version"])
    .at_least("3.5.22"),
    Tool::new("actionlint", Conda(&["actionlint=1.7.12"]), &["actionlint"], &[Actionlint])
        .checked_by(&["actionlint --version | grep -F 1.7.12"]),
    Tool::new("console", Conda(LINTERS), &["biome", "ruff", "tsc"], &[ConsoleLint]).checked_by(&[
        "biome --version | grep -Fw 2.4.10",
        "ruff --version | grep -Fw 0.16.9",
        "export CONDA_PREFIX=target/tools/console
        PATH=$CONDA_PREFIX/bin:$PATH tsc --version | grep -Fw 5.9.3",
    ]),
    Tool::new("grpcurl", Conda(&["grpcurl"]), &["grpcurl"], &[Examples]),
    Tool::new("helm", Conda(KUBERNETES_NODE), &[], &[Helm]).checked_by(&[
        "cd target/tools/helm/bin && ls coredns helm kube-apiserver kubectl kubelet",
    ]),
    Tool::new("kubernetes", Conda(&["kubernetes-server=1.34"]), &["kube-apiserver"], &[Kubernetes])
        .checked_by(&["kube-apiserver --version"])
        .at_least("1.34"),
    // Pinned, because the tests know the layout of its data directory.
    Tool::new("minio", Conda(&["minio-server=2025.01.20"]), &["minio"], &[S3, Helm]),
    Tool::new("cargo-deny", Cargo(DENY), &["cargo-deny"], &[Deny])
        .checked_by(&["cargo deny --version"])
        .at_least(DENY),
    Tool::new("cargo-nextest", Cargo(NEXTEST), &["cargo-nextest"], &[Nextest])
        .checked_by(&["cargo nextest --version"])
        .at_least(NEXTEST),
    Tool::new("lychee", Cargo(LYCHEE), &["lychee"], &[Book])
        .checked_by(&["lychee --version"])
        .at_least(LYCHEE),
    Tool::new("mdbook", Cargo(MDBOOK), &["mdbook"], &[Book])
        .checked_by(&["mdbook --version"])
        .at_least(MDBOOK),
    Tool::new("python", Pip("python/requirements.txt"), &[], &[Python])
        .checked_by(&["cmp python/requirements.txt target/tools/python/requirements.txt"]),
    Tool::new("schemathesis", Pip("tests/cluster/schemathesis/requirements.txt"), &[], &[Cluster])
        .checked_by(&["file=schemathesis/requirements.txt
            cmp tests/cluster/$file target/tools/$file"]),
];

/// The tools that tests use only when they run as root.
pub(super) const FOR_ROOT: &[Tool] = &[
    // Builds the base images if they cannot be pulled.
    Tool::new("debootstrap", Apt, &["debootstrap"], &[Containers]),
    Tool::new("dnsmasq-base", Apt, &["dnsmasq"], &[Faults]),
    Tool::new("iproute2", Apt, &["ip"], &[Faults, Containers, Package, Console, Helm]),
    Tool::new("iptables", Apt, &["iptables"], &[Faults, Helm]),
    Tool::new("nftables", Unpacked, &["nft"], &[Faults]).checked_by(&["nft --version"]),
    Tool::new("strace", Apt, &["strace"], &[Faults]),
    // `.ci/check-servers` needs these as packages, and ignores programs elsewhere in `PATH`.
    Tool::new("age", Apt, &[], &[Package]).checked_by(&["ls /usr/bin/age-keygen"]),
    Tool::new("dnsmasq-base", Apt, &[], &[Package]).checked_by(&["ls /usr/sbin/dnsmasq"]),
    Tool::new("haproxy", Unpacked, &["haproxy"], &[Package])
        .checked_by(&["ls /usr/sbin/haproxy || ls target/tools/haproxy/debs/haproxy_*"]),
    Tool::new("systemd", Unpacked, &[], &[Package])
        .checked_by(&["ls /usr/bin/systemd-analyze || ls target/tools/systemd/debs/systemd_*"]),
];

const DENY: &str = "0.19.0";
const LYCHEE: &str = "0.23.0";
const MDBOOK: &str = "0.5.2";
const NEXTEST: &str = "0.9.132";
const ETCD: &[&str] = &["etcd-server", "etcd-client"];

/// Exact versions, because a newer linter has new rules and may format differently.
const LINTERS: &[&str] = &["biome=2.4.10", "ruff=0.16.9", "typescript=5.9.3"];

const KUBERNETES_NODE: &[&str] = &[
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "kubernetes-helm=4.2",
    "coredns",
];

/// Searches the same folders as `tests/cluster/src/tools.rs`.
const HAS_FAKETIME: &str = "
    for folder in /usr/lib/$(uname -m)-linux-gnu /usr/lib64 /usr/lib /usr/local/lib; do
        for subfolder in faketime libfaketime .; do
            test -f $folder/$subfolder/libfaketime.so.1 && exit
        done
    done";
