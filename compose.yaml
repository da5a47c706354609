# Three brokers: `docker compose up -d --wait`, then `kcat -L -b 127.0.0.1:19092` on this host.
# Clients are sent to 127.0.0.1, so one in a container needs `network_mode: host`.
name: seedlog

x-broker: &broker
  build: .
  read_only: true
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    key: {condition: service_completed_successfully}
  # A volume that was removed becomes a new replica. A folder keeps its number of shards, on a host with other cores too.
  entrypoint: >-
    seedlog start --data /data --format-if-empty --shards 2 --cluster-id compose --cluster-key-file /keys/cluster.key
    --voters 1@broker-1:9093,2@broker-2:9093,3@broker-3:9093
    --listen 0.0.0.0:9092 --peer-listen 0.0.0.0:9093 --metrics-host 0.0.0.0 --metrics-port 9094

services:
  key:
    build: .
    entrypoint: sh -c 'test -s /keys/cluster.key || head -c 32 /dev/urandom | base64 > /keys/cluster.key'
    healthcheck: {disable: true}
    volumes: ["keys:/keys"]
  broker-1:
    <<: *broker
    command: --node-id 1 --advertise 127.0.0.1:19092
    ports: ["127.0.0.1:19092:9092"]
    volumes: ["data-1:/data", "keys:/keys:ro"]
  broker-2:
    <<: *broker
    command: --node-id 2 --advertise 127.0.0.1:19093
    ports: ["127.0.0.1:19093:9092"]
    volumes: ["data-2:/data", "keys:/keys:ro"]
  broker-3:
    <<: *broker
    command: --node-id 3 --advertise 127.0.0.1:19094
    ports: ["127.0.0.1:19094:9092"]
    volumes: ["data-3:/data", "keys:/keys:ro"]

volumes: {keys: {}, data-1: {}, data-2: {}, data-3: {}}
