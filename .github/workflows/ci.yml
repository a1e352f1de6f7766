# SPDX-License-Identifier: Apache-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container:
      image: python:3.15-slim-bookworm # Debian 12 with the Python of .python-version
      # The tests use io_uring, loop devices and namespaces, which Docker blocks by default. --init reaps killed processes.
      options: --privileged --init --shm-size=10g --volume /dev:/dev
    steps:
      - name: Install git, so that the checkout is a repository, and ccache
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates ccache git
      - uses: actions/checkout@v7
      - name: Reuse object files, and remember the files that the linters found clean
        uses: actions/cache@v6
        with:
          path: ~/.cache/pyralog
          key: results-${{ github.sha }}
          restore-keys: results-
      - name: Build and test
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/run
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: |
            build/meson-logs
            build/*/meson-logs
