#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Install the tools for packaging, and build the packages of a release in build/dist. See --help.
set -euo pipefail
tools=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

[ "${1-}" = --help ] || bash "$tools/setup.sh" package </dev/null
exec "$(bash "$tools/python.sh")" -B "$tools/package.py" "$@"
