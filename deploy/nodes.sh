# shellcheck shell=bash
# Tracks the cluster's nodes, and writes the node lists that the containers mount.
#
# states[N] is the state of rdb_replica_N. It is saved before each step, so that an interrupted run
# can be repeated:
#
#   joining  runs, and is not in the proxy yet
#   member   runs, and is in the proxy
#   leaving  runs, is out of the proxy, and is to be drained and removed
#   removed  the cluster has removed it; its container and data are not cleaned up yet

# shellcheck disable=SC2034
readonly nodes_max=9

# A cluster without the file has five nodes.
read_nodes() {
    local name state
    states=(member member member member member)
    if [ -s "$RDB_HOME/rdb/nodes/states" ]; then
        states=()
        while read -r name state; do states[${name##*_}]=$state; done <"$RDB_HOME/rdb/nodes/states"
    fi
    choose_profiles
}

# nodes STATE...: prints the names of the nodes in these states, one per line.
nodes() {
    local n
    for n in "${!states[@]}"; do
        if [[ " $* " == *" ${states[n]} "* ]]; then echo "rdb_replica_$n"; fi
    done
}

# count STATE...
count() {
    nodes "$@" | grep -c . || true
}

# listed PATTERN STATE...: prints PATTERN for each such node, with @ replaced by its name.
listed() {
    local name
    for name in $(nodes "${@:2}"); do echo "${1//@/$name}"; done
}

commas() {
    local lines
    lines=$(cat)
    echo "${lines//$'\n'/,}"
}

# Each node's service has a profile of its name.
choose_profiles() {
    COMPOSE_PROFILES=$(nodes joining member leaving | commas)
    export COMPOSE_PROFILES
}

save_nodes() {
    local n variables
    mkdir -p "$RDB_HOME/rdb/nodes"
    chmod 755 "$RDB_HOME/rdb/nodes"
    publish states "$(for n in "${!states[@]}"; do echo "rdb_replica_$n ${states[n]}"; done)"
    publish seeds "$(listed @=@:7402 joining member leaving)"
    publish servers "$(listed @=@:8080 member)"
    publish targets.yml "$(listed '- targets: ["@:8080"]' joining member leaving)"
    choose_profiles
    variables=$(grep -v ^COMPOSE_PROFILES= "$RDB_HOME/rdb/compose.env")
    publish ../compose.env "$variables"$'\n'"COMPOSE_PROFILES=$COMPOSE_PROFILES"
}

# publish FILE TEXT: replaces a file atomically.
publish() {
    local file=$RDB_HOME/rdb/nodes/$1
    printf '%s\n' "$2" >"$file.new"
    chmod 644 "$file.new"
    mv -f "$file.new" "$file"
}
