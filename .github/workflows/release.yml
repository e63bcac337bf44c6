# Tests a version tag, builds and signs its packages, and attaches them to a release.
# docs/internals/releasing.md describes the secret and the variable that this needs.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  settings:
    runs-on: ubuntu-24.04
    steps:
      - name: Require a signing key and a maintainer
        run: |
          : "${KEY:?set the repository secret PEERMON_SIGNING_KEY}" "${MAINTAINER:?set the repository variable PEERMON_MAINTAINER}"
        env:
          KEY: ${{ secrets.PEERMON_SIGNING_KEY }}
          MAINTAINER: ${{ vars.PEERMON_MAINTAINER }}
  release:
    needs: settings
    runs-on: ubuntu-24.04
    # The tests install Debian packages and create namespaces, mounts and users.
    container:
      image: debian:bookworm
      options: --privileged --init
      # The release checks need more than the 14 GB that a runner guarantees, so the first step deletes unused tools.
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
        - /usr/local/.ghcup:/unused/ghcup
    timeout-minutes: 360
    steps:
      - run: find /unused -mindepth 2 -delete && df -h .
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git gh
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: .ci/run
      - run: .ci/advisories
      - run: tests/run
      - run: .ci/release
      - run: umask 077 && printf '%s\n' "$KEY" >/run/signing-key
        env:
          KEY: ${{ secrets.PEERMON_SIGNING_KEY }}
      - run: packaging/release "${GITHUB_REF_NAME#v}" target/release-folder
        env:
          PEERMON_SIGNING_KEY: /run/signing-key
          PEERMON_MAINTAINER: ${{ vars.PEERMON_MAINTAINER }}
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag ${{ contains(github.ref_name, '-rc.') && '--prerelease' || '' }} --notes-file target/release-folder/NOTES.md target/release-folder/*
        env:
          GH_TOKEN: ${{ github.token }}
