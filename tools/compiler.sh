#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Print the C compiler that builds Pyralog, or exit with status 1 if there is none.
#
# It is $CC if that is set, and otherwise the first compiler below that has the features of C23 in c23_probe.c.
if [ -n "${CC-}" ]; then
    echo "$CC"
    exit 0
fi
for compiler in cc gcc-16 clang-{22..19} clang; do
    if "$compiler" -std=c2x -fsyntax-only "$(dirname "${BASH_SOURCE[0]}")/c23_probe.c" 2>/dev/null; then
        echo "$compiler"
        exit 0
    fi
done
echo "Pyralog needs a C23 compiler: GCC 16, or clang 19 or later. On Debian, tools/setup.sh installs one." >&2
exit 1
