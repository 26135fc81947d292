# Three nodes with PostgreSQL and MinIO, for evaluation. Kafka clients are not authenticated.
# See docs/operate/node.md. Start it with: docker compose -f compose.cluster.yaml up --wait
name: strandline-cluster

x-node: &node
  build: {context: ../.., args: [GO_IMAGE]}
  restart: unless-stopped
  stop_grace_period: 90s # longer than drain_timeout
  depends_on:
    secrets: {condition: service_completed_successfully}
    minio: {condition: service_started} # the node waits for it for 30 s
    postgres: {condition: service_healthy}

x-settings: &settings
  STRANDLINE_BUCKET: s3://strandline?endpoint=http://minio:9000&region=us-east-1
  STRANDLINE_CREATE_BUCKET: "true"
  STRANDLINE_S3_ALLOW_HTTP: "true"
  AWS_SHARED_CREDENTIALS_FILE: /etc/secrets/aws-credentials
  STRANDLINE_ADMIN_LISTEN: 0.0.0.0:8092
  STRANDLINE_ADMIN_TOKEN_FILE: /etc/secrets/tokens
  STRANDLINE_KAFKA_LISTEN: 0.0.0.0:9092
  STRANDLINE_KAFKA_ALLOW_PLAINTEXT: "true"
  # A second listener, for clients in other containers.
  STRANDLINE_KAFKA_LISTENERS_COMPOSE_LISTEN: 0.0.0.0:19092
  STRANDLINE_KAFKA_LISTENERS_COMPOSE_ALLOW_PLAINTEXT: "true"
  STRANDLINE_CLUSTER_LISTEN: 0.0.0.0:9192
  STRANDLINE_CLUSTER_ALLOW_PLAINTEXT: "true"
  STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS: "2"
  STRANDLINE_CONTROL: postgres://postgres@postgres:5432/postgres?sslmode=disable
  PGPASSFILE: /etc/secrets/pgpass

services:
  node-1:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "1"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9092
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ADVERTISED: node-1:19092
      STRANDLINE_CLUSTER_ADVERTISED: node-1:9192
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8092:8092"]
    volumes: ["node-1:/var/lib/strandline", "secrets:/etc/secrets:ro"]

  node-2:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "2"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9093
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ADVERTISED: node-2:19092
      STRANDLINE_CLUSTER_ADVERTISED: node-2:9192
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:8093:8092"]
    volumes: ["node-2:/var/lib/strandline", "secrets:/etc/secrets:ro"]

  node-3:
    <<: *node
    environment:
      <<: *settings
      STRANDLINE_NODE_ID: "3"
      STRANDLINE_KAFKA_ADVERTISED: 127.0.0.1:9094
      STRANDLINE_KAFKA_LISTENERS_COMPOSE_ADVERTISED: node-3:19092
      STRANDLINE_CLUSTER_ADVERTISED: node-3:9192
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:8094:8092"]
    volumes: ["node-3:/var/lib/strandline", "secrets:/etc/secrets:ro"]

  postgres:
    image: ${POSTGRES_IMAGE:-postgres:17}
    restart: unless-stopped
    depends_on:
      secrets: {condition: service_completed_successfully}
    environment:
      POSTGRES_PASSWORD_FILE: /etc/secrets/postgres-password
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 2s
      retries: 30
      start_period: 5m # for initdb, or the recovery after a crash
    volumes: ["postgres:/var/lib/postgresql/data", "secrets:/etc/secrets:ro"]

  minio:
    # With MINIO_IMAGE, this selects the variant that builds nothing.
    extends: {file: compose/services.yaml, service: "minio${MINIO_IMAGE:+-from-image}"}
    depends_on:
      secrets: {condition: service_completed_successfully}

  secrets:
    extends: {file: compose/services.yaml, service: secrets}

volumes: {node-1: {}, node-2: {}, node-3: {}, postgres: {}, minio: {}, secrets: {}}
