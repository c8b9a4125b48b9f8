#!/usr/bin/env bash
# copyright.sh: prints the package's copyright file: our licence, and the licences and notices of
# every crate that is linked into rdb or rdbctl, including the C libraries that crates bundle.
# Cargo names the crates, so there is no list to keep. Fails if a crate's licence has no text.
set -euo pipefail
export LC_ALL=C
cd "$(dirname "$0")/../.."

fail() {
    echo "copyright: $1" >&2
    exit 1
}

host=$(rustc -vV | sed -n 's/^host: //p')
manifests=$(cargo metadata --locked --format-version 1 --filter-platform "$host" |
    grep -o '"manifest_path":"[^"]*"' | cut -d '"' -f 4)
# Our own crates have their path in parentheses.
crates=$(cargo tree --locked --color never --package rdb --package rdbctl --prefix none \
    --edges normal,no-proc-macro --format '{p}|{l}|{r}|' |
    sed 's/ (\*)$//' | grep -v -e '^$' -e '^[^|]* (/' | sort -u)

cat <<TEXT
rdb is licensed under the Apache License, Version 2.0, whose text follows.

Its programs are statically linked with Rust's standard library (MIT OR Apache-2.0, copyright
The Rust Project Developers) and with the crates listed after that text. Their source code is
at https://crates.io/crates/NAME/VERSION. Each notice is printed once, under its number.

TEXT
cat LICENSE

declare -A numbers
notices=(deploy/debian/MIT.txt)
printf '\n==== Crates\n'
while IFS='|' read -r package licence repository _; do
    name=${package% *} version=${package##* v}
    # `cargo vendor` leaves the version out of most folders' names.
    manifest=$(grep -F -m 1 "/$name-$version/Cargo.toml" <<<"$manifests" ||
        grep -F -m 1 "/$name/Cargo.toml" <<<"$manifests") || fail "no source of $package"
    folder=${manifest%/*} found=0
    printf '\n%s %s: %s\n  %s\n' "$name" "$version" "$licence" "${repository:-https://crates.io}"
    while read -r hash file; do
        if [ -z "${numbers[$hash]:-}" ]; then
            notices+=("$file")
            numbers[$hash]=${#notices[@]}
        fi
        echo "  ${file#"$folder"/}: notice ${numbers[$hash]}"
        found=1
    done < <(find "$folder" -type f ! -name '*.rs' \( -iname 'licen[cs]e*' -o -iname 'copying*' \
        -o -iname 'copyright*' -o -iname 'notice*' \) -exec sha256sum {} + | sort -k 2)
    [ $found = 0 ] || continue
    # Some crates are published without their licence file.
    case $licence in
    *AND* | *WITH*) fail "$package is under $licence, and has no licence file" ;;
    *Apache-2.0*) echo "  the Apache License above" ;;
    MIT) echo "  notice 1" ;;
    *) fail "$package is under $licence, and has no licence file" ;;
    esac
    awk -F '"' '/^authors/ { on = 1 } on && NF > 1 { print "  Copyright " $2 } /]/ { on = 0 }' \
        "$manifest"
done <<<"$crates"

for index in "${!notices[@]}"; do
    printf '\n==== Notice %d\n\n' $((index + 1))
    cat "${notices[index]}"
done
