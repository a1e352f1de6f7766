# SPDX-License-Identifier: Apache-2.0
# For a tag such as v0.5.0: build and test the packages, and attach them to a draft release. A maintainer publishes the draft.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: python:3.15-slim-bookworm # Debian 12 with the Python of .python-version
      # The tests use chroots, namespaces and runc.
      options: --privileged --init --volume /dev:/dev
    steps:
      - name: Install git, so that the checkout is a repository
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
      - name: Check that the tag is the version
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          grep -qx "  version: '${GITHUB_REF_NAME#v}'," meson.build
      - name: Install the build tools
        run: |
          tools/setup.sh interop
          python3 -m venv /opt/cmake
          /opt/cmake/bin/pip install 'cmake==4.4.*'
          ln -s /opt/cmake/bin/cmake /usr/local/bin
      - name: Test the packages
        run: |
          for name in archive containers wheel packages; do tools/test.sh --test "$name"; done
      - name: Build the packages
        run: tools/package.sh
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: build/dist

  draft:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      # Users check a file with: gh attestation verify FILE --repo OWNER/REPOSITORY
      - name: Sign the packages
        uses: actions/attest-build-provenance@v4
        with:
          subject-checksums: SHA256SUMS
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "See CHANGELOG.md." ./*
