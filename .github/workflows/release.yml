# Builds a version tag's programs and packages, and attaches them to a draft release.
# docs/internals/releasing.md lists the suites to run before tagging, and describes the optional secret and variable.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  release:
    runs-on: ubuntu-24.04
    container:
      image: debian:bookworm
      options: --init
    timeout-minutes: 180
    env:
      # A throwaway clone has no use for an incremental cache.
      CARGO_INCREMENTAL: 0
      PEERMON_MAINTAINER: ${{ vars.PEERMON_MAINTAINER }}
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git openssh-client
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The key is on disk only in this step and while packaging, so that no dependency's build script can read it.
      - name: Check the version, and any signing key and maintainer
        run: |
          (umask 077 && printf '%s\n' "$KEY" >/run/signing-key)
          PEERMON_SIGNING_KEY=${KEY:+/run/signing-key} packaging/release --check "${GITHUB_REF_NAME#v}"
          rm /run/signing-key
        env:
          KEY: ${{ secrets.PEERMON_SIGNING_KEY }}
      - run: apt-get install -y --no-install-recommends build-essential curl gh libc6-arm64-cross python3-venv qemu-user-static rpm
      - name: Install Rust
        run: |
          curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal --default-toolchain "$(cat .github/rust-version)"
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - run: cargo test --locked
      # A runner guarantees only 14 GB of disk.
      - run: rm -r target/debug
      - run: packaging/build portable
      - run: tests/scripts/try-programs "${GITHUB_REF_NAME#v}" target/portable
      - name: Build the packages and their checksums
        run: |
          (umask 077 && printf '%s\n' "$KEY" >/run/signing-key)
          PEERMON_SIGNING_KEY=${KEY:+/run/signing-key} packaging/release "${GITHUB_REF_NAME#v}" target/release-folder
          rm /run/signing-key
        env:
          KEY: ${{ secrets.PEERMON_SIGNING_KEY }}
          PEERMON_PROGRAMS: target/portable
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag ${{ contains(github.ref_name, '-rc.') && '--prerelease' || '' }} --notes-file target/release-folder/NOTES.md target/release-folder/*
        env:
          GH_TOKEN: ${{ github.token }}
