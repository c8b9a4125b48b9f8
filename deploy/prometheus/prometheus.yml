# Scrapes the nodes of a cluster and evaluates the rules in alerts.yml.
#
# ca_file is the CA that signs the certificates that the nodes present to clients.
# Each node is scraped directly, because the proxy would pick an arbitrary one.
# To deliver alerts, add an `alerting` section for your site.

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
    # Prometheus reloads this file when it changes. startupDev.sh writes one line per node:
    # - targets: ["rdb_replica_0:8080"]
    file_sd_configs:
      - files: [/etc/prometheus/nodes/targets.yml]
        refresh_interval: 15s
