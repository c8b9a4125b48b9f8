#!/usr/bin/env bash
# build.sh BINARIES OUT: packs rdb and rdbctl from the directory BINARIES into a Debian package and
# a tarball, and writes them, the Helm chart and their checksums to the directory OUT. It runs both
# programs, so they must be built for this machine. It needs no root.
set -euo pipefail
umask 022

fail() {
    echo "package: $1" >&2
    exit 1
}

[ $# -eq 2 ] || fail "usage: build.sh BINARIES OUT"
binaries=$1 out=$2 here=$(dirname "$0")
command -v cargo >/dev/null || fail "cargo is missing; it is needed to list the linked crates"
for tool in dpkg-deb objdump strip; do
    command -v $tool >/dev/null || fail "$tool is missing; install the packages dpkg and binutils"
done

tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
chmod 755 "$tree"
share=$tree/usr/share
mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/vendor-completions} \
    "$share/fish/vendor_completions.d"

for name in rdb rdbctl; do
    [ -x "$binaries/$name" ] || fail "there is no program $binaries/$name"
    program=$tree/usr/bin/$name
    install -D "$binaries/$name" "$program"
    # Keep the symbols, for backtraces.
    strip --strip-debug "$program"
    "$program" man "$share/man/man1" >/dev/null
    "$program" completion bash >"$share/bash-completion/completions/$name"
    "$program" completion zsh >"$share/zsh/vendor-completions/_$name"
    "$program" completion fish >"$share/fish/vendor_completions.d/$name.fish"
done
gzip -9n "$share"/man/man1/*

install -D -m 644 -t "$tree/etc/rdb" "$here/node.toml"
install -D -m 644 -t "$tree/usr/lib/systemd/system" "$here"/{rdb,rdb-gateway}.service
install -D -t "$share/rdb" "$here/haproxy-config"
install -D -m 644 -t "$share/rdb" "$here"/../haproxy.{cfg,lua}
install -D -m 644 -t "$share/rdb/errors" "$here"/../errors/*.http
install -D -m 644 -t "$share/rdb/prometheus" "$here"/../prometheus/{alerts,prometheus}.yml
install -D -m 644 -t "$share/rdb/grafana" "$here/../grafana/rdb.json"
install -D -m 644 -t "$share/doc/rdb" "$here/README.Debian"
"$here/manual.sh" "$share/doc/rdb"
"$here/copyright.sh" >"$share/doc/rdb/copyright"
gzip -9n <"$here/../../CHANGELOG.md" >"$share/doc/rdb/NEWS.gz"

# Debian sorts 1.0.0~rc.1 before 1.0.0.
version=$("$tree/usr/bin/rdb" --version | cut -d ' ' -f 2 | tr - '~')
built=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || date +%s)}
gzip -9n >"$share/doc/rdb/changelog.gz" <<TEXT
rdb ($version) unstable; urgency=medium

  * Release $version. NEWS.gz in this folder lists the changes.

 -- $(sed -n 's/^Maintainer: //p' "$here/control")  $(date -u -R -d "@$built")
TEXT

install -D -t "$tree/DEBIAN" "$here"/{postinst,prerm,postrm}
echo /etc/rdb/node.toml >"$tree/DEBIAN/conffiles"
(cd "$tree" && find usr -type f -exec md5sum {} + | sort -k 2 >DEBIAN/md5sums)

glibc=$(objdump -p "$tree"/usr/bin/* | sed -n 's/.*GLIBC_\([0-9]\)/\1/p' | sort -V | tail -n 1)
sed -e "s/@VERSION@/$version/" -e "s/@GLIBC@/${glibc:-0}/" \
    -e "s/@ARCHITECTURE@/$(dpkg --print-architecture)/" \
    -e "s/@SIZE@/$(du -sk "$tree" | cut -f 1)/" "$here/control" >"$tree/DEBIAN/control"

mkdir -p "$out"
package=rdb_${version}_$(dpkg --print-architecture).deb
dpkg-deb --root-owner-group --build "$tree" "$out/$package"

release=rdb-${version//\~/-}-linux-$(uname -m)
tar -czf "$out/$release.tar.gz" --sort=name --owner=root:0 --group=root:0 --mtime="@$built" \
    --transform "s|^usr|$release|;s|^etc|$release/etc|" -C "$tree" usr etc

# This is what `helm package` makes, without the need for Helm.
chart=rdb-$(sed -n 's/^version: //p' "$here/../helm/rdb/Chart.yaml").tgz
(cd "$here/../helm" && find rdb -type f | LC_ALL=C sort |
    tar -cz --owner=root:0 --group=root:0 --mode=644 --mtime="@$built" --files-from -) >"$out/$chart"

(cd "$out" && sha256sum "$package" "$release.tar.gz" "$chart" | tee SHA256SUMS)
