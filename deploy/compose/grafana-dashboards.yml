apiVersion: 1
providers:
  - name: RaftMQ
    type: file
    options:
      path: /etc/grafana/dashboards
