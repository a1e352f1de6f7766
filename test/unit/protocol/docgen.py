#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generate and check the table of docs/reference/kafka-apis.md. Prints TAP.

    docgen.py check PROGRAM     check that the page is current
    docgen.py write PROGRAM     regenerate the page

PROGRAM is the built kafka_pages.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs" / "reference" / "kafka-apis.md"
BEGIN, END = "<!-- table: begin -->\n", "<!-- table: end -->\n"


def main():
    if len(sys.argv) != 3 or sys.argv[1] not in ("check", "write"):
        print(__doc__)
        return 2
    emulator = shlex.split(os.environ.get("PYRALOG_EMULATOR", ""))
    table = subprocess.check_output([*emulator, Path(sys.argv[2]).resolve(), "markdown"], text=True)
    text = PAGE.read_text()
    current = text.split(BEGIN)[0] + BEGIN + table + END + text.split(END)[1]
    if sys.argv[1] == "write":
        PAGE.write_text(current)
        return 0
    print("1..1")
    if text != current:
        print(f"# {PAGE} is stale; run test/unit/protocol/docgen.py write PROGRAM")
    print(f"{'ok' if text == current else 'not ok'} 1 - page_is_current")
    return int(text != current)


if __name__ == "__main__":
    sys.exit(main())
