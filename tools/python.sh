#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Print the path of the Python that runs the build scripts and the tests, or exit with status 1 if there is none.
#
# It is the version in .python-version if the machine has it, and otherwise the system's own. The path is that of the interpreter
# itself, which starts several times faster than a version manager's wrapper.
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
for python in "python$(<.python-version)" /usr/bin/python3 python3; do
    # Debian's python3-minimal lacks the module json.
    "$python" -Ic 'import json, sys; assert sys.version_info >= (3, 11); print(sys.executable)' 2>/dev/null && exit 0
done
exit 1
