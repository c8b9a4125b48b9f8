#!/bin/sh
# shellcheck shell=bash
# Creates the certificates of a cluster: a private CA, and a certificate signed by it for the proxy,
# each node, clients and administrators. Needs only openssl. Valid certificates are kept, so the
# script can run at any time. The nodes and the proxy load new files without a restart.
case ${BASH:-} in */bash) ;; *)
    command -v bash >/dev/null && exec bash "$0" "$@"
    echo "error: bash is missing; install the package bash" >&2
    exit 1
    ;;
esac
set -euo pipefail
umask 077

readonly ca_days=3650
# Some TLS clients reject server certificates with a longer lifetime.
readonly leaf_days=820
# A certificate that expires within this many days is renewed.
readonly renew_days=30
readonly nodes_max=9

usage() {
    cat <<'TEXT'
Usage: ./generateCerts.sh [--host NAME]... [--renew | --renew-ca]

Creates the certificates of an rdb cluster in ${RDB_HOME:-$HOME}/rdb/certs. Certificates that are
valid for at least 30 more days are kept. RDB_NODES sets the number of nodes (default: 5).

  --host NAME   add a DNS name or IP address that clients use to reach the proxy;
                later runs remember it
  --renew       reissue all certificates; clients are not affected
  --renew-ca    create the next CA and add it to ca.crt, so that both CAs are trusted.
                Give clients the new ca.crt, then run --renew to sign with the new CA.
                The next --renew-ca removes the old CA from ca.crt
  --help        print this help

Files:
  ca.crt                            the CA certificates to trust
  ca.own.crt, ca.key                the CA that signs
  haproxy/haproxy.{pem,crt}         the proxy
  nodes/rdb_replica_N.{crt,key}     the nodes
  clients/{admin,client}.{crt,key}  administrators and clients
  containers/                       the copies that each container mounts
Only their owner can read the keys. See docs/operations/tls.md.
TEXT
}

fail() {
    printf 'generateCerts.sh: %s\n' "$1" >&2
    exit "${2:-1}"
}

main() {
    local renew=no hosts=()
    while [ $# -gt 0 ]; do
        case $1 in
        --host)
            [ $# -ge 2 ] || fail "--host needs a name" 2
            is_host "$2" || fail "'$2' is neither a DNS name nor an IP address" 2
            hosts+=("$2")
            shift
            ;;
        --renew) renew=leaves ;;
        --renew-ca) renew=ca ;;
        --help | -h)
            usage
            return
            ;;
        *) fail "unknown argument '$1'; see --help" 2 ;;
        esac
        shift
    done
    [[ ${RDB_NODES:-5} == [1-$nodes_max] ]] || fail "RDB_NODES must be from 1 to $nodes_max" 2
    command -v openssl >/dev/null || fail "openssl is missing; install the package openssl"

    readonly certs="${RDB_HOME:-$HOME}/rdb/certs"
    mkdir -p "$certs/haproxy" "$certs/nodes" "$certs/clients"
    cd "$certs"
    exec 9>.lock
    acquire_lock
    work=$(mktemp -d .work.XXXXXX)
    trap 'rm -rf "$work"' EXIT
    : >"$work/issued"

    remember_hosts "${hosts[@]+"${hosts[@]}"}"
    ensure_ca "$renew"
    ensure_leaf "$renew" haproxy/haproxy rdb_proxy proxy "$(proxy_names)"
    bundle_for_haproxy
    local n
    for n in $(node_numbers); do
        ensure_leaf "$renew" "nodes/rdb_replica_$n" "rdb_replica_$n" node \
            "DNS:rdb_replica_$n,DNS:localhost,IP:127.0.0.1,IP:::1"
    done
    ensure_leaf "$renew" clients/admin admin admin "DNS:admin"
    ensure_leaf "$renew" clients/client client client "DNS:client"
    fill_containers
    report
}

# Serializes runs of this script by locking file descriptor 9. macOS has perl, but no flock.
acquire_lock() {
    if command -v flock >/dev/null; then
        flock 9
    else
        command -v perl >/dev/null || fail "flock is missing; install the package util-linux"
        perl -e 'use Fcntl ":flock"; open(F, ">&=9"); flock(F, LOCK_EX) or die "$!\n"'
    fi || fail "cannot lock $certs/.lock"
}

# Includes removed nodes: their certificates stay valid for a later node of the same name.
node_numbers() {
    local n
    for ((n = 0; n < nodes_max; n++)); do
        if [ $n -lt "${RDB_NODES:-5}" ] || [ -e "nodes/rdb_replica_$n.crt" ]; then echo $n; fi
    done
}

is_host() {
    is_address "$1" || [[ $1 =~ ^[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}$ && ! $1 =~ ^[0-9.]+$ ]]
}

is_address() {
    local byte='(25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])'
    [[ $1 =~ ^($byte\.){3}$byte$ || $1 =~ ^[0-9A-Fa-f:]*:[0-9A-Fa-f:]*:[0-9A-Fa-f:.]*$ ]]
}

# Saves the --host arguments for later runs, one per line.
remember_hosts() {
    local host
    touch hosts
    for host in "$@"; do
        grep -qxF -- "$host" hosts || printf '%s\n' "$host" >>hosts
    done
}

proxy_names() {
    local names="DNS:localhost,IP:127.0.0.1,IP:::1,DNS:rdbproxy" host
    while read -r host; do
        if is_address "$host"; then
            names+=",IP:$host"
        elif is_host "$host"; then
            names+=",DNS:$host"
        fi
    done < <(uname -n; cat hosts)
    printf '%s' "$names"
}

ensure_ca() {
    local renew=$1
    if ! good ca ca.own.crt; then
        new_ca ca
        mv -f ca.crt ca.own.crt
        trust ca.own.crt
        ca_is_new=yes
    elif [ "$renew" = ca ]; then
        new_ca ca.next
        trust ca.own.crt ca.next.crt
    elif [ "$renew" = leaves ] && [ -s ca.next.crt ]; then
        mv -f ca.next.key ca.key
        mv -f ca.next.crt ca.own.crt
    fi
}

trust() {
    cat "$@" >"$work/ca.crt"
    place "$work/ca.crt" ca.crt 644
}

# Prints a complete openssl configuration, so that the system's configuration has no effect.
# settings [USAGE ALTERNATIVE-NAMES]
settings() {
    cat <<TEXT
[req]
distinguished_name = name
[name]
[ca]
default_ca = rdb
[rdb]
database = $work/issued
new_certs_dir = $work
serial = $work/serial
default_md = sha256
policy = any
[any]
organizationName = supplied
organizationalUnitName = optional
commonName = supplied
[authority]
basicConstraints = critical,CA:TRUE,pathlen:0
keyUsage = critical,keyCertSign,cRLSign
subjectKeyIdentifier = hash
[leaf]
basicConstraints = critical,CA:FALSE
keyUsage = critical,digitalSignature
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
extendedKeyUsage = ${1:-none}
subjectAltName = ${2:-none}
TEXT
}

# sign SUBJECT KEY DAYS ARGUMENT...: creates $work/crt using $work/openssl.cnf. The certificate is
# backdated by an hour, to tolerate clock skew.
sign() {
    local subject=$1 key=$2 days=$3
    shift 3
    printf '1%s\n' "$(openssl rand -hex 15)0" >"$work/serial"
    openssl req -new -config "$work/openssl.cnf" -key "$key" -subj "$subject" \
        -out "$work/csr" 2>"$work/reason" &&
        openssl ca -batch -notext -preserveDN -config "$work/openssl.cnf" \
            -startdate "$(TZ=AGO1 date +%y%m%d%H%M%SZ)" -days "$days" -in "$work/csr" \
            -out "$work/crt" "$@" 2>"$work/reason" ||
        fail "openssl could not create the certificate for $subject: $(cat "$work/reason")"
}

# Installs the key first, so that a certificate never exists without its key.
new_ca() {
    new_key "$work/ca.key"
    settings >"$work/openssl.cnf"
    sign "/O=rdb/CN=rdb authority $(openssl rand -hex 4)" "$work/ca.key" "$ca_days" \
        -extensions authority -selfsign -keyfile "$work/ca.key"
    place "$work/ca.key" "$1.key" 600
    place "$work/crt" "$1.crt" 644
}

# ensure_leaf RENEW PATH NAME ROLE ALTERNATIVE-NAMES
ensure_leaf() {
    local renew=$1 path=$2 name=$3 role=$4 names=$5 usage=clientAuth
    if [ "$renew" != leaves ] && [ -z "${ca_is_new:-}" ] && good "$path" "$path.crt" &&
        [ "$(cat "$path.names" 2>/dev/null)" = "$names" ]; then
        return
    fi
    case $role in node | proxy) usage=serverAuth,clientAuth ;; esac
    new_key "$work/key"
    # The nodes and the proxy take the name from the subject's CN, and the role from its OU.
    settings "$usage" "$names" >"$work/openssl.cnf"
    sign "/O=rdb/OU=$role/CN=$name" "$work/key" "$leaf_days" \
        -extensions leaf -cert ca.own.crt -keyfile ca.key
    place "$work/key" "$path.key" 600
    place "$work/crt" "$path.crt" 644
    printf '%s' "$names" >"$path.names"
}

new_key() {
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1" 2>/dev/null ||
        fail "openssl could not generate a key"
}

# HAProxy needs the certificate and the key in one file.
bundle_for_haproxy() {
    local file=haproxy/haproxy
    if [ -f "$file.key" ]; then
        cat "$file.crt" "$file.key" >"$work/pem"
        place "$work/pem" "$file.pem" 600
        rm -f "$file.key"
    fi
}

# Gives each container a directory with only the files that it needs. Containers mount the whole
# directory, because a mounted file would not change when it is replaced.
fill_containers() {
    local n
    put_into rdbproxy haproxy/haproxy.pem haproxy.pem 600
    put_into rdbproxy ca.crt ca.crt 644
    for n in $(node_numbers); do
        put_into "rdb_replica_$n" "nodes/rdb_replica_$n.key" node.key 600
        put_into "rdb_replica_$n" "nodes/rdb_replica_$n.crt" node.crt 644
        put_into "rdb_replica_$n" ca.crt ca.crt 644
    done
}

# put_into CONTAINER FILE NAME MODE
put_into() {
    local directory=containers/$1 file=$2 name=$3
    mkdir -p "$directory"
    if [ "$(cat "$file")" != "$(cat "$directory/$name" 2>/dev/null)" ]; then
        cp "$file" "$work/copy"
        set_owner "$work/copy"
        place "$work/copy" "$directory/$name" "$4"
    fi
    set_owner "$directory"
}

# Containers do not run as root. If root starts them, they run as RDB_UID.
set_owner() {
    if [ "$(id -u)" -eq 0 ]; then
        chown "${RDB_UID:-10001}:${RDB_GID:-10001}" "$1"
    fi
}

# Succeeds if the key and the certificate exist, match and do not expire soon. A CA that OpenSSL
# 1.1.1 created with the system's configuration has a duplicate Basic Constraints extension, which
# nodes reject.
good() {
    local path=$1 certificate=$2 key=$1.key
    [ -f "$key" ] || key=$path.pem
    [ -s "$certificate" ] && [ -s "$key" ] &&
        openssl x509 -in "$certificate" -noout -checkend $((renew_days * 86400)) >/dev/null 2>&1 &&
        [ "$(openssl x509 -in "$certificate" -noout -text | grep -c 'Basic Constraints')" = 1 ] &&
        [ "$(openssl x509 -in "$certificate" -noout -pubkey)" = \
            "$(openssl pkey -in "$key" -pubout 2>/dev/null)" ]
}

# Replaces a file atomically.
place() {
    chmod "$3" "$1"
    mv -f "$1" "$2"
}

report() {
    local file
    printf 'certificates in %s\n' "$certs"
    for file in ca.crt haproxy/haproxy.crt nodes/*.crt clients/*.crt; do
        printf '  %-26s until %s\n' "$file" \
            "$(openssl x509 -in "$file" -noout -enddate | cut -d= -f2)"
    done
}

main "$@"
