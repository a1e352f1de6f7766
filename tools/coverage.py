#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measure the line and branch coverage of each module in src/ with gcov. Prints TAP.

    tools/coverage.py [--show PATH]... [--no-tests]

Builds build/coverage, and runs all unit and simulator tests and the default tests on real nodes.
--show lists the lines and branches under PATH that no test reached. --no-tests reuses the counters
of the last run.

Branches of ASSERT and MUTANT are not counted, because one side is never taken. The run fails if a
test fails, if the line coverage of src/ is below LINES_MIN, or if the branch coverage of one of the
CORE_MODULES is below BRANCHES_MIN.
"""

import argparse
import json
import re
import subprocess
import sys
from pathlib import Path

import build
import meson_test
import toolchains

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / "build" / "coverage"
LINES_MIN = BRANCHES_MIN = 85  # Percent.
CORE_MODULES = ["partition", "replication", "segment", "wal"]
# The arguments of `meson test` for each setup. Only `full` runs more than 1% of the damage matrix.
RUNS = {
    "sampled": meson_test.select_suites("sampled", ["unit", "fault", "fuzz", "sim"]),
    "full": ["damage_matrix", "--test-args=damage_matrix_one_node"],
    "default": meson_test.select_suites("default", ["cluster"]),
}
NOT_COUNTED = re.compile(r"\b(ASSERT(_SLOW)?|MUTANT)\(")


def uncounted_lines(path):
    """Return the numbers of the lines in @path that belong to an ASSERT or a MUTANT."""
    found, is_open = set(), False
    for number, line in enumerate(path.read_text().splitlines(), 1):
        is_open = is_open or bool(NOT_COUNTED.search(line))
        if is_open:
            found.add(number)
        is_open = is_open and not re.search(r"[;{]\s*(/\*.*)?$", line)
    return found


class File:
    """The execution counts of one source file, by line and by branch."""

    def __init__(self, path):
        self.path = path
        self.lines, self.branches = {}, {}
        self.uncounted = uncounted_lines(path)

    def add(self, line):
        """Add one line record from gcov. A header's lines appear in many object files."""
        number = line["line_number"]
        self.lines[number] = self.lines.get(number, 0) + line["count"]
        counts = [branch["count"] for branch in line["branches"]]
        if counts and number not in self.uncounted:
            known = self.branches.setdefault((number, len(counts)), [0] * len(counts))
            for index, count in enumerate(counts):
                known[index] += count

    def totals(self):
        """Return (lines executed, lines, branches taken, branches)."""
        taken = [count > 0 for counts in self.branches.values() for count in counts]
        return (sum(count > 0 for count in self.lines.values()), len(self.lines), sum(taken), len(taken))

    def show(self):
        text = self.path.read_text().splitlines()
        partly = {number for (number, _), counts in self.branches.items() if 0 in counts}
        for number in sorted(self.lines):
            mark = "not run" if self.lines[number] == 0 else "partial" if number in partly else ""
            if mark:
                print(f"# {self.path.relative_to(ROOT)}:{number}: {mark}: {text[number - 1].strip()}")


def read_counters():
    """Read the counters in build/coverage. Return a File for each path in src/."""
    files = {}
    for notes in sorted(BUILD.glob("src/**/*.gcno")):
        done = subprocess.run(
            ["gcov", "--json-format", "--stdout", "--branch-probabilities", str(notes)],
            cwd=BUILD,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            check=True,
        )
        for one in json.loads(done.stdout)["files"]:
            path = (BUILD / one["file"]).resolve()
            if path.is_relative_to(ROOT / "src"):
                file = files.setdefault(path, File(path))
                for line in one["lines"]:
                    file.add(line)
    return files


def percent(part, total):
    return f"{100 * part / total:.1f}%" if total else "-"


def rows_of(files):
    """Return (name, totals) for each module, followed by the overall totals."""
    modules = {}
    for path, file in sorted(files.items()):
        module = path.relative_to(ROOT).parts[1]
        modules[module] = [a + b for a, b in zip(modules.get(module, [0] * 4), file.totals())]
    return [*modules.items(), ("all", [sum(column) for column in zip(*modules.values())])]


def table(rows):
    lines = ["| module | lines | executed | branches | taken |", "|---|---|---|---|---|"]
    for module, (run, total, taken, branches) in rows:
        lines.append(f"| {module} | {total} | {percent(run, total)} | {branches} | {percent(taken, branches)} |")
    return lines


def shortfalls(rows):
    """Return a message for each figure in @rows that is below its minimum."""
    totals = dict(rows)
    figures = [("line coverage", *totals["all"][:2], LINES_MIN)]
    figures += [(f"branch coverage of {module}", *totals[module][2:], BRANCHES_MIN) for module in CORE_MODULES]
    return [
        f"{name} is {percent(part, total)} ({part} of {total}), below {minimum}%; tools/coverage.py --no-tests --show PATH lists the rest"
        for name, part, total, minimum in figures
        if total == 0 or 100 * part < minimum * total
    ]


def run_tests():
    """Build, reset the counters and run the tests. Return the Tally."""
    build.configure("coverage")
    for counters in BUILD.glob("**/*.gcda"):
        counters.unlink()
    tally = meson_test.Tally()
    for setup, arguments in RUNS.items():
        tally.add(meson_test.run("coverage", setup, arguments))
    return tally


def measure(options):
    """Return the Tally of the tests and of the minimum coverage check."""
    toolchains.require("gcc")  # The gcov of LLVM cannot write JSON.
    tally = meson_test.Tally() if options.no_tests else run_tests()
    files = read_counters()
    rows = rows_of(files)
    print("\n".join("# " + line for line in table(rows)))
    for name in options.show:
        for path, file in sorted(files.items()):
            if path.is_relative_to((ROOT / name).resolve()):
                file.show()
    tally.failed += [(message, "") for message in shortfalls(rows)]
    tally.passed += 1
    return tally


def main():
    parser = argparse.ArgumentParser(prog="tools/coverage.py")
    parser.add_argument("--show", action="append", default=[], metavar="PATH")
    parser.add_argument("--no-tests", action="store_true")
    options = parser.parse_args()
    return meson_test.report(["coverage"], lambda _: measure(options))


if __name__ == "__main__":
    sys.dont_write_bytecode = not sys.pycache_prefix
    sys.exit(main())
