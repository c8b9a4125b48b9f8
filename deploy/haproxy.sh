#!/bin/bash
# The entry point of the proxy container: runs HAProxy, and the gateway behind it.
#
# When the certificates change, a new HAProxy process takes over the listening sockets and the old
# one finishes its requests. The gateway reads the certificates whenever it connects to a node. Both
# follow the mounted node list without a restart.
#
# `check` is the container's health check. `servers` lists the nodes.
set -u

readonly shipped=/etc/haproxy/haproxy.cfg
# The root file system is read-only.
readonly config=/dev/shm/haproxy.cfg
# One NAME=HOST:PORT line per node.
readonly nodes=/etc/rdb/nodes/servers
readonly certs=/etc/rdb/certs
readonly poll_interval=1
# Longer than a request takes, and shorter than the engine's grace period.
readonly finish_max=15
export RDB_STATS_PORT=8405

check() {
    exec 3<>/dev/tcp/127.0.0.1/8404 || exit 1
    printf 'GET /health HTTP/1.0\r\n\r\n' >&3
    read -r -t 2 _ status _ <&3
    [ "${status:-}" = 200 ]
}

certificate_stamps() {
    stat -c '%i %s %y' "$certs/haproxy.pem" "$certs/ca.crt" 2>/dev/null
}

# configure LIST: writes the shipped configuration with only these servers enabled. The stores in
# RDB_ETCD_STORES, which are separated by spaces, get the ports from 2380 on.
configure() {
    awk 'NR == FNR { split($0, node, "="); address[node[1]] = node[2]; next }
        $1 == "bind" && $2 == ":2379" {
            count = split(ENVIRON["RDB_ETCD_STORES"], stores, " ")
            for (n = 1; n <= count; n++) { print; $2 = ":" (2379 + n); $4 = stores[n] }
        }
        $1 == "server" && $2 ~ /^rdb_replica_/ {
            sub(/ disabled$/, "")
            $3 = $2 in address ? address[$2] : "127.0.0.1:8080 disabled"
        }
        { print }' - "$shipped" <<<"$1" >"$config.new" && mv "$config.new" "$config"
}

# Applies the configured servers to the running process. A removed server finishes its requests.
switch_servers() {
    {
        awk '$1 == "backend" { backend = $2 }
        $1 == "server" && $2 ~ /^rdb_replica_/ {
            set = "set server " backend "/" $2
            split($3, at, ":")
            if ($4 == "disabled") printf "%s state maint;", set
            else printf "%s fqdn %s;%s state ready;", set, at[1], set
        }
        END { print "show version" }' "$config" >&3 && cat <&3 >/dev/null
    } 3<>/dev/tcp/127.0.0.1/$RDB_STATS_PORT
}

# stop MASTER: waits for the requests in flight, but not for idle clients or streams.
stop() {
    local end=$((SECONDS + finish_max))
    # Connect before sending the signal, which closes every listener.
    exec 3<>/dev/tcp/127.0.0.1/$RDB_STATS_PORT && echo prompt >&3 && read -r -t 2 -d '>' _ <&3
    kill -USR1 "$1"
    trap '' PIPE
    while sleep 0.2 && [ $SECONDS -lt $end ] && [ "$(requests_in_flight)" != 0 ]; do :; done
    exec 3>&-
    # Let the last responses go out. If no client is idle, HAProxy exits by itself meanwhile.
    sleep 0.5
    kill -TERM "$1"
}

requests_in_flight() {
    local backends
    echo 'show stat -1 2 -1' >&3 && read -r -t 2 -d '>' backends <&3 &&
        awk -F, '$1 ~ /^(gateway|calls|etcd_calls|etcd_json|locks|lock_calls)$/ { n += $5 } END { print n }' <<<"$backends"
}

run() {
    local gateway master seen now ended listed
    listed=$(cat "$nodes") && configure "$listed" || exit 1
    rdb gateway --listen gateway --nodes-file "$nodes" \
        --cert "$certs/haproxy.pem" --key "$certs/haproxy.pem" --ca "$certs/ca.crt" &
    gateway=$!
    haproxy -W -db -f "$config" &
    master=$!
    trap 'stop $master &' TERM INT
    seen=$(certificate_stamps)
    while kill -0 $master 2>/dev/null; do
        sleep $poll_interval &
        wait -n $! $master $gateway
        if ! kill -0 $gateway 2>/dev/null; then
            echo "the gateway exited; restarting the container" >&2
            kill -USR1 $master
            wait $master
            exit 1
        fi
        now=$(cat "$nodes")
        if [ -n "$now" ] && [ "$now" != "$listed" ] && configure "$now" && switch_servers; then
            echo "nodes changed: ${now//$'\n'/,}"
            listed=$now
        fi
        now=$(certificate_stamps)
        if [ "$now" != "$seen" ]; then
            if haproxy -c -q -f "$config"; then
                echo "certificates changed: reloading HAProxy"
                kill -USR2 $master
                seen=$now
            else
                echo "cannot load the new certificates yet; keeping the old ones" >&2
            fi
        fi
    done
    wait $master
    ended=$?
    # 143 is the result of the SIGTERM that `stop` sends.
    [ $ended -ne 143 ] || ended=0
    # Stop the gateway last, because HAProxy uses it until it exits.
    kill $gateway
    wait $gateway
    return $ended
}

# Prints each node and its state in HAProxy.
servers() {
    exec 3<>/dev/tcp/127.0.0.1/8404 || exit 1
    printf 'GET /servers;csv HTTP/1.0\r\n\r\n' >&3
    awk 'NR == FNR { if ($1 == "server" && $4 != "disabled") listed[$2]; next }
        $1 == "nodes" && $2 in listed { print $2, $18 }' "$config" FS=, - <&3
}

case ${1:-run} in
check) check ;;
servers) servers ;;
run) run ;;
*)
    echo "usage: rdb-haproxy [run|check|servers]" >&2
    exit 2
    ;;
esac
