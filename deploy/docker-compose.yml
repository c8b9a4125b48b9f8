# Up to nine nodes behind a proxy on this machine, for Compose v2 and docker-compose 1.29.
# Start it with ../startupDev.sh, which creates the certificates and directories that this file
# expects, and saves its variables in $RDB_HOME/rdb/compose.env. COMPOSE_PROFILES selects the nodes
# that belong to the cluster. The option `z` lets containers use a mount under SELinux.

x-node: &node
  image: ${RDB_IMAGE:-rdb:dev}
  env_file: ${RDB_SETTINGS:-node.env}
  labels: {rdb.home: "${RDB_HOME:-}"}
  init: false
  restart: unless-stopped
  user: ${RDB_UID:?run ./startupDev.sh, or set RDB_UID and RDB_GID to the owner of the volumes}:${RDB_GID:?run ./startupDev.sh}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [cluster]
  # On SIGTERM a node reports not ready, transfers leadership, finishes its requests and closes its
  # files.
  stop_signal: SIGTERM
  stop_grace_period: 20s
  mem_limit: ${RDB_NODE_MEMORY:-1g}
  # The limit counts threads: several per CPU, and two for each of up to 64 groups.
  pids_limit: 1024
  logging: &logging
    driver: json-file
    options: {max-size: "10m", max-file: "3"}
  healthcheck:
    test: ["CMD", "/usr/local/bin/rdbctl", "health", "--quiet", "--timeout", "2s"]
    interval: 2s
    timeout: 4s
    retries: 3
    start_period: 20s

x-node-settings: &node-settings
  # The engine restarts a container regardless of its exit code.
  RDB_NODE_STAY_DOWN: "true"
  RDB_NODE_DATA_DIR: /var/lib/rdb
  # The engine hides that clients are local, and the proxy's ports are published only on 127.0.0.1.
  RDB_NODE_OPEN_ACCESS: "true"
  # Here a node records that it has a cluster, so that it bootstraps none if its data is missing.
  XDG_STATE_HOME: /var/lib/rdb-state
  RDB_HTTPS_LISTEN: 0.0.0.0:8080
  RDB_HTTPS_CERT: /etc/rdb/certs/node.crt
  RDB_HTTPS_KEY: /etc/rdb/certs/node.key
  # Nodes verify the proxy's certificate against this CA, which its safe retries depend on.
  RDB_HTTPS_CLIENT_CA: /etc/rdb/certs/ca.crt
  RDB_PEER_CA: /etc/rdb/certs/ca.crt
  RDB_PEER_CERT: /etc/rdb/certs/node.crt
  RDB_PEER_KEY: /etc/rdb/certs/node.key
  # For `docker exec rdb_replica_0 rdbctl status`, and the health check below.
  RDBCTL_ENDPOINTS: https://localhost:8080
  RDBCTL_CACERT: /etc/rdb/certs/ca.crt
  RDB_PEER_SEEDS_FILE: /etc/rdb/nodes/seeds
  RDB_CLUSTER_GROUPS: ${RDB_GROUPS:-2}
  RDB_STORAGE_DISK_RESERVE: ${RDB_DISK_RESERVE:-512MiB}
  # The proxy checks every second, and twice more when a check fails.
  RDB_HTTPS_DRAIN_NOTICE: 1500ms
  RDB_LOG_FORMAT: ${RDB_LOG_FORMAT:-text}

services:
  rdbproxy:
    container_name: ${RDB_PREFIX:-}rdbproxy
    image: ${RDB_PROXY_IMAGE:-rdb-proxy:dev}
    build:
      context: ..
      dockerfile: deploy/Dockerfile.haproxy
      args: {RDB_IMAGE: "${RDB_IMAGE:-rdb:dev}"}
    labels: {rdb.home: "${RDB_HOME:-}", rdb.settings: "${RDB_PROXY_CHECKSUM:-}"}
    restart: unless-stopped
    user: ${RDB_UID:?run ./startupDev.sh}:${RDB_GID:?run ./startupDev.sh}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    networks: [cluster]
    # startupDev.sh adds the ports of etcd's API in $RDB_HOME/rdb/etcd.yml (see etcd.sh).
    ports: ["127.0.0.1:${RDB_HTTPS_PORT:-443}:8443"]
    volumes:
      - ${RDB_HOME:?run ./startupDev.sh, or set RDB_HOME to your home directory}/rdb/certs/containers/rdbproxy:/etc/rdb/certs:ro,z
      # The node lists, which change while the containers run (see nodes.sh).
      - &nodes ${RDB_HOME:?}/rdb/nodes:/etc/rdb/nodes:ro,z
    stop_grace_period: 25s
    mem_limit: 1g
    # The limit counts threads: up to 64 per HAProxy process. A certificate renewal starts another
    # process.
    pids_limit: 1024
    logging: *logging
    healthcheck:
      test: ["CMD", "/usr/local/bin/rdb-haproxy", "check"]
      interval: 2s
      timeout: 4s
      retries: 3
      start_period: 10s

  rdb_replica_0:
    <<: *node
    build: {context: .., dockerfile: deploy/Dockerfile}
    profiles: [rdb_replica_0]
    container_name: ${RDB_PREFIX:-}rdb_replica_0
    hostname: rdb_replica_0
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_0}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_0:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_0:/etc/rdb/certs:ro,z
      - *nodes
      - &state ${RDB_HOME:?}/rdb/state:/var/lib/rdb-state:z
  rdb_replica_1:
    <<: *node
    profiles: [rdb_replica_1]
    container_name: ${RDB_PREFIX:-}rdb_replica_1
    hostname: rdb_replica_1
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_1}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_1:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_1:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_2:
    <<: *node
    profiles: [rdb_replica_2]
    container_name: ${RDB_PREFIX:-}rdb_replica_2
    hostname: rdb_replica_2
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_2}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_2:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_2:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_3:
    <<: *node
    profiles: [rdb_replica_3]
    container_name: ${RDB_PREFIX:-}rdb_replica_3
    hostname: rdb_replica_3
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_3}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_3:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_3:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_4:
    <<: *node
    profiles: [rdb_replica_4]
    container_name: ${RDB_PREFIX:-}rdb_replica_4
    hostname: rdb_replica_4
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_4}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_4:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_4:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_5:
    <<: *node
    profiles: [rdb_replica_5]
    container_name: ${RDB_PREFIX:-}rdb_replica_5
    hostname: rdb_replica_5
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_5}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_5:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_5:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_6:
    <<: *node
    profiles: [rdb_replica_6]
    container_name: ${RDB_PREFIX:-}rdb_replica_6
    hostname: rdb_replica_6
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_6}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_6:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_6:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_7:
    <<: *node
    profiles: [rdb_replica_7]
    container_name: ${RDB_PREFIX:-}rdb_replica_7
    hostname: rdb_replica_7
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_7}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_7:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_7:/etc/rdb/certs:ro,z
      - *nodes
      - *state
  rdb_replica_8:
    <<: *node
    profiles: [rdb_replica_8]
    container_name: ${RDB_PREFIX:-}rdb_replica_8
    hostname: rdb_replica_8
    environment: {<<: *node-settings, RDB_NODE_NAME: rdb_replica_8}
    volumes:
      - ${RDB_HOME:?}/rdb_replica_8:/var/lib/rdb:z
      - ${RDB_HOME:?}/rdb/certs/containers/rdb_replica_8:/etc/rdb/certs:ro,z
      - *nodes
      - *state

networks:
  cluster:
    driver: bridge
