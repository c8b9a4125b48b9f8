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
    # startupDev.sh keeps this file current. Elsewhere, list your nodes in it:
    # [{"targets": ["db1:8080", "db2:8080", "db3:8080"]}]
    file_sd_configs:
      - files: [/etc/prometheus/rdb/nodes/prometheus.json]
