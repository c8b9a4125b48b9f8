#!/bin/sh
# Lays out a container's root: programs under /usr/local/bin, the shared libraries that they need,
# this machine's root certificates, and the mount points for data and backups.
# Usage: rootfs.sh DIRECTORY PROGRAM...
set -eu

root=$1
shift
mkdir -p "$root/usr/local/bin" "$root/var/lib/rdb" "$root/var/backups/rdb" "$root/tmp" \
    "$root/etc/ssl/certs"
# A new named volume copies its mount point's permissions, and the container may run as any id.
chmod 1777 "$root/tmp" "$root/var/lib/rdb" "$root/var/backups/rdb"
# Backups to S3 verify the server with these.
roots=$root/etc/ssl/certs/ca-certificates.crt
for bundle in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt \
    /etc/ssl/ca-bundle.pem; do
    if [ -s "$bundle" ]; then
        install -m 644 "$bundle" "$roots"
        break
    fi
done
[ -s "$roots" ] ||
    echo "warning: the image has no root certificates for S3; install ca-certificates" >&2
for program in "$@"; do
    copy="$root/usr/local/bin/$(basename "$program")"
    cp "$program" "$copy"
    # Backtraces need the names of functions, but not those of their exception tables.
    strip --strip-debug --wildcard --strip-symbol='GCC_except_table*' "$copy"
    # Lines look like `libc.so.6 => /lib/... (0x...)` and `/lib64/ld-... (0x...)`.
    ldd "$program" | awk '$2 == "=>" { print $3 } $1 ~ /^\// { print $1 }' |
        while read -r library; do
            mkdir -p "$root$(dirname "$library")"
            cp -L "$library" "$root$library"
        done
done
# For programs that look up user and group names. The container may still run as any id.
echo 'rdb:x:10001:10001::/:/' >"$root/etc/passwd"
echo 'rdb:x:10001:' >"$root/etc/group"
