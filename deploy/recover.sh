#!/bin/sh
# shellcheck shell=bash
# Builds a backup from the data of surviving nodes, for `./startupDev.sh --restore`.
case ${BASH:-} in */bash) ;; *)
    command -v bash >/dev/null && exec bash "$0" "$@"
    echo "error: bash is missing; install the package bash" >&2
    exit 1
    ;;
esac
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/lib.sh
. deploy/lib.sh

usage() {
    cat <<'TEXT'
Usage: deploy/recover.sh FILE NODE...

Writes the backup FILE from the stopped nodes that survived the loss of a majority, and reports how
recent it is. Their data is not modified. See docs/operations/containers.md.

Example:
  deploy/recover.sh ~/recovered.backup rdb_replica_3 rdb_replica_4
TEXT
}

main() {
    local file name mounts=() status=0
    case ${1:-} in --help | -h) usage && return ;; esac
    [[ $# -ge 2 && $1 != -* && $1 != rdb_replica_? ]] ||
        fail "expected a file and the surviving nodes" "deploy/recover.sh --help"
    file=$(absolute "$1")
    shift
    check_mountable "$file"
    [ ! -e "$file" ] || fail "$file already exists" "restore it, or choose another name"
    choose_home
    read_variables
    choose_compose
    choose_owner
    [ -z "$(running 'rdb_replica_.')" ] || fail "nodes are still running" "./stopDev.sh"
    for name in "$@"; do
        if [[ $name != rdb_replica_? ]] || ! has_data "$name"; then
            fail "there is no data of a node '$name' in $(data_place)" "name only the survivors"
        fi
        mounts+=(-v "$(data_of "$name"):/$name:ro")
    done
    local settings=$RDB_HOME/rdb/backup.env recipients=${RDB_BACKUP_RECIPIENTS:-}
    if [ -z "$recipients" ] && [ -f "$settings" ]; then
        recipients=$(sed -n 's/^RDB_BACKUP_RECIPIENTS=//p' "$settings")
    fi
    [ "$recipients" != off ] || recipients=
    scratch=$(mktemp "$file.XXXXXX")
    volume=$(docker volume create)
    trap 'rm -f "$scratch"; docker volume rm "$volume" >/dev/null' EXIT
    # The copies go to a volume, because Docker Desktop's shared folders cannot hold LMDB.
    # --yes confirms that the old nodes are gone, which `startupDev.sh --restore` enforces.
    run_as_caller --network none "${mounts[@]}" -v "$volume:/tmp" --workdir /tmp \
        -e "RDB_BACKUP_RECIPIENTS=$recipients" \
        "${RDB_IMAGE:-rdb:dev}" recover "${@/#//}" --only-file --yes --file="${file##*/}" ||
        status=$?
    # 22 can mean that the backup is incomplete. That file is still worth keeping.
    [ "$status" = 0 ] || [ "$status" = 22 ] || exit "$status"
    run_as_caller --network none --log-driver none -v "$volume:/tmp:ro" debian:bookworm-slim \
        cat "/tmp/${file##*/}" >"$scratch" || exit $((status > 0 ? status : 1))
    mv "$scratch" "$file"
    say "To replace the cluster with it:"
    say "  ./stopDev.sh --move-data && ./startupDev.sh --restore $(printf %q "$file")"
    [ -z "$recipients" ] || say "The file is encrypted, so add --identity with your private key."
    return "$status"
}

main "$@"
