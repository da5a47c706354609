# Loads the dashboard that compose.yaml mounts.
apiVersion: 1
providers:
  - name: seedlog
    type: file
    options:
      path: /etc/grafana/dashboards
