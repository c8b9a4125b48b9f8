# Prometheus in the nodes' network, where their names resolve. stopDev.sh removes it.
# deploy/compose.sh --file deploy/prometheus/compose.yml up -d prometheus

services:
  prometheus:
    container_name: ${RDB_PREFIX:-}rdbprometheus
    image: ${RDB_PROMETHEUS_IMAGE:-prom/prometheus}
    command: --config.file=/etc/prometheus/shipped/prometheus.yml
    restart: unless-stopped
    networks: [cluster]
    ports: ["127.0.0.1:${RDB_PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./prometheus:/etc/prometheus/shipped:ro,z
      - ${RDB_HOME:?run ./startupDev.sh}/rdb/certs/ca.crt:/etc/prometheus/rdb/ca.crt:ro,z
      - ${RDB_HOME:?}/rdb/nodes:/etc/prometheus/nodes:ro,z
