name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    outputs:
      image: ${{ steps.build.outputs.image }}
    steps:
      - uses: actions/checkout@v7
        with:
          # check-package builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Build the programs on Debian 12
        run: >-
          docker run --rm --volume "$PWD:/checkout:ro" --volume "$RUNNER_TEMP/rootfs:/rootfs"
          rust:1.95-bookworm sh -c 'cp -r /checkout /src && /src/.ci/build-programs /rootfs'
      - run: cargo xtask setup book package python
      - name: Build the image and the downloads
        id: build
        run: |
          version=${GITHUB_REF_NAME#v}
          # The name of an image must be lower case.
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          docker build -f deploy/Dockerfile.prebuilt -t "$image" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            "$RUNNER_TEMP/rootfs"
          .ci/build-release "$version" "$image"
          docker save --output target/publish/image.tar "$image"
          echo "image=$image" >>"$GITHUB_OUTPUT"
      - run: .ci/check-package "$PWD/target/publish/bin"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          retention-days: 7
          path: |
            target/publish
            !target/publish/bin

  # Only this job may write, and it runs no code of the repository or its dependencies.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      IMAGE: ${{ needs.build.outputs.image }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Push the image
        run: |
          docker load --input image.tar
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$IMAGE"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md files/*
