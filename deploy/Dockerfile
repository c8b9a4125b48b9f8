# A node: the binaries and the libraries they need, nothing else.
#
# Build from the repository's root: docker build -f deploy/Dockerfile .
# Without an image registry, deploy/offline/make-base-images.sh makes the base.
#
# Each stage takes only the files that matter to it, so a change builds only what it touches:
# dependencies follow the manifests, and the programs follow their own crates.

# Where compiling starts. An image of the stage `build` with the same dependencies has the
# compiler's incremental cache; startupDev.sh keeps one.
ARG CACHE=dependencies

FROM rust:1.95-slim-bookworm AS manifests
COPY . /all
RUN /all/deploy/sources.sh manifests /all /manifests

FROM rust:1.95-slim-bookworm AS dependencies
# `dist` is the fastest, and optimizes the whole program again after any change.
ARG PROFILE=dist
ENV PROFILE=$PROFILE CARGO_PROFILE_RELEASE_DEBUG=false
WORKDIR /src
COPY --from=manifests /manifests .
RUN cargo build --profile $PROFILE --locked -p rdb -p rdbctl

FROM dependencies AS used
COPY . /all
RUN /all/deploy/sources.sh used /all /used

FROM ${CACHE} AS build
COPY --from=used /used /used
COPY deploy/rootfs.sh deploy/sources.sh /usr/local/bin/
RUN sources.sh changed /used /src \
    && rm -r /used \
    && cargo build --profile $PROFILE --locked -p rdb -p rdbctl \
    && rootfs.sh /rootfs target/$PROFILE/rdb target/$PROFILE/rdbctl

FROM scratch
COPY --from=build /rootfs /
# A number, because there is no user database to look a name up in. Compose runs
# the container as whoever started it, so that the volumes are theirs.
USER 10001:10001
ENV PATH=/usr/local/bin
ENTRYPOINT ["/usr/local/bin/rdb"]
CMD ["node"]
