# Checks every push and pull request. Weekly and manual runs add the slow tests and the release checks.
name: ci
on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # Finds most mistakes before the long job starts, and shows that `cargo test` needs no root.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install --no-self-update --profile default "$(cat .github/rust-version)"
      - run: rustup default "$(cat .github/rust-version)"
      - run: .ci/run fmt shell clippy doc test
  ci:
    needs: quick
    runs-on: ubuntu-24.04
    # The tests install Debian packages and create namespaces, mounts, users and cgroups.
    container:
      image: debian:bookworm
      options: --privileged --init --cgroupns=host
    timeout-minutes: 60
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: .ci/run
      - run: .ci/advisories
  slow-tests:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    container:
      image: debian:bookworm
      options: --privileged --init --cgroupns=host
    timeout-minutes: 120
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: tests/run
        env:
          PEERMON_TESTS_REQUIRED: 1
  release-checks:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    container:
      image: debian:bookworm
      options: --privileged --init --cgroupns=host
      # The release checks need more than the 14 GB that a runner guarantees, so the first step deletes unused tools.
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
        - /usr/local/.ghcup:/unused/ghcup
    timeout-minutes: 240
    steps:
      - run: find /unused -mindepth 2 -delete && df -h .
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git zstd
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # The programs of earlier releases never change.
      - uses: actions/cache@v4
        with:
          path: |
            target/compat/*/peermon
            target/compat/*/source
          key: releases-${{ hashFiles('tests/compat/last-release') }}
          restore-keys: releases-
      - id: compiler
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target/debug
            target/**/dist
          key: release-builds-${{ steps.compiler.outputs.version }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: .ci/release
