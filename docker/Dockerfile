# The gavel image: two programs and the libraries that they need. It has no shell and no package manager,
# and runs as user 65532 with a read-only root.
#
#   docker build -f docker/Dockerfile -t gavel:0.3.0 --build-arg REVISION=$(git rev-parse --short=12 HEAD) .
#
# For arm64: docker buildx build --platform linux/amd64,linux/arm64 ... (this file works for any architecture).
FROM docker.io/library/debian:trixie-slim AS build
RUN apt-get -qq update \
    && apt-get -qq -y --no-install-recommends install \
        ca-certificates cmake gcc libc6-dev make pkg-config \
        libcurl4-openssl-dev libhiredis-dev libjansson-dev libmicrohttpd-dev libpq-dev libssl-dev libuv1-dev

WORKDIR /src
COPY deploy/packages.sh deploy/sysroot.sh deploy/
# An architecture to cross-compile for, without an emulator. deploy/release.sh sets it, and labels the image to match.
ARG CROSS
RUN if [ -n "$CROSS" ]; then \
        apt-get -qq update \
        && apt-get -qq -y --no-install-recommends install dpkg-dev \
        && . deploy/packages.sh \
        && apt-get -qq -y --no-install-recommends install "gcc-$(triplet_of "$CROSS" | tr _ -)" \
        && sh deploy/sysroot.sh "$CROSS" /sysroot; \
    fi

COPY CMakeLists.txt LICENSE ./
COPY sidecar sidecar
COPY health health
COPY deploy/install.cmake deploy/install.cmake
COPY deploy/sql deploy/sql
COPY deploy/systemd deploy/systemd
COPY docker/rootfs.sh docker/rootfs.sh
ARG REVISION=unknown
RUN cmake -B build/release -DGAVEL_REVISION="$REVISION" -DCMAKE_INSTALL_PREFIX=/usr \
        ${CROSS:+--toolchain /sysroot/toolchain.cmake} \
    && cmake --build build/release -j "$(nproc)" --target gavel gavelctl \
    && sh docker/rootfs.sh build/release /rootfs ${CROSS:+/sysroot} \
    && rm -rf build

FROM scratch
ARG VERSION=0.3.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="gavel" \
      org.opencontainers.image.description="Leader-election sidecar with fencing tokens" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.licenses="MIT" \
      org.opencontainers.image.base.name="docker.io/library/debian:trixie-slim"
COPY --from=build /rootfs/ /
# A number, because Kubernetes cannot verify runAsNonRoot with a name.
USER 65532:65532
ENV PATH=/usr/bin
# Collectors parse a container's log, also if it has a terminal.
ENV GAVEL_LOG_FORMAT=json
EXPOSE 4041
# --drain says what happens on SIGTERM.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/gavel"]
CMD ["run"]
