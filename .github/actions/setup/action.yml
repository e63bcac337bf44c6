name: setup
description: Install Rust in a Debian container
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get install -y --no-install-recommends build-essential curl python3-pip python3-venv
        curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y
        echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
    # The scripts build cargo-nextest and cargo-deny from their crates, which takes minutes.
    - uses: actions/cache@v4
      with:
        path: target/tools/crates
        key: tools-${{ hashFiles('.ci/run', '.ci/tools.sh') }}
