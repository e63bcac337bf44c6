name: setup
description: Install Rust, Node.js and micromamba in a Debian container
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get install -y --no-install-recommends build-essential bzip2 curl python3-pip python3-venv
        curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --default-toolchain "$(cat .github/rust-version)"
        echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    # Open MPI 5 and PyTorch come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # A tool that conda-forge lacks is built from its crate, which takes minutes.
    - uses: actions/cache@v4
      with:
        path: target/tools/crates
        key: tools-${{ hashFiles('.ci/run', '.ci/tools.sh') }}
