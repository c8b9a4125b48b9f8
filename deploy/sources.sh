#!/bin/sh
# Splits the sources into the layers of an image build, so that the engine's cache rebuilds only
# what has changed. Usage: sources.sh manifests|used|changed FROM TO
#
# manifests  the workspace without its code, which is enough to build the dependencies
# used       the product's crates, the console's files, and the scripts that the build runs
# changed    only the files that changed since the last call, because cargo compares mtimes
set -eu
what=$1 from=$2 to=$3

mkdir -p "$to"
cd "$from"
case $what in
manifests)
    find . -name Cargo.toml -o -name Cargo.lock -o -path './.cargo/*' -type f |
        while read -r file; do
            mkdir -p "$to/$(dirname "$file")"
            cp "$file" "$to/$file"
        done
    # Cargo needs the root file of each target to exist.
    find . -name lib.rs -o -name main.rs -o -name build.rs -o -path '*/src/bin/*.rs' |
        while read -r file; do
            mkdir -p "$to/$(dirname "$file")"
            echo 'fn main() {}' >"$to/$file"
        done
    ;;
used)
    cp deploy/rootfs.sh deploy/sources.sh "$to"
    mkdir -p "$to/console"
    cp -R console/static "$to/console"
    find ./*/ -name Cargo.toml | sed -E '\,^\./(tests|bench|xtask)/,d; s,/Cargo\.toml$,,' |
        while read -r member; do
            mkdir -p "$to/$member"
            cp -R "$member/." "$to/$member"
            rm -rf "${to:?}/$member/tests"
        done
    ;;
changed)
    touch "$to/.files"
    while read -r file; do
        [ -e "$file" ] || rm "$to/$file"
    done <"$to/.files"
    find . -type f | tee "$to/.files" | while read -r file; do
        cmp -s "$file" "$to/$file" || install -D -m 644 "$file" "$to/$file"
    done
    ;;
esac
