# prometheus --config.file=prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: vipkv
    static_configs:
      # The --listen-http address of each node.
      - targets: ["127.0.0.1:7402"]
