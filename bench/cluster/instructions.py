# SPDX-License-Identifier: Apache-2.0
"""How many instructions do three nodes execute in user space for one record?

bench_instructions.c runs a fixed sequence of Kafka requests on the cluster simulator, under Callgrind. The count is the same in
every run, however busy the machine is. It includes everything from the protocol down to the I/O interface, the jobs, and the
library functions that those call. It leaves out the clients and the simulator, and therefore also sockets and the transport.

    python3 bench/cluster/instructions.py PROGRAM PARTITIONS MILLISECONDS [FILE]    print the count; keep the profile in FILE
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

PROGRAM = "bench_instructions"
NODE, SIMULATOR = "node", "simulator"


def owner_of(file):
    """Return whose code is in the source @file, or None for the clients and for code that everyone calls."""
    path = file.rpartition("../")[2]
    if re.search(r"(^|/)test/sim/(?!cluster/kafka_client)", path):
        return SIMULATOR
    return NODE if re.match(r"src/(?!base/)", path) else None


def count_in_nodes(profile):
    """Return the cost of the simulator's calls of the nodes in Callgrind's @profile, less that of their calls of the simulator."""
    signs = {(SIMULATOR, NODE): 1, (NODE, SIMULATOR): -1}
    total, caller, file, callee_file = 0, None, "", None
    lines = iter(profile.splitlines())
    for line in lines:
        key, _, value = line.partition("=")
        if key in ("fl", "fi", "fe"):  # The last two mark inlined code.
            file = value
        if key == "fl":
            caller = owner_of(file)
        elif key == "cfi":
            callee_file = value
        elif key == "calls":
            total += signs.get((caller, owner_of(callee_file or file)), 0) * int(next(lines).split()[1])
            callee_file = None
    return total


def measure(program, partitions, duration_ms, keep=None):
    """Return the instructions per record."""
    with tempfile.TemporaryDirectory() as directory:
        profile = Path(keep or Path(directory, "callgrind.out"))
        records = subprocess.run(
            [
                "valgrind",
                "--quiet",
                "--tool=callgrind",
                "--vgdb=no",
                "--instr-atstart=no",
                "--compress-strings=no",
                f"--callgrind-out-file={profile}",
                program,
                str(partitions),
                str(duration_ms),
            ],
            stdout=subprocess.PIPE,
            check=True,
        ).stdout
        return round(count_in_nodes(profile.read_text(encoding="utf-8")) / int(records))


if __name__ == "__main__":
    print(measure(*sys.argv[1:]))
