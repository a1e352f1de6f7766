#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check that a build's sanitizers or its fuzzer detect planted bugs. Prints TAP.

    tools/canary.py address,undefined|thread|fuzzer PROGRAM

A check that can never fail proves nothing, so this runs a program that must fail.
"""

import subprocess
import sys
from pathlib import Path

import fuzz

# For each sanitizer: the bug that test/lib/canary.c has for it, and the text that its report must contain.
BUGS = {
    "address": ("overflow", "heap-buffer-overflow"),
    "undefined": ("undefined", "signed integer overflow"),
    "thread": ("race", "data race"),
}


def check(detector, program):
    """Return an error message if @detector misses its bug in @program, or else ""."""
    if detector == "fuzzer":
        problem = fuzz.fuzz(program, 120, seed=1).problem
        return "" if "canary is found" in problem else f"the fuzzer found nothing\n{problem}"
    bug, report = BUGS[detector]
    done = subprocess.run([program, bug], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace", check=False)
    return "" if done.returncode != 0 and report in done.stdout else f"status {done.returncode}\n{done.stdout}"


def main(detectors, program):
    problems = {detector: check(detector, Path(program).resolve()) for detector in detectors.split(",")}
    print(f"1..{len(problems)}")
    for number, (detector, problem) in enumerate(problems.items(), 1):
        for line in problem.splitlines():
            print(f"# {line}")
        print(f"{'not ' if problem else ''}ok {number} - {detector} finds its planted bug")
    return 1 if any(problems.values()) else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
