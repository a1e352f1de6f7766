#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check that the files in a partition directory follow Kafka's formats and agree with each other.

Usage: read_segment.py DIR. The script uses only Kafka's documentation of .log, .index, .timeindex and
leader-epoch-checkpoint. It prints one line of totals, or the first inconsistency and exits with status 1.
"""

import os
import re
import struct
import sys
from pathlib import Path

sys.dont_write_bytecode = not sys.pycache_prefix
sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import segments  # noqa: E402


def fail(text):
    print("FAIL", text)
    sys.exit(1)


def batches_of(path):
    """Yield (position, first offset, last offset, epoch, max timestamp) of each batch."""
    position = 0
    for batch in segments.batches_of(Path(path), {}, is_last=False):
        yield position, batch.base, batch.end - 1, batch.epoch, segments.HEADER.unpack_from(batch.data)[8]
        position += len(batch.data)


def check_index(path, base, batches):
    data = Path(path).read_bytes()
    if len(data) % 8:
        fail(f"{path}: {len(data)} bytes")
    last = {position: end for position, _, end, _, _ in batches}
    before = (-1, -1)
    for relative, position in struct.iter_unpack(">ii", data):
        if last.get(position) != base + relative:
            fail(f"{path}: offset {base + relative} at {position}, there ends {last.get(position)}")
        if (relative, position) <= before:
            fail(f"{path}: entries do not ascend")
        before = (relative, position)
    return len(data) // 8


def check_times(path, base, batches):
    data = Path(path).read_bytes()
    if len(data) % 12:
        fail(f"{path}: {len(data)} bytes")
    before = -1
    for timestamp, relative in struct.iter_unpack(">qi", data):
        largest = max((row[4] for row in batches if row[2] <= base + relative), default=None)
        if largest != timestamp or timestamp <= before:
            fail(f"{path}: timestamp {timestamp} at {base + relative}, largest there is {largest}")
        before = timestamp
    return len(data) // 12


def check_epochs(path, epochs):
    lines = Path(path).read_bytes().decode().split("\n")
    rows = [tuple(map(int, line.split(" "))) for line in lines[2:-1]]
    if lines[0] != "0" or int(lines[1]) != len(rows) or lines[-1] != "":
        fail(f"{path}: malformed")
    if rows != epochs:
        fail(f"{path}: says {rows}, the batches say {epochs}")


def main():
    directory = sys.argv[1]
    names = sorted(name for name in os.listdir(directory) if re.fullmatch(r"\d{20}\.log", name))
    next_offset, epochs, total, entries = None, [], 0, 0
    for name in names:
        base = int(name[:20])
        stem = os.path.join(directory, name[:20])
        batches = list(batches_of(stem + ".log"))
        for _, first, last, epoch, _ in batches:
            if next_offset is not None and first != next_offset:
                fail(f"{name}: offset {first} follows {next_offset}")
            if not epochs or epochs[-1][0] != epoch:
                epochs.append((epoch, first))
            next_offset = last + 1
        if batches and batches[0][1] != base:
            fail(f"{name}: begins at {batches[0][1]}")
        entries += check_index(stem + ".index", base, batches)
        entries += check_times(stem + ".timeindex", base, batches)
        total += len(batches)
    check_epochs(os.path.join(directory, "leader-epoch-checkpoint"), epochs)
    print(f"ok {len(names)} segments, {total} batches, {entries} index entries, end {next_offset}")


main()
