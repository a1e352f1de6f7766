#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Install the packages that the tests need, then build and run the tests. See --help for the options.
set -u
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd) || exit 1

# setup.sh installs Python, or says that the system is too old. suite.py installs the packages of the tests that will run.
find_python() { python=$(bash "$root/tools/python.sh"); }
if ! find_python && ! { bash "$root/tools/setup.sh" run </dev/null && find_python; }; then
    printf 'FAILED: cannot install the required packages\n0 passed, 1 failed, 0 skipped\n'
    exit 1
fi
exec "$python" -B "$root/tools/suite.py" "$@" </dev/null
