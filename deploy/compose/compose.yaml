# A three-node cluster on one machine, for development and evaluation (docs/operations/containers.md):
#
#   docker compose -f deploy/compose/compose.yaml up --build --wait
#   docker compose -f deploy/compose/compose.yaml --profile monitoring up --wait
#
# It has no authentication, so its ports are published on 127.0.0.1 only.
#
# Clients connect to the addresses that brokers advertise. All services share one network namespace and every port is
# published under its own number, so those addresses are valid both in the containers and on the host.
name: raftmq

# Requests PORT/PATH from the variable HEALTHCHECK. The images have no curl, and starting Node.js costs more than an idle server.
x-healthcheck: &healthcheck
  test:
    - CMD
    - bash
    - -c
    - |
      exec 3<>"/dev/tcp/127.0.0.1/$${HEALTHCHECK%%/*}" || exit 1
      printf 'GET /%s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$${HEALTHCHECK#*/}" >&3
      read -r -d '' response <&3
      echo "$$response"
      [[ $$response == HTTP/1.?\ 200\ * ]]
  interval: 10s
  retries: 6
  start_period: 5m

x-raftmq: &raftmq
  image: ${RAFTMQ_IMAGE:-raftmq:0.6.0}
  pull_policy: never
  network_mode: service:network
  restart: on-failure
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  healthcheck: *healthcheck

x-client: &client
  NAMESRV_ADDR: 127.0.0.1:9876;127.0.0.1:9877;127.0.0.1:9878
  # Taken from your environment, if it is set there.
  RAFTMQ_CLUSTER_SECRET:

x-namesrv: &namesrv
  RAFTMQ_CLUSTER_SECRET:
  RAFTMQ_NAMESRV_METRICS_EXPORTER_TYPE: PROM
  RAFTMQ_NAMESRV_METRICS_PROM_EXPORTER_HOST: 127.0.0.1

x-broker: &broker
  <<: *client
  RAFTMQ_BROKER_BROKER_NAME: broker-a
  RAFTMQ_BROKER_BROKER_IP1: 127.0.0.1
  RAFTMQ_BROKER_STABLE_ADDRESS: 127.0.0.1:10911
  RAFTMQ_BROKER_PROXY_PROTOCOL_TRUSTED_SOURCES: 127.0.0.1
  RAFTMQ_BROKER_ENABLE_DLEGER_COMMIT_LOG: "true"
  RAFTMQ_BROKER_DLEGER_PEERS: n0-127.0.0.1:40911;n1-127.0.0.1:40912;n2-127.0.0.1:40913
  RAFTMQ_BROKER_METRICS_EXPORTER_TYPE: PROM
  # The default of ioThreads follows from a third of the machine.
  RAFTMQ_LOCAL_NODES: 3
  # Lets raftmq verify and compare simulate network, disk and power faults through docker exec. Leave it out in production.
  NODE_OPTIONS: --import=/opt/raftmq/dist/local-cluster/faults/fault-agent.js
  FAULT_AGENT_SETTINGS: '{"disk":"faulty","faults":{},"bootFile":"/var/lib/raftmq/simulated-boot","controlFile":"/dev/shm/fault"}'

services:
  # Holds the network namespace, so that any other service can be killed or restarted.
  network:
    image: ${RAFTMQ_IMAGE:-raftmq:0.6.0}
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    entrypoint: [sleep, infinity]
    init: true
    ports:
      - 127.0.0.1:9876-9878:9876-9878 # name servers
      - 127.0.0.1:10911:10911 # stable address
      - 127.0.0.1:10921:10921 # n0
      - 127.0.0.1:10931:10931 # n1
      - 127.0.0.1:10941:10941 # n2
      - 127.0.0.1:10909:10909 # the VIP channels of those four
      - 127.0.0.1:10919:10919
      - 127.0.0.1:10929:10929
      - 127.0.0.1:10939:10939
      - 127.0.0.1:8081:8081 # gRPC
      - 127.0.0.1:8090:8090 # console
      - 127.0.0.1:9090:9090 # Prometheus
      - 127.0.0.1:3000:3000 # Grafana

  namesrv0:
    <<: *raftmq
    command: [namesrv]
    environment:
      <<: *namesrv
      RAFTMQ_NAMESRV_LISTEN_PORT: 9876
      RAFTMQ_NAMESRV_METRICS_PROM_EXPORTER_PORT: 5570
      HEALTHCHECK: 5570/ready
    volumes: [namesrv0:/var/lib/raftmq]

  namesrv1:
    <<: *raftmq
    command: [namesrv]
    environment:
      <<: *namesrv
      RAFTMQ_NAMESRV_LISTEN_PORT: 9877
      RAFTMQ_NAMESRV_METRICS_PROM_EXPORTER_PORT: 5571
      HEALTHCHECK: 5571/ready
    volumes: [namesrv1:/var/lib/raftmq]

  namesrv2:
    <<: *raftmq
    command: [namesrv]
    environment:
      <<: *namesrv
      RAFTMQ_NAMESRV_LISTEN_PORT: 9878
      RAFTMQ_NAMESRV_METRICS_PROM_EXPORTER_PORT: 5572
      HEALTHCHECK: 5572/ready
    volumes: [namesrv2:/var/lib/raftmq]

  n0:
    <<: *raftmq
    command: [broker]
    environment:
      <<: *broker
      RAFTMQ_BROKER_DLEGER_SELF_ID: n0
      RAFTMQ_BROKER_LISTEN_PORT: 10921
      RAFTMQ_BROKER_RAFT_LISTEN: 127.0.0.1:40911
      RAFTMQ_BROKER_HEALTH_CHECK_PORT: 5550
      RAFTMQ_BROKER_METRICS_PROM_EXPORTER_PORT: 5560
      HEALTHCHECK: 5560/ready
    volumes: [n0:/var/lib/raftmq]

  n1:
    <<: *raftmq
    command: [broker]
    environment:
      <<: *broker
      RAFTMQ_BROKER_DLEGER_SELF_ID: n1
      RAFTMQ_BROKER_LISTEN_PORT: 10931
      RAFTMQ_BROKER_RAFT_LISTEN: 127.0.0.1:40912
      RAFTMQ_BROKER_HEALTH_CHECK_PORT: 5551
      RAFTMQ_BROKER_METRICS_PROM_EXPORTER_PORT: 5561
      HEALTHCHECK: 5561/ready
    volumes: [n1:/var/lib/raftmq]

  n2:
    <<: *raftmq
    command: [broker]
    environment:
      <<: *broker
      RAFTMQ_BROKER_DLEGER_SELF_ID: n2
      RAFTMQ_BROKER_LISTEN_PORT: 10941
      RAFTMQ_BROKER_RAFT_LISTEN: 127.0.0.1:40913
      RAFTMQ_BROKER_HEALTH_CHECK_PORT: 5552
      RAFTMQ_BROKER_METRICS_PROM_EXPORTER_PORT: 5562
      HEALTHCHECK: 5562/ready
    volumes: [n2:/var/lib/raftmq]

  # The stable address, which lets stock clients fail over without waiting for a route refresh.
  haproxy:
    image: docker.io/library/haproxy:3.2
    network_mode: service:network
    restart: on-failure
    command: [-f, /etc/haproxy/haproxy.cfg]
    environment:
      RAFTMQ_BIND: :10911,:10909
      RAFTMQ_N0: 127.0.0.1:10921
      RAFTMQ_N1: 127.0.0.1:10931
      RAFTMQ_N2: 127.0.0.1:10941
      RAFTMQ_N0_HEALTH_PORT: 5550
      RAFTMQ_N1_HEALTH_PORT: 5551
      RAFTMQ_N2_HEALTH_PORT: 5552
      HEALTHCHECK: 10913/ready
    healthcheck: *healthcheck
    volumes: [../haproxy/haproxy.cfg:/etc/haproxy/haproxy.cfg:ro]

  # Serves the gRPC SDKs of RocketMQ 5.
  proxy:
    <<: *raftmq
    command: [proxy]
    environment:
      <<: *client
      RAFTMQ_PROXY_METRICS_EXPORTER_TYPE: PROM
      RAFTMQ_PROXY_METRICS_PROM_EXPORTER_HOST: 127.0.0.1
      HEALTHCHECK: 5557/ready

  console:
    <<: *raftmq
    command: [console, --host, 0.0.0.0, --insecure-no-login]
    environment:
      <<: *client
      HEALTHCHECK: 8090/healthz

  prometheus:
    profiles: [monitoring]
    image: docker.io/prom/prometheus:v3.5.0
    network_mode: service:network
    restart: on-failure
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    healthcheck:
      <<: *healthcheck
      # This image has BusyBox instead of Bash.
      test: [CMD, wget, -q, -O, "-", http://127.0.0.1:9090/-/ready]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    profiles: [monitoring]
    image: docker.io/grafana/grafana:12.1.0
    network_mode: service:network
    restart: on-failure
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/raftmq.json
      HEALTHCHECK: 3000/api/health
    healthcheck: *healthcheck
    volumes:
      - ./grafana-datasources.yml:/etc/grafana/provisioning/datasources/raftmq.yml:ro
      - ./grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/raftmq.yml:ro
      - ../grafana/raftmq.json:/etc/grafana/dashboards/raftmq.json:ro

volumes:
  namesrv0:
  namesrv1:
  namesrv2:
  n0:
  n1:
  n2:
  prometheus:
