global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [../prometheus/alerts.yml]
scrape_configs:
  - job_name: raftmq
    static_configs:
      - targets: ["127.0.0.1:5560", "127.0.0.1:5561", "127.0.0.1:5562"] # broker nodes
      - targets: ["127.0.0.1:5570", "127.0.0.1:5571", "127.0.0.1:5572"] # name servers
      - targets: ["127.0.0.1:5557"] # proxy
