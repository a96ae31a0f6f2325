# PostgreSQL -> Parquet in S3 and a second database, on three nodes with Prometheus and Grafana. See docs/guides/docker-compose.md.
#   LEVADA_JOIN_SECRET=... docker compose -f deploy/compose/cluster.yml up --wait
name: levada-cluster

x-node: &node
  image: levada:0.6.0
  pull_policy: never
  command: [serve, --join, "levada-1:19092,levada-2:19092,levada-3:19092", --initial-nodes, "3", --connectors, /etc/levada/connectors]
  healthcheck:
    test: [CMD, levada, health]
    interval: 5s
    start_period: 120s
  depends_on:
    postgres: {condition: service_healthy}
    bucket: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 45s

x-environment: &environment
  LEVADA_NODE_JOIN_SECRET: ${LEVADA_JOIN_SECRET:?set it to the output of openssl rand -hex 24}
  # Nodes and other services use the first listener, and clients on the host the second.
  LEVADA_KAFKA_LISTEN: INTERNAL://0.0.0.0:19092,PLAINTEXT://0.0.0.0:9092
  LEVADA_BROKER_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
  # Without this, a web page could reach the REST API by DNS rebinding.
  LEVADA_WORKER_REST_ALLOWED_HOSTS: levada-1,levada-2,levada-3
  # For topics with remote.storage.enable=true.
  LEVADA_NODE_TIERED_STORAGE: s3://tiered
  LEVADA_BROKER_RSM_CONFIG_STORAGE_S3_ENDPOINT_URL: http://s3:8333
  AWS_ACCESS_KEY_ID: levada
  AWS_SECRET_ACCESS_KEY: levada-demo

services:
  levada-1:
    <<: *node
    build: ../..
    environment:
      <<: *environment
      LEVADA_BROKER_ADVERTISED_LISTENERS: INTERNAL://levada-1:19092,PLAINTEXT://127.0.0.1:9092
      LEVADA_WORKER_REST_ADVERTISED_HOST_NAME: levada-1
      LEVADA_URL: http://levada-1:8083
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8083:8083"]
    volumes: ["levada-1:/var/lib/levada", "./connectors:/etc/levada/connectors:ro"]

  levada-2:
    <<: *node
    environment:
      <<: *environment
      LEVADA_BROKER_ADVERTISED_LISTENERS: INTERNAL://levada-2:19092,PLAINTEXT://127.0.0.1:9093
      LEVADA_WORKER_REST_ADVERTISED_HOST_NAME: levada-2
      LEVADA_URL: http://levada-2:8083
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:8084:8083"]
    volumes: ["levada-2:/var/lib/levada", "./connectors:/etc/levada/connectors:ro"]

  levada-3:
    <<: *node
    environment:
      <<: *environment
      LEVADA_BROKER_ADVERTISED_LISTENERS: INTERNAL://levada-3:19092,PLAINTEXT://127.0.0.1:9094
      LEVADA_WORKER_REST_ADVERTISED_HOST_NAME: levada-3
      LEVADA_URL: http://levada-3:8083
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:8085:8083"]
    volumes: ["levada-3:/var/lib/levada", "./connectors:/etc/levada/connectors:ro"]

  postgres:
    extends: {file: ../../docker-compose.yml, service: postgres}

  s3:
    extends: {file: ../../docker-compose.yml, service: s3}

  bucket:
    extends: {file: ../../docker-compose.yml, service: bucket}

  prometheus:
    image: prom/prometheus:v2.53.0
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, "--web.listen-address=0.0.0.0:9090"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - prometheus-data:/prometheus
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus:/etc/prometheus/rules:ro
    restart: unless-stopped

  grafana:
    image: grafana/grafana:11.6.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/prometheus.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/levada.yml:ro
      - ../grafana:/etc/grafana/dashboards:ro
    restart: unless-stopped

volumes:
  levada-1:
  levada-2:
  levada-3:
  postgres-data:
  s3-data:
  prometheus-data:
