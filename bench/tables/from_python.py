# SPDX-License-Identifier: Apache-2.0
"""Rows E7 and E5: the time of a get, of a scanned row and of opening a table from Python, against the package of version 0.4.0.

run() builds both packages, and starts this file as a program with each of them.
"""

import json
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

KEYS, VALUE, BATCH, ROUNDS = 200_000, b"v" * 100, 1000, 3
FIGURES = ("get", "scanned row", "open")


def measure(directory):
    """Return the nanoseconds for each of FIGURES. Opening is timed by wall time, and the others by CPU time."""
    import pyralog

    keys = [b"%016d" % number for number in range(KEYS)]
    with pyralog.Store(directory) as store:
        table = store.table("bench", sync="os")
        for first in range(0, KEYS, BATCH):
            table.write(dict.fromkeys(keys[first : first + BATCH], VALUE))
        random.Random(1).shuffle(keys)
        begin = time.thread_time_ns()
        assert all(table[key] == VALUE for key in keys)
        middle = time.thread_time_ns()
        assert sum(entry.value == VALUE for entry in table.scan()) == KEYS
        get_ns, row_ns = (middle - begin) / KEYS, (time.thread_time_ns() - middle) / KEYS
    begin = time.monotonic_ns()
    with pyralog.Store(directory) as store:
        assert store.table("bench", sync="os")[keys[0]] == VALUE
        return get_ns, row_ns, time.monotonic_ns() - begin


def run(execute, builds, directory):
    """Yield the results. @builds are the meson build directories of this version and of 0.4.0, by their source trees."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "test" / "interop"))
    import interop

    python = interop.virtualenv(*interop.BUILD_PACKAGES) / "bin" / "python"
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        packages = [Path(scratch, f"package{number}") for number in range(len(builds))]
        for package, (tree, build) in zip(packages, builds.items()):
            execute(["ninja", "-C", build, "src/lib/libpyralog.a"])
            setup = [python, "setup.py", "build", f"--build-lib={package}", f"--build-temp={scratch}"]
            execute(["env", "-C", tree / "bindings" / "python", *setup], None, {"PYRALOG_BUILD": str(build)})
        rounds = [
            [json.loads(execute([python, __file__, f"{package}.{number}"], None, {"PYTHONPATH": str(package)})) for package in packages]
            for number in range(ROUNDS)
        ]
    for index, figure in enumerate(FIGURES):
        ours, theirs = (statistics.median(times[index] for times in side) / 1000 for side in zip(*rounds))
        yield {"case": figure, "value": ours, "unit": "us", "sync": "os", "against": "version 0.4.0", "against_value": theirs}


if __name__ == "__main__":
    print(json.dumps(measure(sys.argv[1])))
