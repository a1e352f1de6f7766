#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# src/embed/commit.sh - print the git commit of this source tree, or fail if it is unknown.
#
# The commit is unknown if the tree has no .git, if it is inside another project's checkout, or if
# git is not installed. The build then uses "unknown".
set -eu
cd "$(dirname "$0")/../.."
[ "$(git rev-parse --show-toplevel 2>/dev/null)" = "$(pwd -P)" ]
git --no-optional-locks describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null
