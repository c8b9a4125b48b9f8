#!/usr/bin/env bash
# manual.sh OUT: copies the manual and every file that it links to, such as source files, to the
# directory OUT. They keep the repository's layout, so that the links work.
set -euo pipefail
out=$(realpath "$1")
cd "$(dirname "$0")/../.."

# copy FILE: also follows the links of a page. check-package reports those that lead nowhere.
copy() {
    local link
    if [ ! -f "$1" ] || [ -e "$out/$1" ]; then return; fi
    install -D -m 644 "$1" "$out/$1"
    [[ $1 == *.md ]] || return 0
    { grep -oP '\]\(\K[^):#]+(?=[)#])' "$1" || true; } | sed "s|^|$(dirname "$1")/|" |
        xargs -r -d '\n' realpath --canonicalize-missing --relative-to=. | sort -u |
        while read -r link; do copy "$link"; done
}

find docs -name '*.md' | while read -r page; do copy "$page"; done

# These two folders are also at the top. They are copies, because dpkg does not replace an installed
# directory with a symbolic link.
for section in operations reference; do
    cp -r "$out/docs/$section" "$out"
    sed -i 's|](\.\./|&docs/|g' "$out/$section"/*.md
done
