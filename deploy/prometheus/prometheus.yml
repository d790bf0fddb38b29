global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

# The rules and the dashboard rely on the names of these jobs.
scrape_configs:
  - job_name: fluxkv
    static_configs:
      - targets: ["n1:8379", "n2:8379", "n3:8379"]
  - job_name: fluxkv-gateway
    static_configs:
      - targets: ["gateway:8080"]
