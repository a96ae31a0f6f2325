apiVersion: 1
providers:
  - name: Levada
    folder: Levada
    type: file
    options:
      path: /etc/grafana/dashboards
