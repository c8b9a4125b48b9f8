name: Prepare
description: Gives GitHub's Ubuntu runner what `cargo xtask setup` does not install.

runs:
  using: composite
  steps:
    - name: Free disk space for the builds and the nodes
      if: runner.environment == 'github-hosted'
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - name: Allow user namespaces, in which tests mount small disks
      if: runner.environment == 'github-hosted'
      shell: bash
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    - name: Install the release of Rust in rust-toolchain.toml
      shell: bash
      run: rustup toolchain install
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
    - name: Install etcd, because Ubuntu's is too old
      shell: bash
      working-directory: ${{ runner.temp }}
      env:
        GH_TOKEN: ${{ github.token }}
        ETCD: v3.5.30
      run: |
        gh release download "$ETCD" --repo etcd-io/etcd --pattern "etcd-$ETCD-linux-amd64.tar.gz"
        tar -xzf "etcd-$ETCD-linux-amd64.tar.gz"
        echo "$PWD/etcd-$ETCD-linux-amd64" >>"$GITHUB_PATH"
