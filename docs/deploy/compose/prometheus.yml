# Prometheus in the profile `monitoring` of compose.yaml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - /etc/prometheus/alerts.yml

scrape_configs:
  # The alert rules and the dashboard expect this name.
  - job_name: seedlog
    static_configs:
      - targets: ["broker-1:9094", "broker-2:9094", "broker-3:9094"]
