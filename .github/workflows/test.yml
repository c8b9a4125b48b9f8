name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - uses: actions/cache@v5
        with:
          key: test-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'tests/cluster/src/released.rs') }}
          path: |
            ~/.cargo/registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps
            target/released
      # A pull request is checked out as a merge, whose first parent is its base. After the first
      # push or a forced one, the earlier commit is not in the history.
      - run: .ci/run --since "$(git rev-parse --quiet --verify "$BASE^{commit}" || echo HEAD^)"
        env:
          BASE: ${{ github.event_name == 'push' && github.event.before || 'HEAD^' }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          retention-days: 14
          path: |
            target/ci
            target/sim
            target/chaos
            target/crashes
