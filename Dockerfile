# The release binary in a small image. Nothing else in this repository needs a container engine.
# The build of librdkafka and OpenSSL needs make, perl and a C++ compiler, which this image has and its slim variant lacks.
FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
# The context has no .git: pass `--build-arg LEVADA_COMMIT=$(git rev-parse --short=8 HEAD)` for `levada --version`.
ARG LEVADA_COMMIT
RUN cargo build --profile dist --locked --package levada --features vendored-openssl
RUN scripts/notices.py >target/THIRD-PARTY-NOTICES

FROM maven:3.9-eclipse-temurin-17 AS java-host
WORKDIR /src
COPY LICENSE ./
COPY scripts/java-host.sh scripts/
COPY java-host java-host
RUN scripts/java-host.sh

FROM debian:bookworm-slim
# `--build-arg JAVA=true` adds the JVM that Kafka Connect plugin jars need.
ARG JAVA=false
RUN if [ "$JAVA" = true ]; then \
      apt-get update && apt-get install -y --no-install-recommends default-jre-headless && rm -rf /var/lib/apt/lists/*; \
    fi
# `--build-arg PYTHON=true` adds the interpreter that Python plugins need.
ARG PYTHON=false
RUN if [ "$PYTHON" = true ]; then \
      apt-get update && apt-get install -y --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*; \
    fi
# A worker without a trust store trusts the system's authorities, for hosted clusters and token endpoints.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
RUN useradd --system --uid 10001 --create-home --home-dir /var/lib/levada levada \
    && install -d -o levada -g levada -m 700 /var/lib/levada/data
COPY --from=build /src/target/dist/levada /usr/local/bin/levada
COPY --from=java-host /src/target/java-host /usr/local/share/levada/java-host
COPY LICENSE /usr/share/doc/levada/LICENSE
COPY --from=build /src/target/THIRD-PARTY-NOTICES /usr/share/doc/levada/
USER levada
WORKDIR /var/lib/levada
VOLUME /var/lib/levada
# Inside the container both interfaces listen on every address; Kafka clients outside are told the advertised one.
# The addresses are defaults, which a mounted configuration file overrides.
ENV LEVADA_DATA_DIR=/var/lib/levada/data \
    LEVADA_DEFAULT_KAFKA_LISTEN=0.0.0.0:9092 \
    LEVADA_DEFAULT_REST_LISTEN=0.0.0.0:8083 \
    LEVADA_DEFAULT_BROKER_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:9092
EXPOSE 9092 8083
STOPSIGNAL SIGTERM
ENTRYPOINT ["levada"]
CMD ["serve"]
