# Scrapes the nodes of a cluster and watches them with alerts.yml.
#
# ca_file is the authority that signs the nodes' certificates for clients.
# Each node is asked by itself, not through the proxy: a scrape of "some node"
# says nothing. Where alerts are to arrive is the site's own: add `alerting`.

global:
  scrape_interval: 15s
  scrape_timeout: 10s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: rdb
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/rdb/ca.crt
    # Read again when it changes. startupDev.sh writes it, with a line for each node:
    # - targets: ["rdb_replica_0:8080"]
    file_sd_configs:
      - files: [/etc/prometheus/nodes/targets.yml]
        refresh_interval: 15s
