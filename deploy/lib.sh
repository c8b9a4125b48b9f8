# shellcheck shell=bash
# Functions that startupDev.sh and stopDev.sh share. They choose the containers' user, the data
# directory and the Compose command.

readonly deploy_dir=$PWD/deploy
# shellcheck source=deploy/nodes.sh
. "$deploy_dir/nodes.sh"
# shellcheck source=deploy/files.sh
. "$deploy_dir/files.sh"

say() {
    printf '%s\n' "$*" >&2
}

# fail MESSAGE HINT
fail() {
    say "error: $1"
    say " hint: $2"
    exit 1
}

choose_home() {
    RDB_HOME=$(absolute "${RDB_HOME:-$HOME}")
    export RDB_HOME
}

# assignments NAME...: prints NAME=VALUE for each variable that has a value.
assignments() {
    local name
    for name in "$@"; do
        if [ -n "${!name:-}" ]; then printf '%s=%s\n' "$name" "${!name}"; fi
    done
}

# Loads the variables that the cluster in RDB_HOME was started with, if there is one.
read_variables() {
    local name value
    [ -f "$RDB_HOME/rdb/compose.env" ] || return 0
    while IFS='=' read -r name value; do export "$name=$value"; done <"$RDB_HOME/rdb/compose.env"
}

# Containers run as the caller, who then owns the volumes. If the caller is root, they run as an
# unprivileged id instead. A rootless engine maps id 0 to the caller.
choose_owner() {
    local uid gid
    uid=$(id -u) gid=$(id -g)
    if is_rootless; then
        uid=0 gid=0
    elif [ "$uid" -eq 0 ]; then
        uid=10001 gid=10001
    fi
    export RDB_UID=${RDB_UID:-$uid} RDB_GID=${RDB_GID:-$gid}
}

is_rootless() {
    grep -qiE '^ *rootless(: true)?$' <<<"$(docker info 2>/dev/null)"
}

choose_compose() {
    command -v docker >/dev/null ||
        fail "no container engine found: the command docker is missing" \
            "install Docker, or run a cluster without containers: cargo run --release --bin rdb -- dev"
    local reason
    reason=$(docker version --format '{{.Server.Version}}' 2>&1 >/dev/null) ||
        fail "the container engine does not respond: $(tail -1 <<<"$reason")" \
            "start it (systemctl start docker), join the group docker, or run a cluster without containers: cargo run --release --bin rdb -- dev"
    if docker compose version >/dev/null 2>&1; then
        compose=(docker compose)
    elif command -v docker-compose >/dev/null; then
        compose=(docker-compose)
    else
        fail "Compose is missing" "install the package docker-compose-plugin or docker-compose"
    fi
    compose+=(--project-name "${COMPOSE_PROJECT_NAME:-rdb}" --file "$deploy_dir/docker-compose.yml")
    if [ "${RDB_VOLUMES:-}" = named ]; then compose+=(--file "$deploy_dir/named-volumes.yml"); fi
    if [ -f "$RDB_HOME/rdb/etcd.yml" ]; then compose+=(--file "$RDB_HOME/rdb/etcd.yml"); fi
    if [ -f "$RDB_HOME/rdb/backup.yml" ]; then compose+=(--file "$RDB_HOME/rdb/backup.yml"); fi
}

running() {
    docker ps --quiet --filter "name=^/${RDB_PREFIX:-}$1\$"
}

# run_as_caller ARGUMENT...: `docker run`, with the caller's access to the mounted files. Under
# SELinux a mount without `z` keeps its labels, because it may be any of the caller's files.
run_as_caller() {
    local user=(--user "$RDB_UID:$RDB_GID")
    [ "$(id -u)" -ne 0 ] || user=(--user 0:0 --cap-add DAC_OVERRIDE)
    docker run --rm --read-only --cap-drop ALL --security-opt label=disable "${user[@]}" "$@"
}

# inspect CONTAINER FORMAT: prints nothing if there is no such container.
inspect() {
    docker container inspect --format "$2" "${RDB_PREFIX:-}$1" 2>/dev/null || true
}

# Fails if containers with the same names belong to a cluster in another RDB_HOME.
check_home() {
    local name home
    for name in rdbproxy rdb_replica_0; do
        home=$(inspect $name '{{index .Config.Labels "rdb.home"}}')
        [ -z "$home" ] || [ "$home" = "$RDB_HOME" ] || [ "$home" -ef "$RDB_HOME" ] ||
            fail "there is a cluster already, with its files in $home" \
                "stop it first: RDB_HOME=$(printf %q "$home") ./stopDev.sh"
    done
}

# at_most SECONDS COMMAND...
at_most() {
    if command -v timeout >/dev/null; then
        timeout "$@"
    else
        # macOS has perl, but no timeout.
        perl -e 'alarm shift; exec @ARGV' "$@"
    fi
}
