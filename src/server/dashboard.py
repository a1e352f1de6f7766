#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Usage: dashboard.py PAGE OUTPUT [NAME HEADER]. Embed a page in a C file as NAME_page and NAME_bytes, which HEADER
declares."""
import sys
from pathlib import Path

BYTES_PER_LINE = 20


def main(page, output, name="dashboard", header="server/dashboard.h"):
    data = Path(page).read_bytes()
    lines = [", ".join(str(byte) for byte in data[at:at + BYTES_PER_LINE])
             for at in range(0, len(data), BYTES_PER_LINE)]
    Path(output).write_text(f'#include "{header}"\n\n'
                            f"const size_t {name}_bytes = {len(data)};\n"
                            f"const unsigned char {name}_page[] = {{\n" + ",\n".join(lines) + "};\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
