#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the tests of the scripts in tools/ and print TAP.

Every test_*.py in this directory is a unittest module. The first line of a test's docstring is its
name. The other Python test runners import TapResult from this file.
"""
import os
import sys
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent)]
sys.dont_write_bytecode = not sys.pycache_prefix
if "PYRALOG_TEST_CASE" in os.environ:  # Set by tools/test.sh --case; matches method names.
    unittest.defaultTestLoader.testNamePatterns = [f"*{os.environ['PYRALOG_TEST_CASE']}*"]


class TapResult(unittest.TestResult):
    """Prints one TAP line per test, and its duration if it is slow."""

    def startTest(self, test):
        super().startTest(test)
        self.started = os.times()

    def stopTest(self, test):
        super().stopTest(test)
        *cpu, wall = (end - start for end, start in zip(os.times(), self.started))
        if wall >= 0.1:
            print(f"# took {wall:.1f} s, {sum(cpu):.1f} s CPU", flush=True)

    def line(self, test, problem="", directive=""):
        for text in problem.splitlines():
            print(f"# {text}")
        name = f"{type(test).__module__}: {test.shortDescription() or test.id()}".replace("#", "")
        print(f"{'not ' if problem else ''}ok {self.testsRun} - {name}{directive}", flush=True)

    def addSuccess(self, test):
        self.line(test)

    def addError(self, test, err):
        super().addError(test, err)
        self.line(test, self.errors[-1][1])

    def addFailure(self, test, err):
        super().addFailure(test, err)
        self.line(test, self.failures[-1][1])

    def addSkip(self, test, reason):
        self.line(test, "", f" # SKIP {reason}")


def main():
    tests = unittest.defaultTestLoader.discover(str(HERE), top_level_dir=str(HERE))
    print(f"1..{tests.countTestCases()}")
    result = TapResult()
    tests.run(result)
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main())
