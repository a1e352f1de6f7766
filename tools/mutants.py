#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check that the tests detect every mutant (deliberate bug). Prints one TAP case per mutant.

    tools/test.sh --test asan/mutants [--case NAME]

src/base/mutant.def lists the mutants. test/mutants.txt names the test that detects each one:

    NAME  TEST  [CASE-FILTER]

TEST is a meson test in build/asan. It must pass with no mutant enabled, and fail with this one.
"""

import argparse
import contextlib
import functools
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import build

ROOT = build.ROOT
BUILD = build.directory_of("asan")
BASELINE_SECONDS_MAX = 600
# A mutant may make its test hang. That counts as detected after this many times the test's normal
# duration, so that a merely slow machine detects nothing.
HANG_FACTOR = 20
HANG_SECONDS_MIN = 60
NO_SUCH_CASE = 2
# The ordinary tests of this build look for memory errors. Here, the sanitizer's expensive features would only cost time.
ASAN_OPTIONS = "detect_leaks=0:quarantine_size_mb=0:malloc_context_size=0:detect_stack_use_after_return=0"
# Tests in these meson suites are deterministic and slow, so an earlier pass serves as their baseline. That pass may have
# been shorter, but the release build runs all of their cases and seeds.
DETERMINISTIC_SUITES = {"pyralog:fault", "pyralog:sim"}


def read_mutants():
    text = (ROOT / "src/base/mutant.def").read_text()
    return re.findall(r'^X\((\w+),\s*"([^"]*)"', text, re.M)


def read_killers(path):
    killers = {}
    for line in path.read_text().splitlines():
        words = line.partition("#")[0].split()
        if words:
            killers.setdefault(words[0], []).append((words[1], words[2] if len(words) > 2 else ""))
    return killers


def read_tests():
    return {row["name"]: row for row in build.introspect(BUILD, "tests")}


@functools.cache
def read_passes():
    """Return {program: time} for the test programs that have passed, according to meson's logs."""
    runs = [json.loads(line) for log in BUILD.glob("meson-logs/*.json") for line in log.read_text().splitlines()]
    return {run["command"][-1]: run["starttime"] for run in runs if run["result"] == "OK"}


def run(row, case_filter, mutant, timeout):
    """Run one test with @mutant enabled, if any. Return (failed, description, seconds)."""
    env = dict(os.environ, PYRALOG_TEST_PERCENT="10", PYRALOG_TEST_LENGTH="full", ASAN_OPTIONS=ASAN_OPTIONS)
    env.update(row["env"])
    env.pop("PYRALOG_MUTANT", None)
    if mutant:
        env["PYRALOG_MUTANT"] = mutant
    words = row["cmd"] + ([case_filter] if case_filter else [])
    start = time.monotonic()
    try:
        done = subprocess.run(
            words,
            env=env,
            cwd=row["workdir"] or BUILD,
            text=True,
            errors="replace",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=timeout,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return True, f"timed out after {timeout:.0f} s", timeout
    seconds = time.monotonic() - start
    if done.returncode == NO_SUCH_CASE:
        return False, f"no case matches '{case_filter}'", seconds
    failed = re.findall(r"^not ok \d+ - (.*)$", done.stdout, re.M)
    running = re.findall(r"^# run \d+ - (.*)$", done.stdout, re.M)
    if done.returncode != 0 and not failed:
        how = f"status {done.returncode} in {running[-1] if running else row['name']}"
    else:
        how = ", ".join(failed)
    if not mutant:
        how = how + "\n" + done.stdout[-2000:]
    return done.returncode != 0, how, seconds


def has_passed_before(row):
    """Return whether the current build of a test has passed."""
    return read_passes().get(row["cmd"][-1], 0) > Path(row["cmd"][0]).stat().st_mtime


def run_baseline(row, case_filter):
    """Like run, with no mutant enabled."""
    if set(row["suite"]) <= DETERMINISTIC_SUITES and has_passed_before(row):
        return False, "", BASELINE_SECONDS_MAX / HANG_FACTOR
    return run(row, case_filter, "", BASELINE_SECONDS_MAX)


def check_mutant(mutant, killers, tests, baseline):
    """Return (error message or "", the test that detected it) for one mutant."""
    if mutant not in killers:
        return "test/mutants.txt names no test that detects it", ""
    for test, case_filter in killers[mutant]:
        if test not in tests:
            return f"test/mutants.txt: no meson test '{test}'", ""
        has_failed, how, seconds = baseline[(test, case_filter)]
        if has_failed:
            return f"{test} {case_filter} fails with no mutant enabled: {how}", ""
        is_killed, how, seconds = run(tests[test], case_filter, mutant, max(HANG_SECONDS_MIN, HANG_FACTOR * seconds))
        if is_killed:
            return "", f"{test}: {how} ({seconds:.1f} s)"
    return f"survived {killers[mutant]}", ""


def main():
    parser = argparse.ArgumentParser(prog="tools/mutants.py")
    parser.add_argument("name", nargs="*")
    options = parser.parse_args()
    mutants = [row for row in read_mutants() if not options.name or row[0] in options.name]
    killers, tests = read_killers(ROOT / "test/mutants.txt"), read_tests()
    known = {name for name, _ in read_mutants()}
    unknown = [name for name in killers if name not in known]

    pairs = sorted({pair for name, _ in mutants for pair in killers.get(name, []) if pair[0] in tests})
    outputs = {target["id"]: os.path.relpath(target["filename"][0], BUILD) for target in build.introspect(BUILD, "targets")}
    with contextlib.redirect_stdout(sys.stderr):
        build.compile_targets("asan", {outputs[target] for test, _ in pairs for target in tests[test]["depends"]})
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        baseline = dict(zip(pairs, pool.map(lambda pair: run_baseline(tests[pair[0]], pair[1]), pairs)))
        results = list(pool.map(lambda row: check_mutant(row[0], killers, tests, baseline), mutants))

    print(f"1..{len(mutants) + 1}")
    for number, ((name, _), (problem, killer)) in enumerate(zip(mutants, results), 1):
        print("# " + (problem or killer).replace("\n", "\n# "))
        print(f"{'not ' if problem else ''}ok {number} - mutant {name} is killed")
    for name in unknown:
        print(f"# test/mutants.txt names '{name}', which is not in src/base/mutant.def")
    print(f"{'not ' if unknown else ''}ok {len(mutants) + 1} - every line of test/mutants.txt names a mutant")
    return 1 if unknown or any(problem for problem, _ in results) else 0


if __name__ == "__main__":
    sys.exit(main())
