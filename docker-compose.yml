services:
  levada:
    build: .
    image: levada:0.1.0
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8083:8083"
    environment:
      # What Kafka clients outside the container connect to.
      LEVADA_DEFAULT_BROKER_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      # Names of the REST API besides localhost and IP addresses. Without this, a web page could reach it by DNS rebinding.
      LEVADA_WORKER_REST_ALLOWED_HOSTS: levada
    volumes:
      - levada-data:/var/lib/levada
      # Files for the file connectors of the examples.
      - ./examples:/examples:ro
    restart: unless-stopped
    stop_grace_period: 30s

volumes:
  levada-data:
