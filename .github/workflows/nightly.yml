name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: all-steps
            command: .ci/run --all
          - name: soak
            command: cargo xtask setup containers crashes namespaces && cargo xtask soak --rounds 3
          - name: advisories
            command: cargo xtask setup deny && cargo deny check advisories
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: echo "$PWD/target/tools/bin" >>"$GITHUB_PATH"
      - run: ${{ matrix.command }}
        # GitHub ends a job after 360 minutes. This leaves time for the upload.
        timeout-minutes: 330
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.name }}
          retention-days: 14
          path: |
            target/ci
            target/sim
            target/chaos
            target/crashes
            target/soak
