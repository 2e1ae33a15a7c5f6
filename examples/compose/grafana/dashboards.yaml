# Grafana loads the dashboards that compose.yaml mounts in this folder.
apiVersion: 1
providers:
  - name: Heronry
    type: file
    options:
      path: /etc/grafana/dashboards
