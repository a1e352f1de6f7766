#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check that the test runner, the sanitizers and the fuzzer detect planted bugs. Prints TAP.

A check that can never fail proves nothing, so this runs programs that must fail: a test program
with one case per outcome, one bug per sanitizer, and a fuzz target with a bug.
"""
import subprocess
import sys
from pathlib import Path

import fuzz
import tap

ROOT = Path(__file__).resolve().parent.parent
# The build kind, the bug, and the text that the sanitizer's report must contain.
BUGS = [
    ("asan", "overflow", "heap-buffer-overflow"),
    ("asan", "undefined", "signed integer overflow"),
    ("tsan", "race", "data race"),
]


def run(*command):
    done = subprocess.run([str(argument) for argument in command], stdin=subprocess.DEVNULL, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace",
                          check=False, timeout=300)
    return done.returncode, done.stdout


def check_runner():
    """Return an error message if the outcomes of test/lib/fail_always are counted wrongly."""
    status, output = run(ROOT / "build/release/test/lib/fail_always")
    tally = tap.count("fail_always", output, status)
    counts = (tally.passed, len(tally.skipped), len(tally.failed))
    if counts != (1, 1, 2):
        return f"counted {counts} instead of (1, 1, 2)\n{output}"
    if tally.skipped[0][1] != "for a reason":
        return f"unexpected skip reason '{tally.skipped[0][1]}'"
    if "in fail_always_crashes" not in tally.failed[1][0]:
        return f"the failure does not name the case that crashed: {tally.failed[1][0]}"
    return ""


def check_bug(kind, bug, report):
    status, output = run(ROOT / "build" / kind / "test/lib/canary", bug)
    return "" if status != 0 and report in output else f"status {status}\n{output}"


def check_fuzzer():
    problem, _ = fuzz.fuzz(fuzz.BUILD / "test/fuzz/canary_fuzz", 120)
    return "" if "canary is found" in problem else f"the fuzzer found nothing\n{problem}"


def main():
    cases = [("the runner counts passes, skips, failures and crashes", check_runner())]
    for kind, bug, report in BUGS:
        cases.append((f"{kind} detects {bug}", check_bug(kind, bug, report)))
    cases.append(("the fuzzer finds its canary", check_fuzzer()))
    print(f"1..{len(cases)}")
    for number, (name, problem) in enumerate(cases, 1):
        for line in problem.splitlines():
            print(f"# {line}")
        print(f"{'not ' if problem else ''}ok {number} - {name}")
    return 1 if any(problem for _, problem in cases) else 0


if __name__ == "__main__":
    sys.dont_write_bytecode = not sys.pycache_prefix
    sys.exit(main())
