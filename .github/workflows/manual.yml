# SPDX-License-Identifier: Apache-2.0
# Publish the documentation of the main branch on GitHub Pages. In the repository's settings, the source of Pages must be GitHub Actions.
name: Manual

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: manual

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container:
      image: debian:12
    steps:
      - name: Install git, so that the checkout is a repository, and Python
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git python3
      - uses: actions/checkout@v7
      - name: Build the site, and check its links
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          tools/manual.py
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/site

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5
