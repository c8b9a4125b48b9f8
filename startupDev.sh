#!/bin/sh
# shellcheck shell=bash
# Starts a cluster and its proxy in containers on this machine, and waits until it serves requests.
# The script can be rerun at any time: containers that are up to date keep running.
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
# shellcheck source=deploy/resize.sh
. deploy/resize.sh
# shellcheck source=deploy/etcd.sh
. deploy/etcd.sh
# shellcheck source=deploy/backups.sh
. deploy/backups.sh
# shellcheck source=deploy/restore.sh
. deploy/restore.sh
# shellcheck source=deploy/progress.sh
. deploy/progress.sh

usage() {
    cat <<'TEXT'
Usage: ./startupDev.sh [--auth] [--binaries DIRECTORY] [--restore SOURCE [OPTION]...]

Creates any missing certificates, builds the images, starts the nodes and the proxy, waits until
every group has a leader, and prints an example request. Running nodes whose image or settings
have changed are restarted one at a time, so that the cluster stays available.

  --auth                enable auth: requests need a token, and an admin token is saved
                        in $RDB_HOME/rdb/admin.token
  --binaries DIRECTORY  use rdb and rdbctl from DIRECTORY instead of building them
  --restore SOURCE      create the cluster from a backup file, an etcd snapshot, or the newest
                        backup in a directory or in s3://BUCKET/PREFIX; never overwrites data
    --at TIME           restore the data as of TIME, such as 2027-01-05T10:00:00Z
    --cluster ID        use this cluster's backups, if SOURCE has those of several
    --identity FILE     decrypt the backup with this age key
    --copy              create a copy that replaces no cluster, as for a drill
    --drop-tokens       make the backup's tokens invalid [default: --keep-tokens]
    --bump-revision N   continue the revisions N above the larger of 2^40 and the saved one
    --into COLLECTION   the collection for an etcd snapshot's keys [default: etcd]
  --help                print this help

Environment variables:
  RDB_NODES           number of nodes, 1 to 9; remembered         [default: 5]
  RDB_BACKUP_TO       where hourly backups go: a directory,
                      s3://BUCKET/PREFIX, or off; remembered      [default: off]
  RDB_BACKUP_*        the other backup settings; remembered
  RDB_HOME            directory for data and certificates         [default: $HOME]
  RDB_HTTPS_PORT      the proxy's port on 127.0.0.1               [default: 443]
  RDB_ETCD_PORT       its port for etcd's API, or off             [default: 2379]
  RDB_ETCD_STORES     more etcd stores, as NAME=PORT,NAME=PORT    [default: none]
  RDB_ETCD_PLAINTEXT  true: no TLS on the etcd ports              [default: false]
  RDB_GROUPS          number of data groups in a new cluster      [default: 2]
  RDB_DISK_RESERVE    free space below which a disk is full       [default: 512MiB]
  RDB_VOLUMES         named: keep data in Docker volumes          [default: on Docker Desktop]
  RDB_PROFILE         dist: fastest binaries, slow rebuilds       [default: incremental]
Put other node settings in $RDB_HOME/rdb/node.env. See docs/operations/containers.md.

Examples:
  RDB_NODES=7 ./startupDev.sh    grows the running cluster
  RDB_NODES=5 ./startupDev.sh    drains and removes two nodes, and keeps their data
  RDB_BACKUP_TO=~/rdb-backups ./startupDev.sh    turns backups on
  ./startupDev.sh --restore ~/rdb-backups        creates the cluster from the newest one
TEXT
}

main() {
    local binaries='' auth=''
    while [ $# -gt 0 ]; do
        case $1 in
        --auth) auth=yes ;;
        --binaries)
            [ $# -ge 2 ] || fail "--binaries needs a directory" "./startupDev.sh --help"
            binaries=$2
            shift
            ;;
        --restore | --at | --cluster | --identity | --bump-revision | --into)
            [ -n "${2:-}" ] || fail "$1 needs a value" "./startupDev.sh --help"
            set_restore_option "$1" "$2"
            shift
            ;;
        --keep-tokens | --drop-tokens | --copy) set_restore_option "$1" ;;
        --help | -h)
            usage
            return
            ;;
        *) fail "unknown argument '$1'" "./startupDev.sh --help" ;;
        esac
        shift
    done
    command -v curl >/dev/null || fail "curl is missing" "install the package curl"
    [[ ${RDB_NODES:-5} == [1-$nodes_max] ]] ||
        fail "RDB_NODES is '$RDB_NODES'" "set it to a number from 1 to $nodes_max"
    choose_home
    [ -z "${RDB_NODES:-}$restore_source${!RDB_BACKUP_*}" ] || keep_settings
    choose_volumes
    choose_compose
    choose_owner
    export COMPOSE_IGNORE_ORPHANS=true
    readonly port=${RDB_HTTPS_PORT:-443}
    readonly ca=$RDB_HOME/rdb/certs/ca.crt admin=$RDB_HOME/rdb/certs/clients/admin
    readonly token=$RDB_HOME/rdb/admin.token
    check_home
    check_port
    choose_etcd_ports
    choose_backups
    check_restore
    choose_nodes
    prepare_nodes >&2
    publish_etcd_ports
    save_backups
    write_variables
    save_nodes
    build "$binaries"
    check_backups
    [ -z "$restore_source" ] || restore
    start
    wait_for_cluster
    if [ -n "$restore_source" ] && auth_enabled; then auth=yes; fi
    [ -z "$auth" ] || enable_auth
    resize
    wait_for_members
    report
}

# Reuses the settings of the last run, so that a resize, a restore or a change to backups does not
# change anything else just because a variable was omitted.
keep_settings() {
    local name value
    [ -f "$RDB_HOME/rdb/compose.env" ] || return 0
    while IFS='=' read -r name value; do
        case $name in
        RDB_HTTPS_PORT | RDB_ETCD_PORT | RDB_ETCD_STORES | RDB_GROUPS | RDB_DISK_RESERVE | \
            RDB_ETCD_PLAINTEXT | RDB_LOG_FORMAT | RDB_NODE_MEMORY)
            export "$name=${!name:-$value}"
            ;;
        esac
    done <"$RDB_HOME/rdb/compose.env"
}

# A new cluster is bootstrapped at the requested size. An existing cluster starts with its current
# nodes, and is resized afterwards.
choose_nodes() {
    local n size
    read_nodes
    if is_bootstrapped; then return; fi

    [ -n "$restore_source" ] || ! ls "$RDB_HOME"/rdb/state/rdb/records/* >/dev/null 2>&1 ||
        fail "a cluster ran here before, but there is no data in $(data_place)" \
            "mount its disk, or pass --restore; for a new cluster, first run ./stopDev.sh --volumes"
    size=${RDB_NODES:-$(count joining member)}
    states=()
    for ((n = 0; n < size; n++)); do states[n]=member; done
}

is_bootstrapped() {
    if [ "${RDB_VOLUMES:-}" = named ]; then
        cluster_exists
    else
        ls "$RDB_HOME"/rdb_replica_*/identity >/dev/null 2>&1 || [ -n "$(running 'rdb_replica_.')" ]
    fi
}

# Succeeds if any node runs or has files.
cluster_exists() {
    local n
    [ -z "$(running 'rdb_replica_.')" ] || return 0
    for ((n = 0; n < nodes_max; n++)); do
        if has_data "rdb_replica_$n"; then return; fi
    done
    return 1
}

# An existing cluster keeps its storage. A new cluster on Docker Desktop uses named volumes, because
# shared folders lack the locks and the coherent memory maps that LMDB needs.
choose_volumes() {
    if ls "$RDB_HOME"/rdb_replica_*/identity >/dev/null 2>&1; then
        [ "${RDB_VOLUMES:-}" != named ] ||
            fail "there is data in $RDB_HOME/rdb_replica_*, and named volumes would be empty" \
                "unset RDB_VOLUMES, or remove the data: ./stopDev.sh --volumes"
    elif grep -qsx RDB_VOLUMES=named "$RDB_HOME/rdb/compose.env" ||
        [[ $(docker info --format '{{.OperatingSystem}}' 2>/dev/null) == *'Docker Desktop'* ]]; then
        export RDB_VOLUMES=${RDB_VOLUMES:-named}
    fi
}

# Fails if a program other than this cluster's proxy listens on the port.
check_port() {
    [ -n "$(running rdbproxy)" ] && return
    if is_listening "$port"; then
        fail "port $port is in use by another program" \
            "choose another one: RDB_HTTPS_PORT=8443 ./startupDev.sh"
    fi
    warn_of_privileged_port
}

# This is no error, because the engine may have been given the capability to bind such ports.
warn_of_privileged_port() {
    local first
    first=$(cat /proc/sys/net/ipv4/ip_unprivileged_port_start 2>/dev/null) || return 0
    if [ "$port" -lt "$first" ] && is_rootless; then
        say "warning: by default, a rootless engine cannot publish port $port"
        say "   hint: choose one from $first on: RDB_HTTPS_PORT=8443 ./startupDev.sh"
    fi
}

is_listening() {
    (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# Creates the certificates and the data directories.
prepare_nodes() {
    local names name
    names=$(nodes joining member leaving)
    RDB_NODES=$((${names##*_} + 1)) ./generateCerts.sh
    make_private_directory "$RDB_HOME/rdb/state"
    [ "${RDB_VOLUMES:-}" != named ] || return 0
    for name in $names; do make_private_directory "$RDB_HOME/$name"; done
}

# Saves the variables for stopDev.sh and for later Compose commands.
write_variables() {
    RDB_SETTINGS=$RDB_HOME/rdb/node.env
    [ -e "$RDB_SETTINGS" ] || cp deploy/node.env "$RDB_SETTINGS"
    # Covers everything that defines the proxy, except the rdb binary.
    RDB_PROXY_CHECKSUM=$(cat - deploy/*haproxy* deploy/errors/* deploy/docker-compose.yml \
        "$RDB_HOME/rdb/etcd.yml" <<<"$port $RDB_UID:$RDB_GID" | cksum | tr ' ' -)
    export RDB_SETTINGS RDB_PROXY_CHECKSUM
    assignments RDB_HOME RDB_UID RDB_GID RDB_PREFIX RDB_HTTPS_PORT RDB_GROUPS RDB_DISK_RESERVE \
        RDB_LOG_FORMAT RDB_NODE_MEMORY RDB_SETTINGS RDB_PROXY_CHECKSUM \
        RDB_ETCD_PORT RDB_ETCD_STORES RDB_ETCD_PLAINTEXT \
        RDB_VOLUMES RDB_IMAGE RDB_PROXY_IMAGE COMPOSE_PROJECT_NAME >"$RDB_HOME/rdb/compose.env"
}

build() {
    local binaries=$1 context
    # An attestation gives even a cached build a new image id, and Compose would replace every node.
    export BUILDX_NO_DEFAULT_ATTESTATIONS=1
    start_build_log
    if [ -n "$binaries" ]; then
        base_images debian:bookworm-slim
        say "using the binaries from $binaries"
        context=$(mktemp -d)
        # shellcheck disable=SC2064
        trap "rm -rf '$context'" EXIT
        deploy/rootfs.sh "$context" "$binaries/rdb" "$binaries/rdbctl"
        build_step "building the node's image" \
            docker build -t "${RDB_IMAGE:-rdb:dev}" -f deploy/Dockerfile.prebuilt "$context"
    else
        base_images rust:1.95-slim-bookworm debian:bookworm-slim
        compile
    fi
    build_step "building the proxy's image" \
        docker build -t "${RDB_PROXY_IMAGE:-rdb-proxy:dev}" -f deploy/Dockerfile.haproxy \
        --build-arg "RDB_IMAGE=${RDB_IMAGE:-rdb:dev}" .
}

# Keeps the first build with the current dependencies as an image. Later builds reuse its
# incremental cache.
compile() {
    local build=(docker build -f deploy/Dockerfile --build-arg "PROFILE=${RDB_PROFILE:-incremental}")
    local layers cache old
    say "compiling in a container; the first build is long (see README.md), and later ones reuse it"
    say "the compiler's output goes to $build_log"
    build_step "compiling the dependencies" "${build[@]}" --target dependencies -t rdb-dependencies .
    layers=$(docker image inspect --format '{{.RootFS.Layers}}' rdb-dependencies | cksum)
    cache=rdb-cache:${layers%% *}
    if ! docker image inspect "$cache" >/dev/null 2>&1; then
        for old in $(docker images --format '{{.Tag}}' rdb-cache); do
            docker rmi "rdb-cache:$old" >/dev/null || true
        done
        build_step "compiling rdb" "${build[@]}" --target build -t "$cache" .
    fi
    build_step "building the node's image" \
        "${build[@]}" --build-arg "CACHE=$cache" -t "${RDB_IMAGE:-rdb:dev}" .
}

# Pulls the base images, or builds them locally if the pull fails.
base_images() {
    local image
    for image in "$@"; do
        docker image inspect "$image" >/dev/null 2>&1 && continue
        if ! with_progress "pulling $image" at_most 300 docker pull -q "$image"; then
            say "cannot pull $image; building the base images on this machine"
            build_step "building $image" deploy/offline/make-base-images.sh "${image%%:*}"
        fi
    done
}

start() {
    local name serving=''
    if [ -n "$restore_source" ] || [ -z "$(running 'rdb_replica_.')" ]; then
        say "starting"
        up
        return
    fi
    # Start the unhealthy nodes first: their groups may need them for a majority while the others
    # restart.
    for name in $(nodes joining member leaving); do
        if serves "$name"; then serving+=" $name"; else up "$name"; fi
    done
    for name in $serving; do
        up "$name"
        eventually is_back "$name" ||
            fail "$name did not become ready again; the remaining nodes were not restarted" \
                "docker logs --tail 20 ${RDB_PREFIX:-}$name"
    done
    start_proxy
}

up() {
    "${compose[@]}" up -d --no-build "$@" >&2 && return
    warn_of_privileged_port
    return 1
}

# Replacing the proxy briefly closes its port, and an old gateway works with newer nodes. So the
# proxy is not replaced if only rdb has changed.
start_proxy() {
    if [ "$(inspect rdbproxy '{{.State.Running}} {{index .Config.Labels "rdb.settings"}}')" != \
        "true $RDB_PROXY_CHECKSUM" ]; then
        up rdbproxy
    elif [ "$(inspect rdbproxy '{{.Image}}')" != \
        "$(docker image inspect --format '{{.Id}}' "${RDB_PROXY_IMAGE:-rdb-proxy:dev}")" ]; then
        say "note: the proxy still runs the rdb that it started with. Replacing it briefly"
        say "      closes its port. To do so, run: deploy/compose.sh up -d rdbproxy"
    fi
}

serves() {
    docker exec "${RDB_PREFIX:-}$1" rdbctl health --quiet --timeout 2s >/dev/null 2>&1
}

# Succeeds if the node is ready, or if a pending removal has removed it in the meantime.
is_back() {
    serves "$1" || { overview=$(request /v1/cluster) && was_removed "$1"; }
}

# first_serving STATE...
first_serving() {
    local name
    for name in $(nodes "$@"); do
        if serves "$name"; then echo "$name" && return; fi
    done
    return 1
}

# request PATH [OPTION]...: sends a request through the proxy, with the admin certificate.
request() {
    curl --silent --fail --max-time 5 --cacert "$ca" --cert "$admin.crt" --key "$admin.key" \
        "${@:2}" "https://localhost:$port$1"
}

# as_operator NODE ARGUMENT...: runs rdbctl in the node's container, with the admin certificate. The
# key passes through a pipe, so that no container stores it.
as_operator() {
    cat "$admin.crt" "$admin.key" |
        docker exec -i "${RDB_PREFIX:-}$1" rdbctl --cert /dev/stdin --key /dev/null "${@:2}"
}

auth_enabled() {
    [[ $(request /v1/status --retry 3) == *'"auth":{"enabled":true'* ]]
}

# If auth is already enabled, its configuration is left unchanged.
enable_auth() {
    local closed=--closed made
    if auth_enabled; then
        [ ! -s "$token" ] || return 0
        closed=
    fi
    made=$(as_operator "$(first_serving member)" auth enable --quiet $closed) ||
        fail "cannot enable auth" "fix the error above, and rerun this script"
    printf '%s\n' "$made" | write_private "$token"
}

# eventually COMMAND...: retries the command for up to two minutes.
eventually() {
    local end=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $end ] || return 1
        sleep 0.5
    done
}

wait_for_cluster() {
    local reason
    eventually cluster_serves && return
    "${compose[@]}" ps >&2
    fail "the cluster is not ready: $reason" "deploy/compose.sh logs --tail 20"
}

# Succeeds if every group has a leader and the proxy responds. Otherwise `reason` says why not.
cluster_serves() {
    local name
    reason="no node is ready"
    name=$(first_serving member) || return 1
    reason=$(as_operator "$name" wait --nodes 1 --for 5s 2>&1) || return 1
    reason="the proxy does not respond"
    request /readyz >/dev/null
}

# Waits long enough for a wiped node to rejoin under its name, then warns about the nodes that are
# still not ready.
wait_for_members() {
    local name
    (rdbctl wait --endpoints "$(listed https://@:8080 member | commas)" --for 15s) 2>/dev/null &&
        return
    for name in $(nodes member); do
        serves "$name" ||
            say "warning: $name does not serve requests; see docker logs --tail 20 ${RDB_PREFIX:-}$name"
    done
}

report() {
    local base=https://localhost members size bearer='' pass=''
    members=$(nodes member) size="$(count member) nodes"
    [ "$size" != "1 nodes" ] || size="1 node"
    [ "$port" = 443 ] || base+=:$port
    if auth_enabled; then
        # shellcheck disable=SC2016
        bearer=' --oauth2-bearer "$RDBCTL_TOKEN"' pass='-e RDBCTL_TOKEN '
    fi
    cat <<TEXT
rdb serves at $base ($size; data in $(data_place))
$(backups_line)

Try it:${pass:+$(token_line)}
  curl --cacert $(printf %q "$ca")$bearer $base/command -d '{"action":"put","payload":{"collection":"test","value":"test1"}}'$(etcdctl_line "$bearer")

  docker exec $pass${RDB_PREFIX:-}${members%%[[:space:]]*} rdbctl status     shows the cluster's status
  ./stopDev.sh                             stops it and keeps the data

The web console is at $base/console/
  Accept the browser's certificate warning, or import this CA in its settings:
  $ca
TEXT
}

token_line() {
    if [ -s "$token" ]; then
        # shellcheck disable=SC2016
        printf '\n  export RDBCTL_TOKEN=$(cat %q)' "$token"
    else
        printf '\n  export RDBCTL_TOKEN=...                  auth is enabled; --auth creates a token'
    fi
}

main "$@"
