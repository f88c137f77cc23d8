# Scrapes a cluster with keys. Put alerts.yml, cluster.crt and monitor.pem beside this file;
# docs/operations.md explains how to create the last two.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster. The alerts and the dashboard expect its name to begin with "pbft".
  # The names pbft-etcd, pbft-proxy and pbft-app are reserved for proxies.
  # If the replicas have no keys, delete scheme and tls_config.
  - job_name: pbft
    scheme: https
    tls_config:
      ca_file: cluster.crt
      # This file holds both the key and its certificate. The key needs the metrics right.
      cert_file: monitor.pem
      key_file: monitor.pem
    # Another organisation's replica may be faulty, so limit what it can put into this database.
    sample_limit: 5000
    body_size_limit: 2MB
    label_value_length_limit: 256
    metric_relabel_configs:
      # Prometheus writes these series itself. The alerts do not depend on this rule, but your own may.
      - {source_labels: [__name__], regex: up|scrape_.*|ALERTS.*, action: drop}
    static_configs:
      # List each replica's host and public port. The host must be spelt as in pbft.yaml, because the
      # replica's certificate is valid only for that name. In Kubernetes, use the pods' stable names.
      - targets:
          - localhost:30000
          - localhost:30001
          - localhost:30002
          - localhost:30003

  # Your own proxies. The job's name is "proxy-" followed by that of their cluster's job.
  - job_name: proxy-pbft
    static_configs:
      # List the address that each proxy has in --listen-metrics-urls, such as localhost:2381.
      - targets: []
