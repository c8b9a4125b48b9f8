# The node image: only the binaries, the libraries that they need, and root certificates.
#
# Build from the repository's root: docker build -f deploy/Dockerfile -t rdb:VERSION .
# Without an image registry, deploy/offline/make-base-images.sh builds the base images.
#
# Each stage copies only the files that it needs, to keep rebuilds small: dependencies are rebuilt
# when a manifest changes, and the programs when one of their crates changes.

# The image that compilation starts from. An earlier image of the `build` stage with the same
# dependencies provides the compiler's incremental cache. startupDev.sh keeps one.
ARG CACHE=dependencies

FROM rust:1.95-slim-bookworm AS sources
COPY . /all
RUN /all/deploy/sources.sh manifests /all /manifests \
    && /all/deploy/sources.sh used /all /used

FROM rust:1.95-slim-bookworm AS dependencies
# `dist` gives the fastest binaries, but optimizes the whole program again after any change.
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
# Numeric ids need no user database. Compose runs the container as the user who started it, so that
# this user owns the volumes.
USER 10001:10001
ENV PATH=/usr/local/bin
ENTRYPOINT ["/usr/local/bin/rdb"]
CMD ["node"]
