# shellcheck shell=bash
# The part of startupDev.sh that resizes a running cluster to RDB_NODES nodes, or finishes an
# interrupted resize. nodes.sh describes the node states.

resize() {
    local name
    fetch_overview
    for name in $(nodes member leaving); do
        if was_removed "$name"; then remove "$name"; fi
    done
    clean_up_removed
    [ -z "${RDB_NODES:-}" ] || plan
    [ -z "$(nodes joining)" ] || grow
    [ -z "$(nodes leaving)" ] || shrink
}

# Fetches the cluster overview, which the functions below search.
fetch_overview() {
    overview=$(request /v1/cluster --retry 3) ||
        fail "cannot get the node list through the proxy" "deploy/compose.sh logs --tail 20"
}

# has NAME [PATTERN]: whether the cluster has such a node, with fields that match.
has() {
    local pattern="\"name\":\"$1\",[^{}]*\"address\":[^{}]*${2:-}"
    [[ $overview =~ $pattern ]]
}

# Succeeds if every node with this name has been removed or is being removed.
was_removed() {
    [[ $overview == *"\"name\":\"$1\""* ]] &&
        ! has "$1" '"state":"(joining|active|spare|draining|drained|dead)"'
}

# Runs rdbctl in a node that is ready and is not leaving.
rdbctl() {
    local name
    name=$(first_serving member) || fail "none of the remaining nodes is ready" "deploy/compose.sh ps"
    as_operator "$name" "$@" >&2
}

# To grow, keeps nodes that were leaving, then adds new ones with the lowest free numbers. To
# shrink, picks nodes that have not joined yet, then those with the highest numbers.
plan() {
    local n name state few='"replicas":[12][,}]'
    if [ "$RDB_NODES" -lt 3 ] && [ "$(count member leaving)" -ge 3 ] &&
        [[ ! $overview =~ $few ]]; then
        name=${RDB_PREFIX:-}$(first_serving member)
        fail "RDB_NODES=$RDB_NODES would leave one voter, whose loss cannot be repaired" \
            "keep 3 nodes, or accept the risk: docker exec $name rdbctl cluster set replicas=1"
    fi
    for name in $(nodes leaving); do
        [ "$(count joining member)" -lt "$RDB_NODES" ] || break
        if has "$name"; then rdbctl node undrain "$name" --no-wait; fi
        states[${name##*_}]=joining
    done
    for ((n = 0; $(count joining member) < RDB_NODES; n++)); do
        states[n]=${states[n]:-joining}
    done
    for state in joining member; do
        for ((n = nodes_max - 1; n >= 0 && $(count joining member) > RDB_NODES; n--)); do
            if [ "${states[n]:-}" = $state ]; then states[n]=leaving; fi
        done
    done
    first_serving member >/dev/null ||
        fail "none of the nodes that would remain is ready" "see why: deploy/compose.sh logs --tail 20"
    save_nodes
}

grow() {
    local name
    say "adding $(nodes joining | commas)"
    prepare_nodes >/dev/null
    # shellcheck disable=SC2046
    up $(nodes joining)
    for name in $(nodes joining); do
        eventually has_joined "$name" ||
            fail "$name has not joined yet, or is still copying" \
                "see docker exec ${RDB_PREFIX:-}$name rdbctl status, then rerun this script"
        states[${name##*_}]=member
    done
    save_nodes
    wait_for_proxy
}

# Succeeds if the node is ready and no placement step is pending for it.
has_joined() {
    serves "$1" && fetch_overview && has "$1" && [[ $overview != *"\"node\":\"$1\""* ]]
}

shrink() {
    local name living=''
    say "draining $(nodes leaving | commas)"
    wait_for_proxy
    fetch_overview
    for name in $(nodes leaving); do
        if has "$name" '"reachable":true' || serves "$name"; then
            living+=" $name"
        else
            remove "$name"
        fi
    done
    # Start all drains together, so that no replica moves to a node that is about to leave.
    for name in $living; do rdbctl node drain "$name" --no-wait || stuck "$name"; done
    for name in $living; do
        rdbctl node drain "$name" || stuck "$name"
        remove "$name"
    done
    clean_up_removed
}

# The cluster rejects the removal of a node that it still needs.
remove() {
    # Stop a node that has not joined, so that it cannot join later. rdbctl then exits with 3.
    has "$1" || docker stop "${RDB_PREFIX:-}$1" >/dev/null
    rdbctl node remove "$1" || [ $? -eq 3 ] || stuck "$1"
    states[${1##*_}]=removed
    save_nodes
}

stuck() {
    fail "$1 cannot leave yet" \
        "fix that and retry, or keep the node: RDB_NODES=$(count member leaving) ./startupDev.sh"
}

clean_up_removed() {
    local name
    [ -n "$(nodes removed)" ] || return 0
    wait_for_proxy
    # shellcheck disable=SC2046
    "${compose[@]}" rm --stop --force $(nodes removed) >&2
    for name in $(nodes removed); do
        say "$name is removed"
        move_data_aside "$name"
        unset "states[${name##*_}]"
        save_nodes
    done
}

wait_for_proxy() {
    eventually proxy_has_members ||
        fail "the proxy has not loaded the new node list" \
            "docker logs --tail 20 ${RDB_PREFIX:-}rdbproxy"
}

proxy_has_members() {
    [ "$(docker exec "${RDB_PREFIX:-}rdbproxy" rdb-haproxy servers | cut -d' ' -f1)" = \
        "$(nodes member)" ]
}
