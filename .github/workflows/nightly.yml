# SPDX-License-Identifier: Apache-2.0
# Each part of `tools/test.sh --nightly` gets a machine of its own, and can be run again alone.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [full, nodes, margins, upgrade, soak, asan, mutants, coverage, tsan, analysis, fuzzers, manual, debian, filesystems, foreign]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Debian 12 with the Python of .python-version. Coverage needs the gcov of GCC 16.
      image: ${{ matrix.part == 'coverage' && 'gcc:16' || 'python:3.15-slim-bookworm' }}
      # The tests use io_uring, loop devices, namespaces and control groups, which Docker blocks by default.
      options: --privileged --init --cgroupns=host --shm-size=10g --volume /dev:/dev
    steps:
      - name: Install git, so that the checkout is a repository
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The part `upgrade` builds an earlier version.
      - name: Install Node.js for KafkaJS
        if: matrix.part == 'nodes'
        uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Build and test
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          tools/test.sh --nightly=${{ matrix.part }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.part }}
          path: |
            build/meson-logs
            build/*/meson-logs
            build/fuzz/found
