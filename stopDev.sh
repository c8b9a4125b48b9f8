#!/bin/sh
# shellcheck shell=bash
# Stops the cluster that startupDev.sh started. Keeps the certificates and, by default, the data.
case ${BASH:-} in */bash) ;; *)
    command -v bash >/dev/null && exec bash "$0" "$@"
    echo "error: bash is missing; install the package bash" >&2
    exit 1
    ;;
esac
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=deploy/lib.sh
. deploy/lib.sh

usage() {
    cat <<'TEXT'
Usage: ./stopDev.sh [--volumes [--yes] | --move-data]

Stops the nodes, after they finish their requests, and the proxy.

  --volumes    also delete the nodes' data; backups and data that was moved aside are kept
  --yes        delete without asking for confirmation
  --move-data  move the nodes' data aside, to make room for ./startupDev.sh --restore
  --help       print this help
TEXT
}

main() {
    local volumes=no move=no yes=no n
    while [ $# -gt 0 ]; do
        case $1 in
        --volumes) volumes=yes ;;
        --move-data) move=yes ;;
        --yes) yes=yes ;;
        --help | -h)
            usage
            return
            ;;
        *) fail "unknown argument '$1'" "./stopDev.sh --help" ;;
        esac
        shift
    done
    [ "$volumes" = no ] || [ "$move" = no ] ||
        fail "--volumes deletes the data, and --move-data keeps it" "choose one of them"
    choose_home
    read_variables
    # Cover every node that may exist.
    for ((n = 0; n < nodes_max; n++)); do states[n]=member; done
    choose_profiles
    choose_compose
    choose_owner
    if [ "$volumes" = yes ] || [ "$move" = yes ]; then check_home; fi
    "${compose[@]}" down --remove-orphans >&2
    if [ "$volumes" = yes ]; then remove_volumes "$yes"; fi
    if [ "$move" = yes ]; then move_data; fi
}

move_data() {
    local name
    for name in $(nodes member); do move_data_aside "$name"; done
    forget_cluster
}

# Removes the files that are only valid with the nodes' data.
forget_cluster() {
    rm -f "$RDB_HOME"/rdb/{admin.token,restoring,restoring.backup,restoring.backup.new}
    rm -rf "${RDB_HOME:?}/rdb/state/rdb"
}

remove_volumes() {
    local answer n
    if [ "$1" = no ]; then
        [ -t 0 ] || fail "removing the data needs confirmation" "add --yes"
        read -r -p "Remove all data in $(data_place)? [y/N] " answer
        [[ $answer =~ ^[yY]$ ]] || { say "kept the data"; return; }
    fi
    "${compose[@]}" down --volumes >&2
    for ((n = 0; n < nodes_max; n++)); do
        rm -rf "${RDB_HOME:?}/rdb_replica_$n"
    done
    forget_cluster
    say "removed the nodes' data"
}

main "$@"
