# Checks every push and pull request. The nightly run adds the release checks.
name: ci
on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
permissions:
  contents: read
jobs:
  # Finds most mistakes before the long job starts, and shows that `cargo test` needs no root.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: rustup update --no-self-update stable
      - run: .ci/run fmt shell clippy doc test
  ci:
    needs: quick
    runs-on: ubuntu-24.04
    # The tests install Debian packages and create namespaces, mounts and users.
    container:
      image: debian:bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: .ci/run
      - run: PATH=$PWD/target/tools/crates/bin:$PATH cargo deny --locked check advisories
      - run: .ci/release
        if: github.event_name == 'schedule'
