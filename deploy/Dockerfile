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

FROM rust:1.95-slim-bookworm AS sources
COPY . /all
RUN /all/deploy/sources.sh manifests /all /manifests \
    && /all/deploy/sources.sh used /all /used

FROM rust:1.95-slim-bookworm AS dependencies
# `dist` is the fastest, and optimizes the whole program again after any change.
ARG PROFILE=dist
ENV PROFILE=$PROFILE
WORKDIR /src
COPY --from=sources /manifests .
RUN cargo build --profile $PROFILE --locked -p rdb -p rdbctl

FROM ${CACHE} AS build
COPY --from=sources /used /used
RUN /used/sources.sh changed /used /src \
    && cargo build --profile $PROFILE --locked -p rdb -p rdbctl \
    && /used/rootfs.sh /rootfs target/$PROFILE/rdb target/$PROFILE/rdbctl \
    && rm -r /used

FROM scratch
COPY --from=build /rootfs /
# A number, because there is no user database to look a name up in. Compose runs
# the container as whoever started it, so that the volumes are theirs.
USER 10001:10001
ENV PATH=/usr/local/bin
ENTRYPOINT ["/usr/local/bin/rdb"]
CMD ["node"]
