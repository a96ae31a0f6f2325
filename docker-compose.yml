# The README's pipeline on one node: PostgreSQL -> CDC -> topic -> Parquet in S3.
# For evaluation: the passwords are public, and ports are published on loopback only. See docs/guides/docker-compose.md.
services:
  levada:
    build: .
    image: levada:0.6.0
    # No image is published, so one of this name in a registry would be somebody else's.
    pull_policy: never
    entrypoint: [sh, /etc/levada/entrypoint.sh]
    command: [serve, --connectors, /etc/levada/connectors]
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8083:8083"
    environment:
      # Other services connect to levada:19092, and clients on the host to 127.0.0.1:9092.
      LEVADA_DEFAULT_KAFKA_LISTEN: INTERNAL://0.0.0.0:19092,PLAINTEXT://0.0.0.0:9092
      LEVADA_DEFAULT_BROKER_ADVERTISED_LISTENERS: INTERNAL://levada:19092,PLAINTEXT://127.0.0.1:9092
      LEVADA_DEFAULT_BROKER_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
      # Names of the REST API besides localhost and IP addresses. Without this, a web page could reach it by DNS rebinding.
      LEVADA_WORKER_REST_ALLOWED_HOSTS: levada
      # For topics with remote.storage.enable=true.
      LEVADA_NODE_TIERED_STORAGE: s3://tiered
      LEVADA_BROKER_RSM_CONFIG_STORAGE_S3_ENDPOINT_URL: http://s3:8333
      AWS_ACCESS_KEY_ID: levada
      AWS_SECRET_ACCESS_KEY: levada-demo
      # For the levada commands in this container.
      LEVADA_URL: http://levada:8083
    volumes:
      - levada-data:/var/lib/levada
      - ./deploy/compose/entrypoint.sh:/etc/levada/entrypoint.sh:ro
      - ./deploy/compose/pipeline:/etc/levada/connectors:ro
      # Files for the file connectors of the examples.
      - ./examples:/examples:ro
    healthcheck:
      test: [CMD, levada, health]
      interval: 5s
      start_period: 60s
    depends_on:
      postgres: {condition: service_healthy}
      bucket: {condition: service_completed_successfully}
    restart: unless-stopped
    stop_grace_period: 45s

  postgres:
    image: postgres:17
    command: [postgres, -c, wal_level=logical]
    environment:
      POSTGRES_PASSWORD: levada-demo
      POSTGRES_DB: shop
    volumes:
      - postgres-data:/var/lib/postgresql/data
      - ./deploy/compose/shop.sql:/docker-entrypoint-initdb.d/shop.sql:ro
    healthcheck:
      # Over TCP: while the image runs shop.sql, the server listens only on its Unix socket.
      test: [CMD, pg_isready, --host, postgres]
      interval: 2s
      start_period: 60s
    restart: unless-stopped

  s3:
    image: chrislusf/seaweedfs:4.18
    entrypoint: [weed]
    command: [server, -dir, /data, -ip, s3, -ip.bind, 0.0.0.0, -s3, -master.telemetry=false, -master.volumeSizeLimitMB=64]
    environment:
      AWS_ACCESS_KEY_ID: levada
      AWS_SECRET_ACCESS_KEY: levada-demo
    ports:
      - "127.0.0.1:8333:8333"
    volumes:
      - s3-data:/data
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://s3:8333/healthz"]
      interval: 2s
      start_period: 60s
    restart: unless-stopped

  # Creates the buckets and exits.
  bucket:
    image: chrislusf/seaweedfs:4.18
    entrypoint: [sh, -c]
    command:
      - >-
        run() { echo "$$1" | weed shell -master s3:9333; };
        for name in lake tiered; do run s3.bucket.list | grep -qw $$name || run "s3.bucket.create -name $$name" || exit; done
    depends_on:
      s3: {condition: service_healthy}

volumes:
  levada-data:
  postgres-data:
  s3-data:
