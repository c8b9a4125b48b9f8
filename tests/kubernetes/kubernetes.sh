#!/bin/bash
# A real single-node Kubernetes 1.34 for tests. It needs root on Debian 12 with cgroup v1, and the
# programs that `cargo xtask setup` installs. It needs no image registry.
#
#   kubernetes.sh check                   fail, and say why, if this machine cannot run it
#   kubernetes.sh up                      start it, and print how long that took
#   kubernetes.sh exec COMMAND...         run kubectl, helm or any program on the node
#   kubernetes.sh import-image NAME DIR [USER [ENTRYPOINT [ARGUMENT...]]]
#                                         make the image localhost/NAME from a root directory
#   kubernetes.sh down                    stop everything and delete the state
#
#   RDB_BIN     folder with the rdb binary that serves as Kubernetes' etcd
#   K8S_STATE   state and logs (default /var/tmp/rdb-k8s); one folder for each cluster
#   K8S_TOOLS   folder with Kubernetes, CoreDNS and Helm in bin/ (default target/tools/helm)
#
# The cluster has DNS, Services, the image localhost/busybox:test, and a default storage class with
# 128 volumes. Each is a directory that contains lost+found, has no size limit, and is used once.
# The node is in zone a, and pods get that label, as they do by default from Kubernetes 1.35 on.
#
# Everything runs in its own network, mount, pid, ipc, uts and cgroup namespaces, below the caller's
# cgroups. No interface leads outside, and the host's sysctls are read-only.
set -euo pipefail

self=$(realpath "$0")
state=${K8S_STATE:-/var/tmp/rdb-k8s}
unpacked=$(realpath -m "${self%/*}/../../target/tools")
tools=$(realpath -m "${K8S_TOOLS:-$unpacked/helm}")
namespaces=(--net --mount --pid --ipc --uts --cgroup --kill-child --mount-proc)
node_ip=10.244.0.1
# The node runs a copy of this script from outside the checkout, and inherits its PATH.
[[ ${1:-} == _* ]] || PATH=$tools/bin:$unpacked/bin:$PATH:/usr/sbin:/sbin
cni_plugins=/usr/lib/cni
[[ -x $cni_plugins/bridge ]] || cni_plugins=$unpacked/containernetworking-plugins$cni_plugins

die() { echo "kubernetes.sh: $*" >&2; exit 1; }

# Retries a command for up to three minutes.
await() {
    local what=$1 end=$((SECONDS + 180))
    shift
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < end)) || die "timed out waiting for $what; see $state/log"
        sleep 0.5
    done
}

check() {
    local needs="NOT TESTED: the Helm chart, because the tests' Kubernetes needs"
    ((EUID == 0)) || die "$needs root"
    [[ -e /etc/debian_version ]] || die "$needs Debian's packages"
    [[ ! -e /sys/fs/cgroup/cgroup.controllers ]] || die "$needs cgroup v1, and this machine has v2"
    [[ -w /sys/fs/cgroup/memory/cgroup.procs ]] || die "$needs a writable cgroup v1"
    [[ -d /proc/sys/net/bridge ]] || die "$needs the kernel module br_netfilter"
    unshare "${namespaces[@]}" true || die "$needs to create namespaces"
}

# Prints the pid of the namespaces' init process, and fails if the cluster is not running.
init_pid() {
    local parent
    parent=$(cat "$state/pid" 2>/dev/null) &&
        grep -qzxF "K8S_STATE=$state" "/proc/$parent/environ" 2>/dev/null &&
        pgrep -P "$parent"
}

inside() {
    local pid
    pid=$(init_pid) || die "the cluster is not running"
    nsenter -t "$pid" -m -n -p -i -u -C env -C "$PWD" no_proxy='*' NO_PROXY='*' \
        KUBECONFIG="$state/kubeconfig" KUBECACHEDIR="$state/cache" \
        CONTAINERD_ADDRESS="$state/containerd.sock" CONTAINERD_NAMESPACE=k8s.io "$@"
}

# certificate FILE SUBJECT ALTERNATIVE-NAMES
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "$2" \
        -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext "subjectAltName=$3" \
        -addext extendedKeyUsage=serverAuth,clientAuth -keyout "$1.key" -out "$1.crt" 2>/dev/null
}

write_configuration() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=test-ca \
        -keyout ca.key -out ca.crt 2>/dev/null
    certificate server /CN=kubernetes "IP:$node_ip,IP:10.96.0.1,DNS:kubernetes.default.svc"
    certificate admin /O=system:masters/CN=admin DNS:admin
    certificate store /OU=node/CN=store DNS:store,IP:127.0.0.1
    openssl genrsa -out accounts.key 2048 2>/dev/null
    echo "nameserver $node_ip" >resolv.conf
    cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$node_ip:6443", certificate-authority: $state/ca.crt}}]
users: [{name: test, user: {client-certificate: $state/admin.crt, client-key: $state/admin.key}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
    chmod 600 kubeconfig
    cat >containerd.toml <<END
version = 2
root = "$state/containerd"
state = "/run/test-containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[grpc]
address = "$state/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:test"
# Pods ask for no more protection from the OOM killer than the caller has.
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$cni_plugins"
conf_dir = "$state/cni"
END
    cat >cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "10.96.0.0/16"}]}}]}
END
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$state/containerd.sock
authentication: {x509: {clientCAFile: $state/ca.crt}}
cgroupDriver: cgroupfs
clusterDNS: [$node_ip]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
oomScoreAdj: $(cat /proc/self/oom_score_adj)
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
evictionHard: {memory.available: 100Mi}
# A deleted image could not be pulled again.
imageGCHighThresholdPercent: 100
# Changed Secrets reach pods within this time. The default is a minute.
syncFrequency: 10s
END
    # The TTL and the cache are the usual 30 s, because stale answers are part of what is tested.
    cat >Corefile <<END
.:53 {
    bind $node_ip
    errors
    kubernetes cluster.local in-addr.arpa {
        kubeconfig $state/kubeconfig test
        ttl 30
    }
    cache 30
}
END
}

# Moves this process into a new child of each of its cgroups, so the caller's limits still apply.
enter_cgroups() {
    local controllers current parent child
    while IFS=: read -r _ controllers current; do
        controllers=${controllers#name=}
        parent=/sys/fs/cgroup/${controllers:-unified}${current%/}
        [[ -d $parent ]] || continue
        child=$parent/rdb-k8s-$$
        mkdir "$child"
        echo "$child" >>"$state/cgroups"
        if [[ $controllers == cpuset ]]; then
            cat "$parent/cpuset.cpus" >"$child/cpuset.cpus"
            cat "$parent/cpuset.mems" >"$child/cpuset.mems"
        fi
        # By default, a busy machine would give the whole cluster the CPU time of one thread.
        [[ ! -e $child/cpu.shares ]] || echo 4096 >"$child/cpu.shares"
        echo $$ >"$child/cgroup.procs"
    done <<<"$(cat /proc/self/cgroup)"
}

isolate() {
    local controllers setting
    hostname node
    mount -t tmpfs tmpfs /run
    mount --bind var-lib /var/lib
    mount --bind log /var/log
    mount --bind resolv.conf /etc/resolv.conf

    # These mounts show only the cluster's own interfaces and cgroups.
    umount -R /sys/fs/cgroup
    mount -t sysfs -o ro sysfs /sys
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for controllers in $(cut -d: -f2 /proc/self/cgroup); do
        mkdir "/sys/fs/cgroup/${controllers#name=}"
        mount -t cgroup -o "${controllers/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
    done

    # Only the sysctls of this network namespace stay writable. kubelet insists on six host-wide
    # values, so it reads them from plain files.
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        echo "${setting#*=}" >"/run/${setting##*/}"
        mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
    done
    mount --make-rshared /

    ip link set lo up
    ip link add pods address 02:00:00:00:00:01 type bridge
    ip address add "$node_ip/24" dev pods
    ip link set pods up
    ip route add 10.96.0.0/16 dev pods
    sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
}

start() { "$@" >"log/${1##*/}.log" 2>&1 & }

run_node() {
    export KUBECONFIG=$state/kubeconfig
    start containerd --config containerd.toml
    start "$K8S_RDB" node --node-name store --node-data-dir store --etcd-listen http://127.0.0.1:2379 \
        --https-cert store.crt --https-key store.key --peer-cert store.crt --peer-key store.key \
        --peer-ca ca.crt --peer-listen 127.0.0.1:7402 --peer-seeds store=127.0.0.1:7402
    await "the store" busybox wget -qO- http://127.0.0.1:2379/readyz
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --authorization-mode RBAC \
        --feature-gates PodTopologyLabelsAdmission=true \
        --bind-address $node_ip --advertise-address $node_ip --service-cluster-ip-range 10.96.0.0/16 \
        --tls-cert-file server.crt --tls-private-key-file server.key --client-ca-file ca.crt \
        --kubelet-client-certificate admin.crt --kubelet-client-key admin.key \
        --kubelet-preferred-address-types InternalIP --service-account-issuer https://kubernetes.default.svc \
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
    await kube-apiserver kubectl get --raw /readyz
    start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
        --root-ca-file ca.crt --service-account-private-key-file accounts.key \
        --flex-volume-plugin-dir /run/volume-plugins
    start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
    start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $node_ip \
        --node-labels topology.kubernetes.io/zone=a --volume-plugin-dir /run/volume-plugins
    await kubelet kubectl get node node
    # The size of the connection tracking table is host-wide, and 0 leaves it alone.
    start kube-proxy --kubeconfig kubeconfig --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0 \
        --oom-score-adj "$(cat /proc/self/oom_score_adj)"
    start coredns -conf Corefile
    touch started
    wait
}

import_image() {
    local work
    work=$(mktemp -d -p "$state")
    tar -C "$2" -cf "$work/layer.tar" .
    jq -n --arg layer "sha256:$(sha256sum <"$work/layer.tar" | cut -d' ' -f1)" --arg user "${3:-}" \
        --arg architecture "$(dpkg --print-architecture)" --args '{
            $architecture, os: "linux", rootfs: {type: "layers", diff_ids: [$layer]},
            config: {User: $user, Env: ["PATH=/usr/local/bin:/bin"],
                     Entrypoint: $ARGS.positional[:1], Cmd: $ARGS.positional[1:]}}' \
        -- "${@:4}" >"$work/config.json"
    jq -n --arg name "localhost/$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' \
        >"$work/manifest.json"
    tar -C "$work" -c manifest.json config.json layer.tar | inside ctr images import - >/dev/null
    rm -r "$work"
}

import_base_images() {
    local applet
    mkdir -p images/pause images/busybox/bin
    cp -L "$(command -v catatonit)" images/pause
    import_image pause:test images/pause 65535:65535 /catatonit -P
    cp /bin/busybox images/busybox/bin
    for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "images/busybox/bin/$applet"; done
    import_image busybox:test images/busybox
}

volumes() {
    local n
    cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
    for n in {1..128}; do
        mkdir -p "volumes/volume-$n"
        mkdir -m 700 "volumes/volume-$n/lost+found"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$n}
spec:
  storageClassName: local
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $state/volumes/volume-$n}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
END
    done
}

has_started_or_died() { [[ -e started ]] || ! init_pid; }

up() {
    local rdb
    check
    [[ -x $tools/bin/kubelet ]] || die "$tools has no kubelet; run \`cargo xtask setup\`"
    [[ ! -e $state ]] || die "$state exists; run \`down\` first"
    rdb=$(realpath -e "${RDB_BIN:?set it to the folder with the rdb binary}/rdb")
    mkdir -p "$state"/{cni,log,var-lib}
    cd "$state"
    touch cgroups
    write_configuration
    cp "$self" node.sh
    setsid -f env -i PATH="$PATH" HOME="$state" K8S_STATE="$state" K8S_TOOLS="$tools" K8S_RDB="$rdb" \
        bash node.sh _unshare </dev/null >log/node.log 2>&1
    await "the namespaces" init_pid
    await "the control plane" has_started_or_died
    [[ -e started ]] || die "$(cat log/node.log)"
    import_base_images
    volumes | inside kubectl create -f - >/dev/null
    await "the service account" inside kubectl get serviceaccount default
    # A pod that reaches a Service by name has used every part of the cluster.
    inside kubectl run check --image localhost/busybox:test --restart Never -- \
        sh -c 'until nc -w 2 kubernetes.default.svc.cluster.local 443 -e true; do sleep 1; done' >/dev/null
    inside kubectl wait pod/check --for 'jsonpath={.status.phase}=Succeeded' --timeout 5m >/dev/null
    inside kubectl delete pod check --wait=false >/dev/null
    echo "Kubernetes is up after $SECONDS s"
}

down() {
    local pid cgroup
    [[ -e $state/cgroups ]] || return 0
    # The kernel ends all processes of a pid namespace with its init, and the mounts go with them.
    if pid=$(init_pid); then
        kill -KILL "$pid"
        await "the processes to end" test ! -e "/proc/$pid"
    fi
    while read -r cgroup; do
        [[ ! -d $cgroup ]] || await "$cgroup to empty" find "$cgroup" -depth -type d -delete
    done <"$state/cgroups"
    rm -rf --one-file-system "$state"
}

case ${1:-} in
check) check ;;
up) up ;;
down) down ;;
exec) inside "${@:2}" ;;
import-image) import_image "${@:2}" ;;
_unshare)
    echo $$ >"$state/pid"
    enter_cgroups
    exec unshare "${namespaces[@]}" catatonit -- bash "$self" _node
    ;;
_node)
    [[ $PPID == 1 && $(ip -o link show up) == '' ]] || die "_node runs only in the namespaces that \`up\` creates"
    isolate
    run_node
    ;;
*) sed -n '2,/^set /s/^# \?//p' "$self" >&2; exit 2 ;;
esac
