# See docs/operate/node.md.
ARG GO_IMAGE=golang:1.27
FROM --platform=$BUILDPLATFORM $GO_IMAGE AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
RUN --mount=type=cache,target=/root/.cache/go-build GOFLAGS=-trimpath GOOS=$TARGETOS GOARCH=$TARGETARCH docs/deploy/image-files /

FROM scratch
COPY --from=build /image/root /
COPY --from=build --chown=65532:65532 /image/state /var/lib/strandline
COPY --from=build --chown=65532:65532 /image/state /home/nonroot
WORKDIR /home/nonroot
USER 65532:65532
ENV STRANDLINE_DATA_DIR=/var/lib/strandline/data
ENV PATH=/usr/local/bin
VOLUME /var/lib/strandline
EXPOSE 9092 8092
# The start period allows for a long recovery, and ends with the first success.
HEALTHCHECK --interval=10s --timeout=10s --start-period=30m CMD ["/usr/local/bin/strandline", "health", "--pid", "1"]
ENTRYPOINT ["/usr/local/bin/strandline"]
CMD ["serve"]
