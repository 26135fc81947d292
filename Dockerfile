# See docs/operate/node.md.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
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
ENTRYPOINT ["/usr/local/bin/strandline"]
CMD ["serve"]
