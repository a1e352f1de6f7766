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
import functools
import os
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path

import build
import hunt
import meson_test
from meson_test import Tally

ROOT = build.ROOT
SKIPS_FILE = "test/skips.txt"

# One call of `meson test`: the kind of build, the setup and the suites. Without suites, the setup decides what runs.
Part = collections.namedtuple("Part", "kind setup suites summary")

# The parts of each mode. They run one after the other, so that no compiler or simulator runs beside real nodes.
MODES = {
    "default": {"default": Part("release", "default", "", "the default tests")},
    "lint": {"lint": Part("release", "full", "lint analysis", "the style checks, linters and static analyzer")},
    "ci": {
        "lint": Part("release", "full", "lint", "the style checks and linters"),
        "asan": Part("asan", "default", "unit fuzz", "the default unit tests and the fuzzers' corpus under ASan and UBSan"),
        "nodes": Part("release", "sampled", "cluster tools web", "the functional tests on real nodes"),
    },
    "nightly": {
        "full": Part("release", "full", "unit fault fuzz sim scale model", "all unit and simulator tests with all iterations"),
        "nodes": Part(
            "release", "full", "random nightly clocks clients", "randomized and slow tests on real nodes, shifted clocks, and Kafka clients"
        ),
        "margins": Part("release", "full", "margins", "the limits of time and memory on real nodes"),
        "upgrade": Part("release", "full", "upgrade", "the move from a running version 0.3.0, and rolling upgrades"),
        "soak": Part("release", "full", "soak", "all features together on three small nodes"),
        "asan": Part("asan", "sampled", "unit fault fuzz sim", "all unit and simulator tests under ASan and UBSan"),
        "mutants": Part("asan", "sampled", "mutants", "the check that the tests detect each deliberate bug"),
        "coverage": Part("release", "full", "coverage", "the check that the tests reach 85% of the storage engine's branches"),
        "tsan": Part("tsan", "sampled", "threads", "the tests with threads under ThreadSanitizer"),
        "analysis": Part("release", "full", "analysis", "the static analyzer, and the other checks that are too slow for the gate"),
        "fuzzers": Part("fuzz", "full", "fuzzers", "every libFuzzer target"),
        "manual": Part("release", "full", "manual", "the documentation site, its links and its search"),
        "debian": Part("release", "full", "debian", "run.sh and test.sh in minimal installations of Debian 12 and 13"),
        "filesystems": Part("release", "full", "filesystems", "the default unit and cluster tests on ext4, XFS, Btrfs and tmpfs"),
        "foreign": Part("release", "full", "foreign", "the unit tests on emulated arm64 and s390x"),
    },
    "guest": {"guest": Part("release", "full", "guest", "the packages in virtual machines")},
    "interop": {"interop": Part("release", "full", "interop", "third-party clients and test suites, and the packages")},
}
# The level of tools/setup.sh that a build or a suite needs, if that is not `test`.
PACKAGE_LEVELS = {
    "asan build": "ci",
    "tsan build": "ci",
    "fuzz build": "ci",
    "lint": "ci",
    "analysis": "ci",
    "tools": "ci",
    "web": "ci",
    "model": "ci",
    "clients": "clients",
    "clocks": "clients",
    "debian": "platforms",
    "filesystems": "platforms",
    "foreign": "platforms",
    "guest": "guest",
    "interop": "interop",
    "manual": "manual",
}


def install(kind, suites=()):
    """Install the packages that the build @kind and the @suites need."""
    for level in sorted({PACKAGE_LEVELS.get(name, "test") for name in (f"{kind} build", *suites)}):
        if subprocess.run(["bash", ROOT / "tools" / "setup.sh", level], check=False).returncode != 0:
            raise build.Unavailable("cannot install the required packages")


def format_duration(seconds):
    return f"{seconds // 60:.0f}:{int(seconds) % 60:02}"


def run_part(name, part):
    """Return the Tally of @part. A part that cannot start is one failure, so that the others still run."""
    suites = part.suites.split()
    try:
        install(part.kind, suites)
        build.configure(part.kind)
    except (build.Unavailable, subprocess.CalledProcessError) as error:
        return Tally(failed=[(f"{part.summary}: {error}", "")])
    return meson_test.run(part.kind, part.setup, meson_test.select_suites(part.setup, suites), name if suites else "testlog")


def run_parts(parts):
    """Run @parts, a dict by name, and return their Tally."""
    if len(parts) == 1:
        return run_part(*next(iter(parts.items())))

    total, rows = Tally(), []
    for number, (name, part) in enumerate(parts.items(), 1):
        print(f"\n=== Part {number} of {len(parts)}, {name}: {part.summary}")
        started = time.monotonic()
        tally = run_part(name, part)
        rows.append(f"{name:12} {format_duration(time.monotonic() - started):>6}  {tally.summary()}")
        total.add(tally)
    print("\nDuration and result of each part:", *rows, sep="\n")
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
    install(kind)
    build.configure(kind)
    known = build.introspect(build.directory_of(kind), "tests")
    tests = [test for test in known if (test["name"] == name if name else is_in_module(test, kind, options.module))]
    if not tests and name:
        raise ValueError(f"unknown test '{name}'; choose from: {' '.join(sorted(test['name'] for test in known))}")
    if not tests:
        raise ValueError(f"test/unit/{options.module} has no tests")

    suites = set().union(*map(build.suites_of, tests))
    install(kind, suites)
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
        print(
            f"Finished in {format_duration(seconds)}. The tests took {in_tests:.0f} s of CPU time, and building "
            f"{max(0, usage.ru_utime + usage.ru_stime - in_tests):.0f} s.\n"
        )
    for name, reason in tally.skipped:
        print(f"skipped: {name}: {reason}")
    for name, details in tally.failed:
        print(f"FAILED: {name}", *(f"    {line}" for line in details.splitlines()), sep="\n")
    for program, setup in tally.failed_setups.items():
        print(f"To run it again: ./tools/test.sh --test {program} --setup {setup}")


def choose_parts(mode, text):
    """Return the parts of @mode that @text lists, separated by commas."""
    names = text.split(",")
    for name in names:
        if name not in MODES[mode]:
            raise argparse.ArgumentTypeError(f"unknown part '{name}'; choose from: {' '.join(MODES[mode])}")
    return {name: MODES[mode][name] for name in names}


def describe_parts(mode):
    return "\n".join([f"parts of --{mode}:", *(f"  {name:21} {part.summary}" for name, part in MODES[mode].items())])


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="tools/test.sh",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Install what is missing, build, and run the default tests, in under four minutes.",
        epilog=f"{describe_parts('ci')}\n\n{describe_parts('nightly')}",
    )
    what = parser.add_mutually_exclusive_group()
    for mode, text in (
        ("ci", "run the checks that a change must pass besides the default tests"),
        ("nightly", "run the slow and timing-sensitive checks, in up to 90 minutes"),
    ):
        what.add_argument(
            f"--{mode}",
            dest="parts",
            metavar="PART,...",
            nargs="?",
            const=MODES[mode],
            type=functools.partial(choose_parts, mode),
            help=f"{text} (default: all parts)",
        )
    for mode, text in (
        ("lint", "run only the style checks, linters and static analyzer"),
        ("guest", "test the packages on real kernels, under systemd and under Docker, in QEMU"),
        ("interop", "run third-party Kafka clients, tools and test suites, and test the packages"),
    ):
        what.add_argument(f"--{mode}", dest="parts", action="store_const", const=MODES[mode], help=text)
    what.add_argument(
        "--hunt",
        metavar="TIME",
        type=hunt.parse_duration,
        help="search for new bugs with new seeds and with fuzzers for this long, such as 90s, 20m or 1h",
    )
    what.add_argument("--module", metavar="NAME", help="run the tests in test/unit/NAME, in the unoptimized build/dev")
    what.add_argument("--test", metavar="[KIND/]NAME", help="run one test program with its slow cases, such as wal_sim or asan/wal_sim")
    one = parser.add_argument_group("with --test")
    one.add_argument("--case", metavar="TEXT", help="run only the cases whose name contains TEXT")
    one.add_argument("--seed", metavar="N", type=int, default=0, help="use other seeds than the fixed ones")
    one.add_argument(
        "--setup",
        choices=("default", "sampled", "full"),
        help="how much to run: as the default suite does, or all cases with 10%% (the default) or 100%% of the iterations",
    )
    parser.set_defaults(parts=MODES["default"])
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
            install("fuzz")
            return hunt.hunt(options.hunt)
        tally = run_selected(options) if options.test or options.module else run_parts(options.parts)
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
