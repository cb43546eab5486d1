# Scrapes the nodes that are listed in targets/*.yml. You can add other jobs, because the alerts
# look only at the job `quorate`.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["alertmanager:9093"]

scrape_configs:
  - job_name: quorate
    file_sd_configs:
      - files: ["targets/*.yml"]
    relabel_configs:
      # Shorten the instance label from node1:8080 to node1. An IP address stays unchanged.
      - source_labels: [__address__]
        regex: "([a-z][a-z0-9_-]*):8080"
        target_label: instance
