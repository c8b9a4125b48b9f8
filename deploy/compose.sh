#!/bin/sh
# shellcheck shell=bash
# Runs Compose on the cluster that startupDev.sh started: deploy/compose.sh ps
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
choose_home
# Starting the first node could bootstrap an empty cluster.
[[ ! -f $RDB_HOME/rdb/restoring || " $* " != *" up "* ]] ||
    fail "a restore is incomplete" "./startupDev.sh says how to resume it"
read_variables
read_nodes
choose_compose
choose_owner
exec "${compose[@]}" "$@"
