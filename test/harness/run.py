#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run one Python test module and print the results as TAP.

    run.py MODULE [CASE]      run test_MODULE.py, or only its cases with CASE in their name

PYRALOG_BUILD names the build directory to test. With PYRALOG_TEST_LENGTH=short, PYRALOG_SHORT_CASES can limit the run to
some cases. The first line of a case's docstring is its description in the output. A case that is marked with
harness.margin runs only in the module `margins`, or if CASE selects it. One that is marked with harness.nightly
is left out if PYRALOG_TEST_PERCENT is below 100, unless CASE selects it.

A module whose cases mostly wait for timeouts can set PARALLEL_COUNT, to run that many of them at once in separate
processes. The cases of a class that has a setUpClass stay together and in order.
"""

import concurrent.futures
import contextlib
import io
import multiprocessing
import os
import random
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
DIRECTORIES = [
    ROOT / name for name in ("test/harness", "test/chaos", "test/cluster", "test/cli", "test/install", "test/guest", "tools/test")
]
sys.dont_write_bytecode = not sys.pycache_prefix


def name_of(case):
    """Return the name of @case in its module, such as Sql.test_join."""
    return case.id().partition(".")[2]


def has_mark(case, mark):
    """Return whether @case or its class has the attribute @mark, which harness.margin or harness.nightly sets."""
    method = getattr(case, name_of(case).partition(".")[2], None)
    return hasattr(case, mark) or hasattr(method, mark)


class TapResult(unittest.TestResult):
    """Prints one TAP line per case, and its duration if it is slow."""

    def __init__(self, cases_before):
        super().__init__()
        self.number = cases_before

    def startTest(self, test):
        super().startTest(test)
        print(f"# run {self.number + 1} - {name_of(test)}", flush=True)
        random.seed(f"{os.environ.get('PYRALOG_SEED', 0)} {test.id()}")
        self.started = os.times()

    def stopTest(self, test):
        super().stopTest(test)
        *cpu, wall = (end - start for end, start in zip(os.times(), self.started))
        if wall >= 0.1:
            print(f"# took {wall:.1f} s, {sum(cpu):.1f} s CPU", flush=True)

    def line(self, test, problem="", directive=""):
        self.number += 1
        for text in problem.splitlines():
            print(f"# {text}")
        description = (test.shortDescription() or test.id()).replace("#", "")
        print(f"{'not ' if problem else ''}ok {self.number} - {description}{directive}", flush=True)

    def addSuccess(self, test):
        self.line(test)

    def addError(self, test, err):
        super().addError(test, err)
        self.line(test, self.errors[-1][1])

    def addFailure(self, test, err):
        super().addFailure(test, err)
        self.line(test, self.failures[-1][1])

    def addSubTest(self, test, subtest, err):
        if err:
            self.addError(subtest, err)

    def addSkip(self, test, reason):
        # test/skips.txt matches descriptions, not reasons.
        suffix = " (known defect)" if reason.startswith("known defect") else ""
        self.line(test, "", f"{suffix} # SKIP {reason}")


def select_cases(module, text):
    """Return the cases of @module with @text in their name. If @text is None, the length of the run decides."""
    cases = [case for cases in unittest.defaultTestLoader.loadTestsFromModule(module) for case in cases]
    if module.__name__ == "test_margins":
        cases = [case for case in cases if has_mark(case, "is_margin")]
    elif text is None:
        cases = [case for case in cases if not has_mark(case, "is_margin")]
        if os.environ.get("PYRALOG_TEST_PERCENT", "100") != "100":
            cases = [case for case in cases if not has_mark(case, "is_nightly")]
    if text is not None:
        return [case for case in cases if text in name_of(case)]
    wanted = set(os.environ.get("PYRALOG_SHORT_CASES", "").split())
    if unknown := wanted - set(map(name_of, cases)):
        sys.exit(f"meson.build lists cases that {module.__name__}.py does not have: {' '.join(sorted(unknown))}")
    if wanted and os.environ.get("PYRALOG_TEST_LENGTH") == "short":
        return [case for case in cases if name_of(case) in wanted]
    return cases


def run_group(names, cases_before):
    """Run the cases @names. Return whether they passed, and their output."""
    result = TapResult(cases_before)
    with contextlib.redirect_stdout(io.StringIO()) as output:
        unittest.defaultTestLoader.loadTestsFromNames(names).run(result)
    return result.wasSuccessful(), output.getvalue()


def run_in_parallel(cases, parallel_count):
    """Run @cases, and return whether they passed."""
    groups = {}
    for case in cases:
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
        print("usage: run.py MODULE [CASE]", file=sys.stderr)
        return 2
    os.environ["PYRALOG_BUILD"] = str(Path(os.environ.get("PYRALOG_BUILD", ROOT / "build")).resolve())
    sys.path[:0] = map(str, [*DIRECTORIES, ROOT / "tools"])
    random.seed(os.environ.get("PYRALOG_SEED", "0"))
    module = __import__(f"test_{arguments[0]}")
    cases = select_cases(module, arguments[1] if len(arguments) == 2 else None)
    if not cases:
        print(f"no case of test_{arguments[0]}.py matches '{arguments[-1]}'", file=sys.stderr)
        return 2
    print(f"1..{len(cases)}", flush=True)
    if len(cases) > 1 and hasattr(module, "PARALLEL_COUNT"):
        return 0 if run_in_parallel(cases, module.PARALLEL_COUNT) else 1
    result = TapResult(0)
    unittest.TestSuite(cases).run(result)
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
