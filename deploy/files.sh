# shellcheck shell=bash
# The host's files that containers use: paths, owners, and the nodes' directories or volumes.

# Resolves a relative path against the directory that the script was called from.
absolute() {
    if [[ $1 == /* ]]; then printf '%s\n' "$1"; else printf '%s\n' "$OLDPWD/$1"; fi
}

# Resolves the symbolic links to directories in an absolute path, which need not exist.
resolved() {
    (cd -P "$1/" 2>/dev/null && printf '%s\n' "${PWD%/}") ||
        printf '%s\n' "$(resolved "${1%/*}")/${1##*/}"
}

check_mountable() {
    [[ $1 != *:* ]] ||
        fail "cannot mount $1, because it has a colon" "rename it"
}

# Any caller but root is the containers' user already.
give_to_nodes() {
    if [ "$(id -u)" -eq 0 ]; then chown "$RDB_UID:$RDB_GID" "$1"; fi
}

make_private_directory() {
    mkdir -p "$1"
    give_to_nodes "$1"
    chmod 700 "$1"
}

# write_private FILE: replaces the file atomically with standard input, for its owner only.
write_private() {
    (umask 077 && cat >"$1.new")
    mv -f "$1.new" "$1"
}

# Like write_private, but the owner is the containers' user.
write_for_nodes() {
    (umask 077 && cat >"$1.new")
    give_to_nodes "$1.new"
    mv -f "$1.new" "$1"
}

# data_of NODE: prints the node's directory, or the name of its volume.
data_of() {
    if [ "${RDB_VOLUMES:-}" = named ]; then
        printf '%s\n' "${COMPOSE_PROJECT_NAME:-rdb}_$1"
    else
        printf '%s\n' "$RDB_HOME/$1"
    fi
}

data_place() {
    [ "${RDB_VOLUMES:-}" != named ] || printf 'the volumes '
    data_of 'rdb_replica_*'
}

# has_data NODE: succeeds unless the node's directory or volume is known to be missing or empty.
has_data() {
    local data files
    data=$(data_of "$1")
    if [ "${RDB_VOLUMES:-}" = named ]; then
        has_volume "$data" || return 1
        files=$(docker run --rm --network none -v "$data:/data:ro" debian:bookworm-slim ls -A /data)
    else
        [ -e "$data" ] || return 1
        files=$(ls -A "$data/")
    fi || return 0
    # A new volume may have these entries.
    grep -qvE '^(\..*|lost\+found|)$' <<<"$files"
}

has_volume() {
    docker volume inspect "$1" >/dev/null 2>&1
}

# Keeps a stopped node's data, but lets a later node of the same name start empty.
move_data_aside() {
    local data aside
    data=$(data_of "$1")
    aside=$1-$(date -u +%Y%m%dT%H%M%SZ)
    if ! has_data "$1"; then
        aside=
    elif [ "${RDB_VOLUMES:-}" = named ]; then
        # A volume cannot be renamed.
        aside=$(data_of "removed_$aside")
        docker run --rm --network none -v "$data:/from:ro" -v "$aside:/to" debian:bookworm-slim \
            sh -c 'cp -a /from/. /to && sync -f /to'
    else
        aside=$RDB_HOME/rdb/removed/$aside
        mkdir -p "$RDB_HOME/rdb/removed"
        mv "$data" "$aside"
    fi
    if [ "${RDB_VOLUMES:-}" = named ] && has_volume "$data"; then
        docker volume rm "$data" >/dev/null
    fi
    [ -z "$aside" ] || say "the data of $1 is kept in $aside"
}
