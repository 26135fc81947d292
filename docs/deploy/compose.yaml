# One node with MinIO, for evaluation. Kafka clients are not authenticated. See docs/operate/node.md.
name: strandline

services:
  strandline:
    build: ../..
    restart: unless-stopped # also retries until MinIO accepts connections
    stop_grace_period: 90s # longer than drain_timeout
    secrets: [tokens]
    depends_on: [minio]
    environment:
      STRANDLINE_BUCKET: s3://strandline?endpoint=http://minio:9000&region=us-east-1
      STRANDLINE_CREATE_BUCKET: "true"
      STRANDLINE_S3_ALLOW_HTTP: "true"
      STRANDLINE_S3_ACCESS_KEY: strandline
      STRANDLINE_S3_SECRET_KEY: ${MINIO_PASSWORD:?set it in .env}
      STRANDLINE_ADMIN_LISTEN: 0.0.0.0:8092
      STRANDLINE_ADMIN_TOKEN_FILE: /run/secrets/tokens
      STRANDLINE_KAFKA_LISTEN: 0.0.0.0:9092
      STRANDLINE_KAFKA_ALLOW_PLAINTEXT: "true"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9092
      # A second listener, for clients in other containers.
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_LISTEN: 0.0.0.0:19092
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ADVERTISED: strandline:19092
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ALLOW_PLAINTEXT: "true"
      STRANDLINE_AUTO_REBUILD: "true"
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8092:8092"]
    volumes: ["data:/var/lib/strandline"]

  minio:
    image: ${MINIO_IMAGE:?set it in .env}
    command: [server, /data]
    restart: unless-stopped
    environment:
      MINIO_ROOT_USER: strandline
      MINIO_ROOT_PASSWORD: ${MINIO_PASSWORD:?set it in .env}
    volumes: ["minio:/data"]

secrets:
  tokens: {environment: STRANDLINE_TOKEN}

volumes: {data: {}, minio: {}}
