# Three nodes with PostgreSQL and MinIO, for evaluation. Kafka clients are not authenticated.
# See docs/operate/node.md.
name: strandline-cluster

x-node: &node
  build: ../..
  restart: unless-stopped # also retries until MinIO accepts connections
  stop_grace_period: 90s # longer than drain_timeout
  secrets: [tokens]
  depends_on:
    minio: {condition: service_started}
    postgres: {condition: service_healthy}

x-settings: &settings
  STRANDLINE_BUCKET: s3://strandline?endpoint=http://minio:9000&region=us-east-1
  STRANDLINE_CREATE_BUCKET: "true"
  STRANDLINE_S3_ALLOW_HTTP: "true"
  STRANDLINE_S3_ACCESS_KEY: strandline
  STRANDLINE_S3_SECRET_KEY: ${MINIO_PASSWORD:?set it in .env}
  STRANDLINE_ADMIN_LISTEN: 0.0.0.0:8092
  STRANDLINE_ADMIN_TOKEN_FILE: /run/secrets/tokens
  STRANDLINE_KAFKA_LISTEN: 0.0.0.0:9092
  STRANDLINE_KAFKA_ALLOW_PLAINTEXT: "true"
  STRANDLINE_CLUSTER_LISTEN: 0.0.0.0:9192
  STRANDLINE_CLUSTER_ALLOW_PLAINTEXT: "true"
  STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS: "2"
  STRANDLINE_CONTROL: postgres://postgres@postgres:5432/postgres?sslmode=disable
  PGPASSWORD: ${POSTGRES_PASSWORD:?set it in .env}

services:
  node-1:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "1"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9092
      STRANDLINE_CLUSTER_ADVERTISED: node-1:9192
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8092:8092"]
    volumes: ["node-1:/var/lib/strandline"]

  node-2:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "2"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9093
      STRANDLINE_CLUSTER_ADVERTISED: node-2:9192
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:8093:8092"]
    volumes: ["node-2:/var/lib/strandline"]

  node-3:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "3"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9094
      STRANDLINE_CLUSTER_ADVERTISED: node-3:9192
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:8094:8092"]
    volumes: ["node-3:/var/lib/strandline"]

  postgres:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 2s
      retries: 30
    volumes: ["postgres:/var/lib/postgresql/data"]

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

volumes: {node-1: {}, node-2: {}, node-3: {}, postgres: {}, minio: {}}
