# See docs/operate/node.md.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
RUN --mount=type=cache,target=/root/.cache/go-build CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build -trimpath -ldflags=-s -o /out/strandline ./cmd/strandline
RUN mkdir /out/state

FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /out/strandline /usr/local/bin/strandline
COPY --from=build --chown=65532:65532 /out/state /var/lib/strandline
USER 65532:65532
ENV STRANDLINE_DATA_DIR=/var/lib/strandline/data
VOLUME /var/lib/strandline
EXPOSE 9092 8092
ENTRYPOINT ["/usr/local/bin/strandline"]
CMD ["serve"]
