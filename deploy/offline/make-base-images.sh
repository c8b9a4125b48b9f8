#!/usr/bin/env bash
# Builds the Dockerfiles' base images without an image registry: debian:bookworm-slim from Debian's
# packages, and rust:1.95-slim-bookworm from that image and the local Rust toolchain. Existing
# images are kept.
# Usage: make-base-images.sh [debian] [rust] (default: both)
set -euo pipefail
cd "$(dirname "$0")"

readonly debian=debian:bookworm-slim
readonly rust=rust:1.95-slim-bookworm

fail() {
    printf 'make-base-images.sh: %s\n' "$1" >&2
    exit 1
}

have() {
    docker image inspect "$1" >/dev/null 2>&1
}

make_debian() {
    [ "$(id -u)" -eq 0 ] || fail "debootstrap needs root: run this once with sudo"
    command -v debootstrap >/dev/null || fail "debootstrap is missing; install the package debootstrap"
    local root
    root=$(mktemp -d)
    trap 'rm -rf "$root"' RETURN
    debootstrap --variant=minbase bookworm "$root" ${RDB_DEBIAN_MIRROR:+"$RDB_DEBIAN_MIRROR"} >/dev/null
    # The published slim image omits these too.
    rm -rf "$root"/usr/share/{doc,man,info,locale,lintian}/* "$root"/var/lib/apt/lists/* \
        "$root"/var/cache/apt/*.bin "$root"/var/cache/apt/archives/*.deb "$root"/var/log/*.log
    tar -C "$root" -c . | docker import - "$debian" >/dev/null
}

make_rust() {
    local toolchain context
    have "$debian" || make_debian
    toolchain=$(rustc --print sysroot 2>/dev/null) ||
        fail "there is no Rust toolchain on this machine to put into $rust; see https://rustup.rs"
    rustc --version | grep -q '^rustc 1\.95\.' || fail "$rust needs Rust 1.95, this is $(rustc --version)"
    context=$(mktemp -d)
    trap 'rm -rf "$context"' RETURN
    mkdir "$context/rust"
    tar -C "$toolchain" -c --exclude=./share --exclude=./lib/rustlib/src . | tar -C "$context/rust" -x
    # If package registries are behind a proxy with its own CA, the host already trusts that CA.
    cp -L "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" "$context/ca-bundle.crt"
    cat >"$context/Dockerfile" <<DOCKERFILE
FROM $debian
RUN apt-get update \\
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \\
       ca-certificates gcc libc6-dev \\
    && rm -rf /var/lib/apt/lists/*
COPY ca-bundle.crt /etc/ssl/certs/ca-certificates.crt
COPY rust /usr/local
DOCKERFILE
    docker build -q -t "$rust" "$context" >/dev/null
}

[ $# -gt 0 ] || set -- debian rust
for image in "$@"; do
    case $image in debian | rust) ;; *) fail "unknown image '$image': expected debian or rust" ;; esac
    if have "${!image}"; then
        echo "${!image}: already exists"
    else
        echo "${!image}: building"
        "make_$image"
    fi
done
