# One node with MinIO, for evaluation. Kafka clients are not authenticated. See docs/operate/node.md.
# Start it with: docker compose up --wait
name: strandline

services:
  strandline:
    build: {context: ../.., args: [GO_IMAGE]}
    restart: unless-stopped
    stop_grace_period: 90s # longer than drain_timeout
    depends_on:
      secrets: {condition: service_completed_successfully}
      minio: {condition: service_started} # the node waits for it for 30 s
    environment:
      STRANDLINE_BUCKET: s3://strandline?endpoint=http://minio:9000&region=us-east-1
      STRANDLINE_CREATE_BUCKET: "true"
      STRANDLINE_S3_ALLOW_HTTP: "true"
      AWS_SHARED_CREDENTIALS_FILE: /etc/secrets/aws-credentials
      STRANDLINE_ADMIN_LISTEN: 0.0.0.0:8092
      STRANDLINE_ADMIN_TOKEN_FILE: /etc/secrets/tokens
      STRANDLINE_KAFKA_LISTEN: 0.0.0.0:9092
      STRANDLINE_KAFKA_ALLOW_PLAINTEXT: "true"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9092
      # A second listener, for clients in other containers.
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_LISTEN: 0.0.0.0:19092
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ADVERTISED: strandline:19092
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ALLOW_PLAINTEXT: "true"
      STRANDLINE_AUTO_REBUILD: "true"
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8092:8092"]
    volumes: ["data:/var/lib/strandline", "secrets:/etc/secrets:ro"]

  minio:
    # With MINIO_IMAGE, this selects the variant that builds nothing.
    extends: {file: compose/services.yaml, service: "minio${MINIO_IMAGE:+-from-image}"}
    depends_on:
      secrets: {condition: service_completed_successfully}

  secrets:
    extends: {file: compose/services.yaml, service: secrets}

volumes: {data: {}, minio: {}, secrets: {}}
