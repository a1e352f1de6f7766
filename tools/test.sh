#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Install the packages that the tests need, then build and run the tests. See --help for the options.
set -u
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd) || exit 1
export PYTHONDONTWRITEBYTECODE=1

level=test
for argument in "$@"; do
    case "$argument" in
    --long) level=long ;;
    --interop) level=interop ;;
    --list | -h | --help) exec python3 "$root/tools/suite.py" "$@" ;;
    esac
done

if ! bash "$root/tools/setup.sh" "$level" </dev/null; then
    printf 'FAILED: cannot install the required packages\n0 passed, 1 failed, 0 skipped\n'
    exit 1
fi
exec python3 "$root/tools/suite.py" "$@" </dev/null
