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
Usage: ./stopDev.sh [--volumes [--yes]]

Stops the nodes, after they finish their requests, and the proxy.

  --volumes  also delete the nodes' data, except the data saved from removed nodes
  --yes      delete without asking for confirmation
  --help     print this help
TEXT
}

main() {
    local volumes=no yes=no n
    while [ $# -gt 0 ]; do
        case $1 in
        --volumes) volumes=yes ;;
        --yes) yes=yes ;;
        --help | -h)
            usage
            return
            ;;
        *) fail "unknown argument '$1'" "./stopDev.sh --help" ;;
        esac
        shift
    done
    choose_home
    read_variables
    # Cover every node that may exist.
    for ((n = 0; n < nodes_max; n++)); do states[n]=member; done
    choose_profiles
    choose_compose
    choose_owner
    [ "$volumes" = no ] || check_home
    "${compose[@]}" down --remove-orphans >&2
    [ "$volumes" = yes ] && remove_volumes "$yes"
    return 0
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
    rm -f "$RDB_HOME/rdb/admin.token"
    say "removed the nodes' data"
}

main "$@"
