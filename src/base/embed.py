#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Usage: embed.py OUTPUT HEADER NAME FILE... Write a C file that defines the files as the array NAME, which HEADER declares."""

import sys
from pathlib import Path

BYTES_PER_LINE = 32


def main(output, header, name, *files):
    lines, rows = [f'#include "{header}"'], []
    for index, path in enumerate(map(Path, files)):
        data = path.read_bytes()
        lines.append(f"static const uint8_t file_{index}[] = {{")
        lines += ["".join(f"{byte}," for byte in data[at : at + BYTES_PER_LINE]) for at in range(0, len(data), BYTES_PER_LINE)]
        lines.append("0};")
        rows.append(f'{{"{path.name}", {{file_{index}, {len(data)}}}}},')
    lines += [f"const struct embedded_file {name}[] = {{", *rows, "{NULL, {NULL, 0}}};"]
    Path(output).write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
