# The images: static programs FROM scratch, nothing else. There are two ways to the programs:
#
#   docker build -f deploy/Dockerfile --target edge .            builds it from source, in the golang image
#   docker build -f deploy/Dockerfile --target edge-prebuilt .   takes bin/edge, as `make images` does after `make build`
#
# The order of the stages matters. The classic builder carries out every stage before its target, so whatever needs the golang image
# comes last: it is never pulled for a prebuilt image.

# --- What each image is, whichever way its program comes.

# 65532 is the user "nonroot" of other minimal images. The empty folder has to come from the build context: there is no mkdir here.
FROM scratch AS base
LABEL org.opencontainers.image.title="SlimFaas" org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/slimfaas/slimfaas"
COPY --chown=65532:65532 deploy/images/empty /tmp
USER 65532:65532

FROM base AS edge-settings
EXPOSE 5000 5001 9090
ENTRYPOINT ["/edge"]

FROM base AS queue-settings
COPY --chown=65532:65532 deploy/images/empty /data
EXPOSE 3262 3263 4222 6222 9090
VOLUME /data
ENTRYPOINT ["/queue"]

FROM base AS scaler-settings
EXPOSE 3264 9090
ENTRYPOINT ["/scaler"]

# Everything in one container. It begins as root, and only docker-driver stays that (docs/operations/docker.md).
FROM base AS slimfaas-settings
USER 0:0
COPY --chown=65532:65532 deploy/images/empty /data
EXPOSE 5000 5001 9090 9091 9092
VOLUME /data
# Each check starts a process, which costs as much as some seconds of everything else. Within the start period,
# Docker 25 and newer check every 5 s.
HEALTHCHECK --interval=30s --start-period=30s --timeout=5s CMD ["/edge", "health"]
ENTRYPOINT ["/allinone"]

FROM base AS demo-function-settings
EXPOSE 8080
ENTRYPOINT ["/demo-function"]

# --- From bin/. The brackets make a pattern of each name: a program that is not there is no error in a stage that is only passed by.

FROM edge-settings AS edge-prebuilt
COPY LICENSE* bin/edg[e] /

FROM queue-settings AS queue-prebuilt
COPY LICENSE* bin/queu[e] /

FROM scaler-settings AS scaler-prebuilt
COPY LICENSE* bin/scale[r] /

# /bin/wget is a link to /allinone, because health checks in Compose files call it. /bin/slimfaas is a link to /edge.
FROM slimfaas-settings AS slimfaas-prebuilt
COPY deploy/images/empty bin/link[s] /bin/
COPY LICENSE* bin/allinon[e] bin/edg[e] bin/queu[e] bin/scale[r] /

FROM demo-function-settings AS demo-function-prebuilt
COPY LICENSE* bin/demo-functio[n] /

# --- From source.

FROM golang:1.27 AS build
WORKDIR /src
COPY . .
ARG VERSION=dev
# A cached golang image may be older than go.work requires; Go then downloads the right toolchain.
ENV CGO_ENABLED=0 GOFLAGS=-trimpath GOTOOLCHAIN=auto
RUN mkdir -p /out/bin && ln -s /allinone /out/bin/wget && ln -s /edge /out/bin/slimfaas && \
    go build -ldflags "-s -w -X github.com/slimfaas/slimfaas/shared/telemetry.Version=$VERSION" -o /out/ \
    ./edge ./queue ./scaler ./deploy/allinone ./deploy/demo-function

FROM edge-settings AS edge
COPY --from=build /src/LICENSE /out/edge /

FROM queue-settings AS queue
COPY --from=build /src/LICENSE /out/queue /

FROM scaler-settings AS scaler
COPY --from=build /src/LICENSE /out/scaler /

FROM slimfaas-settings AS slimfaas
COPY --from=build /out/bin /bin
COPY --from=build /src/LICENSE /out/allinone /out/edge /out/queue /out/scaler /

FROM demo-function-settings AS demo-function
COPY --from=build /src/LICENSE /out/demo-function /
