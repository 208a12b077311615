global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: meros-master
    static_configs: [{targets: ["127.0.0.1:5050"]}]
  - job_name: meros-agent
    static_configs: [{targets: ["127.0.0.1:5051"]}]
  - job_name: meros-marathon
    metrics_path: /metrics/prometheus
    static_configs: [{targets: ["127.0.0.1:8080"]}]
