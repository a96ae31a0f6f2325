global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - /etc/prometheus/rules/alerts.yml

scrape_configs:
  - job_name: levada
    static_configs:
      - targets: ["levada-1:8083", "levada-2:8083", "levada-3:8083"]
