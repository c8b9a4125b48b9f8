# One rdb node in place of a single etcd. Other services reach it at http://etcd:2379, without TLS
# or auth. Copy both services and the volume into your Compose file; see docs/guides/etcd.md.

services:
  etcd:
    image: ${RDB_IMAGE:-rdb:dev}
    restart: unless-stopped
    depends_on:
      etcd-init: {condition: service_completed_successfully}
    volumes: ["etcd-data:/var/lib/rdb"]
    stop_grace_period: 20s
    healthcheck:
      test: [CMD, rdbctl, health, --quiet, --timeout, 2s]
      interval: 2s
      start_period: 20s
    environment:
      RDB_NODE_NAME: etcd
      RDB_NODE_DATA_DIR: /var/lib/rdb/data
      # The engine restarts a container regardless of its exit code.
      RDB_NODE_STAY_DOWN: "true"
      RDB_ETCD_LISTEN: http://0.0.0.0:2379
      RDB_ETCD_PLAINTEXT: "true"
      # Like an etcd without auth, it serves everybody on this network. Do not publish its port.
      RDB_NODE_OPEN_ACCESS: "true"
      RDB_CLUSTER_GROUPS: 1
      RDB_CLUSTER_FOUNDING_DELAY: 0s
      # rdb's own API and the peer port listen only inside the container.
      RDB_HTTPS_PLAIN: "true"
      RDBCTL_ENDPOINTS: http://127.0.0.1:8080
      RDB_PEER_LISTEN: 127.0.0.1:7402
      RDB_PEER_SEEDS: etcd=127.0.0.1:7402
      RDB_PEER_CA: /var/lib/rdb/certs/ca.crt
      RDB_PEER_CERT: /var/lib/rdb/certs/etcd.crt
      RDB_PEER_KEY: /var/lib/rdb/certs/etcd.key

  # Creates or renews the peer certificate, and exits. Every node needs one, but a single node never
  # connects with it, and so keeps serving if it expires.
  etcd-init:
    image: ${RDB_IMAGE:-rdb:dev}
    command: dev certs etcd --data-dir /var/lib/rdb
    volumes: ["etcd-data:/var/lib/rdb"]

volumes:
  etcd-data:
