#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run one Python test module and print the results as TAP.

    run.py MODULE [BUILD]      run test_MODULE.py against the programs in directory BUILD

A module whose cases mostly wait for timeouts can set PARALLEL_COUNT, to run that many of them at once in separate
processes. The cases of a class that has a setUpClass stay together and in order.
"""
import concurrent.futures
import contextlib
import io
import multiprocessing
import os
import sys
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
DIRECTORIES = [HERE.parent / name for name in ("harness", "chaos", "cluster", "cli")]
sys.dont_write_bytecode = not sys.pycache_prefix
sys.path.insert(0, str(HERE.parent.parent / "tools" / "test"))
from run import TapResult  # noqa: E402


def run_group(names, cases_before):
    """Run the cases @names. Return whether they passed, and their output."""
    result = TapResult()
    result.testsRun = cases_before
    with contextlib.redirect_stdout(io.StringIO()) as output:
        unittest.defaultTestLoader.loadTestsFromNames(names).run(result)
    return result.wasSuccessful(), output.getvalue()


def run_in_parallel(tests, parallel_count):
    """Run the @tests of a module, and return whether they passed."""
    groups = {}
    for case in (case for cases in tests for case in cases):
        shares_fixture = case.setUpClass.__func__ is not unittest.TestCase.setUpClass.__func__
        groups.setdefault(type(case) if shares_fixture else case, []).append(case.id())
    futures, cases_before = [], 0
    with concurrent.futures.ProcessPoolExecutor(parallel_count, multiprocessing.get_context("fork")) as pool:
        for names in groups.values():
            futures.append(pool.submit(run_group, names, cases_before))
            cases_before += len(names)
        for future in futures:
            print(future.result()[1], end="", flush=True)
    return all(future.result()[0] for future in futures)


def main(arguments):
    if not 1 <= len(arguments) <= 2 or not any((path / f"test_{arguments[0]}.py").exists() for path in DIRECTORIES):
        print("usage: run.py MODULE [BUILD]", file=sys.stderr)
        return 2
    if len(arguments) == 2:
        os.environ["PYRALOG_BUILD"] = str(Path(arguments[1]).resolve())
    sys.path[:0] = map(str, DIRECTORIES)
    tests = unittest.defaultTestLoader.loadTestsFromName(f"test_{arguments[0]}")
    print(f"1..{tests.countTestCases()}", flush=True)
    if parallel_count := getattr(sys.modules.get(f"test_{arguments[0]}"), "PARALLEL_COUNT", 0):
        return 0 if run_in_parallel(tests, parallel_count) else 1
    result = TapResult()
    tests.run(result)
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
