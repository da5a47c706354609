# Three brokers: `docker compose up -d --wait`. `docker compose down -v` deletes their data.
#   a client on this host:        127.0.0.1:19092,127.0.0.1:19093,127.0.0.1:19094
#   a client in another service:  broker-1:9092,broker-2:9092,broker-3:9092
#   metrics:                      http://127.0.0.1:19192/metrics, and the ports 19193 and 19194
# `docker compose --profile monitoring up -d --wait` adds:
#   Grafana:                      http://127.0.0.1:3000
#   Prometheus and its alerts:    http://127.0.0.1:9090/alerts
# Nothing here has a login, so every port is published only on loopback.
name: seedlog

x-broker: &broker
  build: .
  read_only: true
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    key: {condition: service_completed_successfully}
  # A broker whose volume was removed returns as a new replica. --shards is fixed because a data directory keeps its
  # number of shards, even on a host with another number of cores.
  entrypoint: >-
    seedlog start --data /data --format-if-empty --shards 2 --cluster-id compose --cluster-key-file /keys/cluster.key
    --voters 1@broker-1:9093,2@broker-2:9093,3@broker-3:9093
    --peer-listen 0.0.0.0:9093 --peer-tls required --metrics-host 0.0.0.0 --metrics-port 9094

services:
  key:
    build: .
    entrypoint: sh -c 'test -s /keys/cluster.key || head -c 32 /dev/urandom | base64 > /keys/cluster.key'
    healthcheck: {disable: true}
    volumes: ["keys:/keys"]
  broker-1:
    <<: *broker
    command: >-
      --node-id 1
      --listener outside://0.0.0.0:19092?advertise=127.0.0.1:19092
      --listener inside://0.0.0.0:9092?advertise=broker-1:9092
    ports: ["127.0.0.1:19092:19092", "127.0.0.1:19192:9094"]
    volumes: ["data-1:/data", "keys:/keys:ro"]
  broker-2:
    <<: *broker
    command: >-
      --node-id 2
      --listener outside://0.0.0.0:19092?advertise=127.0.0.1:19093
      --listener inside://0.0.0.0:9092?advertise=broker-2:9092
    ports: ["127.0.0.1:19093:19092", "127.0.0.1:19193:9094"]
    volumes: ["data-2:/data", "keys:/keys:ro"]
  broker-3:
    <<: *broker
    command: >-
      --node-id 3
      --listener outside://0.0.0.0:19092?advertise=127.0.0.1:19094
      --listener inside://0.0.0.0:9092?advertise=broker-3:9092
    ports: ["127.0.0.1:19094:19092", "127.0.0.1:19194:9094"]
    volumes: ["data-3:/data", "keys:/keys:ro"]
  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - prometheus:/prometheus
      - ./docs/deploy/compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./docs/deploy/monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/seedlog.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./docs/deploy/compose/grafana-datasource.yml:/etc/grafana/provisioning/datasources/seedlog.yml:ro
      - ./docs/deploy/compose/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/seedlog.yml:ro
      - ./docs/deploy/monitoring/dashboard.json:/etc/grafana/dashboards/seedlog.json:ro

volumes: {keys: {}, data-1: {}, data-2: {}, data-3: {}, prometheus: {}}
