# The images that the Compose files need beside Strandline's own.
ARG DEBIAN_IMAGE=debian:13-slim

FROM $DEBIAN_IMAGE AS secrets
COPY write-secrets /usr/local/bin/
CMD ["/bin/sh", "/usr/local/bin/write-secrets", "/etc/secrets"]

# MinIO no longer publishes community images. This is conda-forge's static build for amd64, under the AGPL.
FROM $DEBIAN_IMAGE AS unpack
RUN { command -v unzip && command -v zstd; } || { apt-get update && apt-get install -y --no-install-recommends unzip zstd; }
ARG MINIO_URL=https://conda.anaconda.org/conda-forge/linux-64/minio-server-2025.01.20.14.49.07-hbcca054_1.conda
WORKDIR /package
ADD $MINIO_URL minio.conda
COPY unpack-minio .
RUN sh unpack-minio minio.conda /image

FROM scratch AS minio
COPY --from=unpack /image /
ENV PATH=/bin HOME=/tmp
ENTRYPOINT ["/bin/minio"]
