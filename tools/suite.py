#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The implementation of tools/test.sh: install packages, call `meson test`, and print the totals.

The last line of output is always "N passed, N failed, N skipped". test/meson.build defines the setups, and
docs/internals/testing.md describes the suites.
"""
import argparse
import collections
import fcntl
import fnmatch
import os
import resource
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import build
import hunt
import meson_test
from meson_test import Tally

ROOT = build.ROOT
SKIPS_FILE = "test/skips.txt"

# One call of `meson test`. Without suites, the setup decides what runs.
Step = collections.namedtuple("Step", "kind setup suites niceness", defaults=("", 0))
# Work that only computes yields to the tests on real nodes, which depend on timers.
BACKGROUND = 10


def deep_lanes(setup, sanitizer_setup, sanitized_suites):
    """Return the lanes of --ci or --long."""
    return [[Step("release", setup, "cluster tools web clients"), Step("tsan", sanitizer_setup, "threads")],
            [Step("release", setup, "unit fault sim fuzz scale lint deep", BACKGROUND), Step("fuzz", setup, "deep", BACKGROUND)],
            [Step("asan", sanitizer_setup, sanitized_suites, BACKGROUND), Step("asan", "sampled", "mutants", BACKGROUND)]]


# For each mode: the levels of tools/setup.sh, and the phases. The lanes of a phase run at the same time, and the steps of a
# lane in order.
MODES = {
    "default": (["test"], [[[Step("release", "default")]]]),
    "lint": (["deep"], [[[Step("release", "full", "lint")]]]),
    "ci": (["deep", "ci"], [deep_lanes("full", "sampled", "unit fault fuzz sim")]),
    "interop": (["interop"], [[[Step("release", "full", "interop")]]]),
    "long": (["long"], [deep_lanes("long", "full", "unit fault fuzz sim scale"), [[Step("release", "long", "interop long")]]]),
}
# The level of tools/setup.sh that a build or a suite needs, if that is not `test`.
PACKAGE_LEVELS = {"asan build": "deep", "tsan build": "deep", "fuzz build": "deep", "lint": "deep", "deep": "deep", "web": "deep",
                  "clients": "ci", "interop": "interop", "long": "long"}


def install(levels):
    for level in levels:
        subprocess.run(["bash", ROOT / "tools" / "setup.sh", level], check=True)


def run_phase(lanes):
    """Run @lanes at the same time, and return their Tally."""
    for kind in dict.fromkeys(step.kind for lane in lanes for step in lane):
        build.configure(kind)
    is_shared = len(lanes) > 1
    if is_shared:
        build.compile_targets("release")  # Two lanes use this directory, and only one ninja may run in it.

    def run_step(step):
        suites = step.suites.split()
        arguments = [f"--suite={suite}" for suite in suites] + ["--no-rebuild"] * (is_shared and step.kind == "release")
        return meson_test.run(step.kind, step.setup, arguments, suites[0] if suites else "testlog", niceness=step.niceness)

    total = Tally()
    with ThreadPoolExecutor(len(lanes)) as pool:
        for tallies in pool.map(lambda lane: [run_step(step) for step in lane], lanes):
            for tally in tallies:
                total.add(tally)
    return total


def run_mode(mode):
    levels, phases = MODES[mode]
    install(levels)
    total = Tally()
    for lanes in phases:
        total.add(run_phase(lanes))
    return total


def is_in_module(test, kind, module):
    directories = (ROOT / "test/unit" / module, build.directory_of(kind) / "test/unit" / module)
    return any(Path(word).is_relative_to(directory) for word in test["cmd"] for directory in directories)


def run_selected(options):
    """Run the tests that --test or --module selects."""
    kind, _, name = options.test.rpartition("/") if options.test else ("dev", "", "")
    kind = kind or "release"
    if kind not in build.KINDS:
        raise ValueError(f"unknown kind of build '{kind}'; choose from: {' '.join(build.KINDS)}")
    install([PACKAGE_LEVELS.get(f"{kind} build", "test")])
    build.configure(kind)
    known = build.introspect(build.directory_of(kind), "tests")
    tests = [test for test in known if (test["name"] == name if name else is_in_module(test, kind, options.module))]
    if not tests and name:
        raise ValueError(f"unknown test '{name}'; choose from: {' '.join(sorted(test['name'] for test in known))}")
    if not tests:
        raise ValueError(f"test/unit/{options.module} has no tests")

    suites = set().union(*map(build.suites_of, tests))
    install({PACKAGE_LEVELS[suite] for suite in suites & set(PACKAGE_LEVELS)})
    arguments = [*(f"--suite={suite}" for suite in suites), *(test["name"] for test in tests)]
    if options.case:
        arguments.append(f"--test-args={options.case}")
    setup = "default" if options.module else options.setup or "sampled"
    return meson_test.run(kind, setup, arguments, env={"PYRALOG_SEED": str(options.seed)})


def can_mount_disks():
    return os.geteuid() == 0 and os.access("/dev/loop-control", os.W_OK)


def fail_unlisted_skips(tally):
    """Turn each skipped case of @tally that test/skips.txt does not allow into a failure."""
    always, _, without_disks = (ROOT / SKIPS_FILE).read_text().partition("\n[without loop devices]\n")
    lines = (always if can_mount_disks() else f"{always}\n{without_disks}").splitlines()
    patterns = [line.partition("#")[0].strip() for line in lines]
    for name, reason in list(tally.skipped):
        if not any(fnmatch.fnmatch(name, pattern) for pattern in patterns):
            tally.skipped.remove((name, reason))
            tally.failed.append((f"{name}: {SKIPS_FILE} does not allow this skip on this machine", reason))


def print_cpu_times(cpu_seconds):
    """Print the CPU time of each program in columns, the largest first."""
    cells = [f"{seconds:6.1f} {name}" for name, seconds in sorted(cpu_seconds.items(), key=lambda item: -item[1])]
    width = max(map(len, cells))
    column_count = max(1, shutil.get_terminal_size((120, 0)).columns // width)
    row_count = -(-len(cells) // column_count)
    print("\nCPU time of each test program, in seconds:")
    for row in range(row_count):
        print("".join(cell.ljust(width) for cell in cells[row::row_count]).rstrip())


def print_results(tally, seconds):
    if tally.cpu_seconds:
        print_cpu_times(tally.cpu_seconds)
        usage, in_tests = resource.getrusage(resource.RUSAGE_CHILDREN), sum(tally.cpu_seconds.values())
        print(f"Finished in {seconds // 60:.0f}:{int(seconds) % 60:02}. The tests took {in_tests:.0f} s of CPU time, and building "
              f"{max(0, usage.ru_utime + usage.ru_stime - in_tests):.0f} s.\n")
    for name, reason in tally.skipped:
        print(f"skipped: {name}: {reason}")
    for name, details in tally.failed:
        print(f"FAILED: {name}", *(f"    {line}" for line in details.splitlines()), sep="\n")
    for program, setup in tally.failed_setups.items():
        print(f"To run it again: ./tools/test.sh --test {program} --setup {setup}")


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="tools/test.sh", description="Install what is missing, build, and run the default tests, which take less than four minutes.")
    what = parser.add_mutually_exclusive_group()
    for mode, text in (("lint", "run only the style checks and linters"),
                       ("ci", "run all tests at full length, with the linters, sanitizers, model checker, mutants and some Kafka clients"),
                       ("interop", "run third-party Kafka clients, tools and test suites, and test the packages"),
                       ("long", "run --ci with ten times the iterations, --interop, and other file systems and architectures (takes hours)")):
        what.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    what.add_argument("--hunt", metavar="TIME", type=hunt.parse_duration,
                      help="search for new bugs with new seeds and with fuzzers for this long, such as 90s, 20m or 1h")
    what.add_argument("--module", metavar="NAME", help="run the tests in test/unit/NAME, in the unoptimized build/dev")
    what.add_argument("--test", metavar="[KIND/]NAME", help="run one test program with its slow cases, such as wal_sim or asan/wal_sim")
    one = parser.add_argument_group("with --test")
    one.add_argument("--case", metavar="TEXT", help="run only the cases whose name contains TEXT")
    one.add_argument("--seed", metavar="N", type=int, default=0, help="use other seeds than the fixed ones")
    one.add_argument("--setup", choices=("default", "sampled", "full", "long"),
                     help="how much to run: as the default suite does, or all cases with 10%% (the default), 100%% or 1000%% of the iterations")
    parser.set_defaults(mode="default")
    options = parser.parse_args()
    if not options.test and (options.case or options.seed or options.setup):
        parser.error("--case, --seed and --setup require --test")
    return options


def lock_build_directory():
    """Wait until no other run uses build/. The lock lasts until the returned file is closed."""
    (ROOT / "build").mkdir(exist_ok=True)
    lock = open(ROOT / "build" / ".lock", "w")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print("Waiting for another run that is using build/.")
        fcntl.flock(lock, fcntl.LOCK_EX)
    return lock


def run(options):
    for name in ("PYRALOG_SEED", "PYRALOG_MUTANT"):
        os.environ.pop(name, None)
    with lock_build_directory():
        if options.hunt:
            install(["deep"])
            return hunt.hunt(options.hunt)
        tally = run_selected(options) if options.test or options.module else run_mode(options.mode)
    if os.environ.get("CI") == "true":
        fail_unlisted_skips(tally)
    return tally


def main():
    options, started = parse_arguments(), time.monotonic()
    sys.stdout.reconfigure(line_buffering=True)
    try:
        tally = run(options)
    except KeyboardInterrupt:
        tally = Tally(failed=[("interrupted", "")])
    except Exception as error:  # CI reads the last line, so print it whatever went wrong.
        tally = Tally(failed=[(f"tools/test.sh: {error}", "")])
    print_results(tally, time.monotonic() - started)
    print(tally.summary())
    return 1 if tally.failed else 0


if __name__ == "__main__":
    sys.exit(main())
