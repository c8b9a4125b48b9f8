# shellcheck shell=bash
# The part of startupDev.sh that publishes the proxy's ports for etcd's API.
#
# Inside the container, the default store has port 2379, and haproxy.sh gives the others the ports
# from 2380 on.

# Sets `etcd_port`, which is empty if the default store is not published, `etcd_stores`, the names
# of the other stores, and `etcd_mappings`, the published ports in Compose's notation.
choose_etcd_ports() {
    local store inside=2379 stores=${RDB_ETCD_STORES:-} taken=" $port "
    local number='[1-9][0-9]{0,4}'
    local pair="[A-Za-z0-9_.-]+=$number"
    etcd_port=${RDB_ETCD_PORT:-2379} etcd_stores='' etcd_mappings=''
    [[ $etcd_port =~ ^(off|$number)$ ]] ||
        fail "RDB_ETCD_PORT is '$etcd_port'" "set it to a port number, or to off"
    [[ -z $stores || $stores =~ ^$pair(,$pair)*$ ]] ||
        fail "RDB_ETCD_STORES is '$stores'" "set it to a list such as events=2381,patroni=2382"
    [[ ${RDB_ETCD_PLAINTEXT:-false} =~ ^(true|false)$ ]] ||
        fail "RDB_ETCD_PLAINTEXT is '$RDB_ETCD_PLAINTEXT'" "set it to true or false"
    if [ "$etcd_port" = off ] || ! map_etcd_port etcd "$etcd_port" RDB_ETCD_PORT; then etcd_port=; fi
    for store in ${stores//,/ }; do
        inside=$((inside + 1))
        etcd_stores+=${etcd_stores:+ }${store%=*}
        map_etcd_port "${store%=*}" "${store#*=}" RDB_ETCD_STORES || true
    done
}

# map_etcd_port STORE PORT VARIABLE: maps the port to the caller's `inside`, unless it is in use.
map_etcd_port() {
    [ "$2" -le 65535 ] || fail "$3 has the port $2" "choose a port from 1 to 65535"
    if [[ $taken == *" $2 "* ]] || { ! is_published "$2" && is_listening "$2"; }; then
        say "warning: port $2 is in use; starting without a port for the etcd store '$1'"
        say "   hint: choose another one in $3"
        return 1
    fi
    taken+="$2 "
    etcd_mappings+="${etcd_mappings:+, }\"127.0.0.1:$2:$inside\""
}

# Whether this cluster's running proxy has the port.
is_published() {
    grep -q ":$1\$" <<<"$(docker port "${RDB_PREFIX:-}rdbproxy" 2>/dev/null)"
}

# Writes the ports to a Compose file of their own, because a variable cannot omit a port.
publish_etcd_ports() {
    cat >"$RDB_HOME/rdb/etcd.yml" <<TEXT
# Written by startupDev.sh, from RDB_ETCD_PORT, RDB_ETCD_STORES and RDB_ETCD_PLAINTEXT.
services:
  rdbproxy:
    ports: [$etcd_mappings]
    environment: {RDB_ETCD_STORES: "$etcd_stores", RDB_ETCD_PLAINTEXT: "${RDB_ETCD_PLAINTEXT:-false}"}
TEXT
    choose_compose
}

# etcdctl_line AUTH: prints an example on a new line, with credentials unless AUTH is empty.
etcdctl_line() {
    [ -n "$etcd_port" ] || return 0
    if [ "${RDB_ETCD_PLAINTEXT:-}" = true ]; then
        printf '\n  etcdctl --endpoints http://localhost:%s' "$etcd_port"
        [ -z "$1" ] || printf ' --user NAME:PASSWORD'
    else
        printf '\n  etcdctl --endpoints https://localhost:%s --cacert %q' "$etcd_port" "$ca"
        [ -z "$1" ] || printf ' --cert %q --key %q' "$admin.crt" "$admin.key"
    fi
    printf ' put greeting hello'
}
