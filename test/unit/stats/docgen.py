#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generate and check the tables of docs/reference/metrics.md. Prints TAP.

    docgen.py check PROGRAM     check that the page is current
    docgen.py write PROGRAM     regenerate the page

PROGRAM is the built metrics_docgen.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs" / "reference" / "metrics.md"
BEGIN = "<!-- The rest of this page is generated from src/stats/metrics.c. -->\n"


def main(action, program):
    emulator = shlex.split(os.environ.get("PYRALOG_EMULATOR", ""))
    tables = subprocess.run([*emulator, os.path.abspath(program)], check=True, capture_output=True, text=True).stdout
    wanted = PAGE.read_text().partition(BEGIN)[0] + BEGIN + tables
    if action == "write":
        PAGE.write_text(wanted)
    if PAGE.read_text() != wanted:
        print("1..1\nnot ok 1 - metrics.md is current\n# run test/unit/stats/docgen.py write PROGRAM")
        return 1
    print("1..1\nok 1 - metrics.md is current")
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[1] not in ("check", "write"):
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
