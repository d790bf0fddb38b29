apiVersion: 1
providers:
  - name: FluxKV
    type: file
    options:
      path: /etc/grafana/provisioning/dashboards
