# SPDX-License-Identifier: Apache-2.0
"""Run `meson test` and count the test cases in its logs. Meson's own summary counts only programs."""

import json
import os
import re
import subprocess
import sys
import xml.etree.ElementTree as ElementTree

import build

# Tests of real processes mostly wait, so one test per core would leave the cores idle.
TESTS_PER_CORE = 3
OUTPUT_LINES_MAX = 80
UNINTERESTING_LINE = re.compile(r"ok \d|# (took |CPU time: )|# run \d+ - .*(?=\nok \d|\n# PYRALOG_SEED=\d+\nok \d)")
NOT_XML = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f]")  # Meson copies these characters from a test's output.


class Tally:
    """Test results. Failed and skipped cases are lists of (name, details)."""

    def __init__(self, passed=0, failed=(), skipped=()):
        self.passed, self.failed, self.skipped = passed, list(failed), list(skipped)
        self.cpu_seconds = {}  # By program.
        self.failed_setups = {}  # The meson setup in which each program failed.

    def add(self, other):
        self.passed += other.passed
        self.failed += other.failed
        self.skipped += other.skipped
        self.failed_setups |= other.failed_setups
        for program, seconds in other.cpu_seconds.items():
            self.cpu_seconds[program] = self.cpu_seconds.get(program, 0) + seconds

    def summary(self):
        return f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped"


def excerpt(run):
    """Return the end of what the failed @run printed, without the cases that passed."""
    output = re.sub(rf"(?m)^(?:{UNINTERESTING_LINE.pattern}).*\n", "", run["stdout"])
    return "\n".join([*output.splitlines()[-OUTPUT_LINES_MAX:], *run.get("stderr", "").splitlines()[:OUTPUT_LINES_MAX]])


def count_program(name, run, cases):
    """Return the Tally of the program @name. @run is its entry in the JSON log, and @cases are its JUnit elements."""
    tally = Tally()
    if cpu := re.search(r"^# CPU time: ([\d.]+) s$", run["stdout"], re.M):
        tally.cpu_seconds[name] = float(cpu[1])
    for case in cases:
        case_name = f"{name}: {case.get('name').partition(' ')[2].removeprefix('- ')}"
        if case.find("skipped") is not None:
            tally.skipped.append((case_name, case.findtext("system-out", "no reason given")))
        elif case.find("failure") is not None or case.find("error") is not None:
            tally.failed.append((case_name, "" if tally.failed else excerpt(run)))
        else:
            tally.passed += 1

    # Meson accepts output without a plan, and a wrong plan if all cases were skipped.
    if cases and run["result"] in ("OK", "SKIP") and not re.search(rf"^1\.\.{len(cases)}$", run["stdout"], re.M):
        tally.failed.append((f"{name}: ended early, after {len(cases)} cases", excerpt(run)))
    elif run["result"] == "OK":
        tally.passed += not cases  # A program that does not print TAP is one case.
    elif run["result"] == "SKIP" and not cases:
        tally.failed.append((f"{name}: ran no test cases", excerpt(run)))
    elif run["result"] != "SKIP" and not tally.failed:
        tally.failed.append((f"{name}: {run['result'].lower()}, exit status {run['returncode']}", excerpt(run)))
    return tally


def read_logs(stem, prefix):
    """Return the Tally of the logs whose paths start with @stem. Names get the @prefix."""
    junit = ElementTree.fromstring(NOT_XML.sub("", stem.with_suffix(".junit.xml").read_text(errors="replace")))
    cases = {suite.get("name").partition(".")[2]: suite.findall("testcase") for suite in junit}
    tally = Tally()
    for line in stem.with_suffix(".json").read_text().splitlines():
        run = json.loads(line)
        name = run["name"].rpartition(" / ")[2].rpartition(":")[2]
        tally.add(count_program(prefix + name, run, cases.get(run["name"], [])))
    return tally


def select_suites(setup, suites):
    """Return the arguments of `meson test` that run @suites. With --suite, meson ignores the exclusions of the @setup."""
    arguments = [f"--suite={suite}" for suite in suites]
    if setup == "default":
        arguments.append("--no-suite=slow")
    return arguments


def run(kind, setup, arguments=(), log="testlog", env=None, output=None):
    """Run `meson test --setup=@setup @arguments` in the configured build @kind, and return the Tally.

    Runs that overlap in one build need different names for their @log.
    """
    directory = build.directory_of(kind)
    for old in directory.glob(f"meson-logs/{log}-{setup}.*"):
        old.unlink()
    command = [
        "meson",
        "test",
        "-C",
        directory,
        f"--setup={setup}",
        f"--logbase={log}",
        f"--num-processes={TESTS_PER_CORE * len(os.sched_getaffinity(0))}",
        *arguments,
    ]
    status = subprocess.run(command, env=os.environ | (env or {}), stdout=output, check=False).returncode

    stem = directory / "meson-logs" / f"{log}-{setup}"
    has_logs = stem.with_suffix(".junit.xml").exists()
    tally = read_logs(stem, "" if kind == "release" else f"{kind}/") if has_logs else Tally()
    tally.failed_setups = {name.partition(":")[0]: setup for name, _ in tally.failed}
    if not tally.failed and (status != 0 or not has_logs):
        problem = "was interrupted" if has_logs else "ran no test, because the build failed or no test matches"
        tally.failed.append((f"meson test in {directory.relative_to(build.ROOT)} {problem}", ""))
    return tally


def report(names, run_tests):
    """Print one TAP case for each of @names, whose Tally is run_tests(name). Return the exit status."""
    tap = os.fdopen(os.dup(sys.stdout.fileno()), "w", buffering=1)
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # What meson and the compiler print is not TAP.
    print(f"1..{len(names)}", file=tap)
    has_failed = False
    for number, name in enumerate(names, 1):
        try:
            tally = run_tests(name)
        except build.Unavailable as reason:
            print(f"ok {number} - {name} # SKIP {reason}", file=tap)
            continue
        for case, details in tally.failed:
            print(f"# FAILED: {case}\n# " + details.replace("\n", "\n# "), file=tap)
        is_bad = bool(tally.failed) or not tally.passed
        has_failed = has_failed or is_bad
        print(f"{'not ' if is_bad else ''}ok {number} - {name}, {tally.summary()}", file=tap)
    return 1 if has_failed else 0
