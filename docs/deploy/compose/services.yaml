# The services that compose.yaml and compose.cluster.yaml share.
x-minio: &minio
  command: [server, /data]
  restart: unless-stopped
  environment:
    MINIO_ROOT_USER: strandline
    MINIO_ROOT_PASSWORD_FILE: /etc/secrets/minio-password
    MINIO_ROOT_PASSWORD: ${MINIO_PASSWORD:-} # so that Compose restarts MinIO when this changes
    MINIO_UPDATE: "off"
  volumes: ["minio:/data", "secrets:/etc/secrets:ro"]

services:
  minio:
    <<: *minio
    build: {context: ., target: minio, args: [DEBIAN_IMAGE, MINIO_URL]}

  # With both image and build, `docker compose up --build` would replace the user's image.
  minio-from-image:
    <<: *minio
    image: ${MINIO_IMAGE:-}

  # Runs before the other services, and exits.
  secrets:
    build: {context: ., target: secrets, args: [DEBIAN_IMAGE]}
    network_mode: none
    environment:
      STRANDLINE_TOKEN: ${STRANDLINE_TOKEN:-}
      MINIO_PASSWORD: ${MINIO_PASSWORD:-}
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-}
    volumes: ["secrets:/etc/secrets"]
