#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the parts of the test suite that tools/parts.txt lists, and count their test cases.

It first installs the packages that the selected parts need. The last line of output
is always "N passed, N failed, N skipped". The testing page in docs/ describes the rules for hangs
and skips.
"""
import argparse
import ctypes.util
import fcntl
import fnmatch
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import build
import tap
from scheduler import CPU_CLASSES, Console, Job, Scheduler

ROOT = Path(__file__).resolve().parent.parent
PARTS_FILE = "tools/parts.txt"
SKIPS_FILE = "test/skips.txt"
# The share of its iterations that a randomized test runs, in percent (case_scale in test/lib/case.h).
MODE_PERCENT = {"fast": 10, "default": 100, "deep": 100, "ci": 100, "interop": 100, "long": 1000}
KIND_PERCENT = {"asan": 10, "tsan": 10, "dev": 10, "coverage": 10, "arm64": 1, "s390x": 1}
KIND_SLOWDOWN = {"dev": 3, "asan": 3, "tsan": 10, "coverage": 3, "arm64": 10, "s390x": 10}
# Added to every time limit, so that only a hang can reach one.
HANG_SECONDS = 300
# Tests in these meson suites depend on real timers. All others only compute.
REAL_TIME_SUITES = {"cluster", "doctor", "threads"}
# These suites run on the simulated disk, and spend a fifth of their time in glibc's malloc.
SIMULATED_SUITES = {"fault", "sim", "seeds"}
FAST_MALLOC = ctypes.util.find_library("tcmalloc_minimal")
SLOWEST_COUNT = 8
# Tests that set PYRALOG_SCRATCH=memory do not test the disk. They use this tmpfs if it is big enough.
TMPFS = Path("/dev/shm")
TMPFS_BYTES_MIN = 8 << 30
SANITIZER_OPTIONS = {
    # The last three options only save time: shorter allocation stacks in reports, and fewer page faults.
    "ASAN_OPTIONS": "detect_stack_use_after_return=1:strict_string_checks=1:malloc_context_size=5:"
                    "clear_shadow_mmap_threshold=16777216:allocator_release_to_os_interval_ms=-1",
    "UBSAN_OPTIONS": "print_stacktrace=1",
    # Some tests fork and then start threads in the child. The path is quoted because of spaces.
    "TSAN_OPTIONS": f'second_deadlock_stack=1:die_after_fork=0:suppressions="{ROOT}/test/lib/tsan.supp"',
}


class Part:
    """One line of tools/parts.txt, and its results."""

    def __init__(self, line):
        fields = shlex.split(line)
        if (len(fields) < 6 or not set(fields[1].split(",")) <= set(MODE_PERCENT)
                or not fields[2].isdigit() or fields[3] not in (*CPU_CLASSES, "-")
                or (fields[3] == "-") != (fields[5] == "tests")):
            raise ValueError(f"{PARTS_FILE}: invalid line (see the header of the file): {line}")
        self.name, self.modes, self.seconds = fields[0], fields[1].split(","), int(fields[2])
        self.cpu, self.command = fields[3], fields[5:]
        self.needs = [] if fields[4] == "-" else fields[4].split(",")
        self.state = "waiting"  # Then "running", and finally "ok" or "FAILED".
        self.tally = tap.Tally()
        self.jobs_left = 0
        self.cpu_seconds = 0.0

    def suites(self):
        return set(self.command[2].split(",")) if self.command[0] == "tests" else set()


def read_parts(text):
    parts = []
    for line in text.splitlines():
        if line.strip() and not line.startswith("#"):
            part = Part(line)
            for name in set(part.needs) - {earlier.name for earlier in parts}:
                raise ValueError(f"{PARTS_FILE}: {part.name} needs {name}, which is not listed above it")
            parts.append(part)
    return parts


def select_parts(parts, mode, names=()):
    """Return the parts in @names, or else those of @mode, together with the parts that they need."""
    for name in set(names) - {part.name for part in parts}:
        raise ValueError(f"unknown part '{name}'; tools/test.sh --long --list shows all parts")
    modes = {"ci": {"default", "deep", "ci"}, "long": set(MODE_PERCENT)}.get(mode, {mode})
    wanted = set(names) or {part.name for part in parts if modes & set(part.modes)}
    for part in reversed(parts):
        if part.name in wanted:
            wanted.update(part.needs)
    return [part for part in parts if part.name in wanted]


def parts_for_tests(kind, name):
    """Return the parts that build and run the meson test, or the directory of tests, @name."""
    kind, test = shlex.quote(kind), shlex.quote(name)
    return [Part(f"build default 300 all - python3 tools/build.py {kind} --test {test}"),
            Part(f"{test} default 0 - build tests {kind} ''")]


def package_levels(parts):
    """Return the levels of tools/setup.sh that @parts need. The first mode of a part decides."""
    return sorted({"test" if part.modes[0] == "default" else part.modes[0] for part in parts})


def read_allowed_skips():
    path = ROOT / SKIPS_FILE
    lines = path.read_text().splitlines() if path.exists() else []
    return [pattern for pattern in (line.partition("#")[0].strip() for line in lines) if pattern]


class Suite:
    """One run of a list of parts."""

    def __init__(self, parts, mode, scratch):
        self.parts, self.mode, self.scratch = parts, mode, scratch
        self.tmpfs_scratch = None
        self.only_test = self.only_case = None
        self.excluded = {}  # Name patterns of meson tests that cannot run here, with the reason.
        self.slowdown = 1  # Multiplies the time limits.
        self.allowed_skips = read_allowed_skips() if os.environ.get("CI") == "true" else ["*"]
        self.logs = ROOT / "build" / "logs"
        self.logs.mkdir(parents=True, exist_ok=True)
        self.scheduler, self.console = Scheduler(), Console()
        self.part_of = {}  # By job.
        self.failed_jobs = []

    def environment(self, kind=None):
        percent = min(MODE_PERCENT[self.mode], KIND_PERCENT.get(kind, 1000))
        if self.mode == "long" and kind in KIND_PERCENT:
            percent = KIND_PERCENT[kind] * 10
        env = dict(os.environ, TMPDIR=str(self.scratch), PYRALOG_TEST_PERCENT=str(percent),
                   PYRALOG_TEST_LENGTH=self.mode, PYRALOG_ROOT=str(ROOT), **SANITIZER_OPTIONS)
        env.pop("PYRALOG_MUTANT", None)
        return env

    def command_job(self, part):
        # Builds start first, because other parts wait for them.
        is_needed = any(part.name in other.needs for other in self.parts)
        env = self.environment()
        if "PYRALOG_SCRATCH=memory" in part.command and self.tmpfs_scratch:
            env["TMPDIR"] = self.tmpfs_scratch
        return Job(part.name, part.command, cpu=part.cpu, limit=2 * HANG_SECONDS + 5 * part.seconds,
                   log=self.logs / f"{part.name}.log", cwd=ROOT, env=env,
                   priority=float("inf") if is_needed else 10 * part.seconds)

    def test_job(self, kind, test):
        directory = ROOT / "build" / kind
        emulator = build.emulator_of(kind)
        env = dict(self.environment(kind), PYRALOG_EMULATOR=shlex.join(emulator), **test["env"])
        if env.get("PYRALOG_SCRATCH") == "memory" and self.tmpfs_scratch:
            env["TMPDIR"] = self.tmpfs_scratch
        if kind == "release" and FAST_MALLOC and build.suites_of(test) <= SIMULATED_SUITES:
            env["LD_PRELOAD"] = FAST_MALLOC
        # A script runs natively, and uses PYRALOG_EMULATOR for the programs that it starts.
        is_compiled = test["cmd"][0].startswith(str(directory))
        command = [*(emulator if is_compiled else []), *test["cmd"]]
        if self.only_case and is_compiled:
            command.append(self.only_case)
        elif self.only_case:
            env["PYRALOG_TEST_CASE"] = self.only_case
        if build.suites_of(test) & REAL_TIME_SUITES:
            cpu = "waits" if test["is_parallel"] else "timed"
        else:
            cpu = "one" if test["is_parallel"] else "all"
        slowdown = KIND_SLOWDOWN.get(kind, 1) * self.slowdown * (10 if self.mode == "long" else 1)
        # The meson timeout is the best available estimate of which tests run longest.
        return Job(test["name"] if kind == "release" else f"{kind}/{test['name']}", command, cpu=cpu,
                   limit=HANG_SECONDS + test["timeout"] * slowdown,
                   log=self.logs / f"{kind}-{test['name'].replace('/', '-')}.log",
                   cwd=test["workdir"] or directory, env=env,
                   priority=test["timeout"] + test["priority"])

    def jobs_of(self, part):
        if part.command[0] != "tests":
            return [self.command_job(part)]
        kind, jobs = part.command[1], []
        tests = build.tests_matching(kind, self.only_test) if self.only_test else build.tests_of(kind, part.suites())
        for test in tests:
            job = self.test_job(kind, test)
            reasons = [reason for pattern, reason in self.excluded.items() if fnmatch.fnmatch(test["name"], pattern)]
            if reasons:
                part.tally.skipped.append((job.name, reasons[0]))
            else:
                jobs.append(job)
        return jobs

    def start_ready_parts(self):
        """Queue the jobs of every part whose prerequisites have finished."""
        for part in self.parts:
            needed = [other for other in self.parts if other.name in part.needs]
            if part.state != "waiting" or any(one.state in ("waiting", "running") for one in needed):
                continue
            part.state = "running"
            part.tally.failed = [(f"{part.name}: not run, because {one.name} failed", "")
                                 for one in needed if one.state == "FAILED"]
            for job in [] if part.tally.failed else self.jobs_of(part):
                self.part_of[job] = part
                part.jobs_left += 1
                self.scheduler.submit(job)
            if part.jobs_left == 0:
                self.finish(part)

    def on_job_done(self, job):
        part, tally = self.part_of[job], job.tally()
        part.cpu_seconds += job.cpu_seconds
        self.write_times()
        if tally.failed:
            self.failed_jobs.append(job)
        part.tally.add(tally)
        part.jobs_left -= 1
        if part.jobs_left == 0:
            self.finish(part)
            self.start_ready_parts()

    def write_times(self):
        """Write the times of the finished programs to build/logs/times.txt, most CPU time first."""
        jobs = sorted((job for job in self.part_of if job.status is not None), key=lambda job: -job.cpu_seconds)
        lines = ["  CPU s  wall s  start s  class  program"]
        lines += [f"{job.cpu_seconds:7.1f}{job.seconds:8.1f}{job.started - self.console.started:9.0f}  {job.cpu:<7}{job.name}"
                  for job in jobs]
        (self.logs / "times.txt").write_text("\n".join(lines) + "\n")

    def finish(self, part):
        """Decide whether @part passed, and print its result."""
        tally = part.tally
        if tally.total() == 0:
            tally.failed.append((f"{part.name}: ran no test cases", ""))
        for name, reason in list(tally.skipped):
            if not any(fnmatch.fnmatch(name, pattern) for pattern in self.allowed_skips):
                tally.skipped.remove((name, reason))
                tally.failed.append((f"{name}: skip is not listed in {SKIPS_FILE}", reason))
        part.state = "FAILED" if tally.failed else "ok"
        lines = [f"[{self.console.elapsed()}] {part.state:<7}{part.name:<15}{tally.total():>5} "
                 f"{'case, ' if tally.total() == 1 else 'cases,'} {part.cpu_seconds:4.0f} s CPU"]
        lines += [f"    skipped: {name}: {reason}" for name, reason in tally.skipped]
        for name, details in tally.failed:
            lines += [f"    FAILED: {name}", *(f"        {line}" for line in details.splitlines())]
        self.console.print("\n".join(lines))

    def total(self):
        total = tap.Tally()
        for part in self.parts:
            total.add(part.tally)
        return total

    def describe_progress(self):
        total = self.total()
        return f"{total.passed} cases passed, {len(total.failed)} failed; {self.scheduler.describe()}"

    def run(self):
        """Run all parts and return their combined Tally."""
        self.start_ready_parts()
        self.scheduler.run(self.on_job_done, lambda: self.console.progress(self.describe_progress))
        return self.total()

    def print_summary(self, total):
        slowest = sorted(self.part_of, key=lambda job: -job.cpu_seconds)[:SLOWEST_COUNT]
        lines = ["", f"Finished in {self.console.elapsed()}, with {sum(part.cpu_seconds for part in self.parts):.0f} s of CPU time. "
                 "build/logs has the output of each program, and times.txt.",
                 "Most CPU time: " + ", ".join(f"{job.name} {job.cpu_seconds:.0f} s" for job in slowest)]
        if total.failed:
            lines += ["Failed:", *(f"    {name}" for name, _ in total.failed)]
        if self.failed_jobs and not self.only_test:
            lines.append("To run a failed program again:")
            for job in self.failed_jobs:
                option = "--test" if self.part_of[job].command[0] == "tests" else "--part"
                lines.append(f"    tools/test.sh {option} {job.name}")
        self.console.print("\n".join(lines))


def run_suites(kind, suites, scratch, excluded=(), slowdown=1):
    """Run meson @suites in the existing build/@kind and return the Tally. For use by other scripts:
    it prints nothing, and allows any skip."""
    suite = Suite([Part(f"{kind} default 0 - - tests {kind} {','.join(suites)}")], "default", scratch)
    suite.excluded, suite.slowdown, suite.allowed_skips = dict(excluded), slowdown, ["*"]
    suite.console.print = suite.console.progress = lambda _: None
    return suite.run()


def uncovered_tests(all_parts):
    """Return a failure for each meson test that no part runs."""
    covered = {suite for part in all_parts for suite in part.suites()}
    return [(f"{test['name']}: no part in {PARTS_FILE} runs its suites {test['suite']}", "")
            for test in build.introspect("release", "tests") if not covered & build.suites_of(test)]


def run_locked(parts, all_parts, options):
    """Run @parts while holding the lock on build/. Return the Tally."""
    (ROOT / "build").mkdir(exist_ok=True)
    with open(ROOT / "build" / ".suite.lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("Waiting for another test run that is using build/.", flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        suite = Suite(parts, options.mode, tempfile.mkdtemp(prefix="scratch-", dir=ROOT / "build"))
        if options.test or options.module:
            suite.only_test, suite.only_case = parts[-1].name, options.case
        if os.access(TMPFS, os.W_OK) and shutil.disk_usage(TMPFS).free >= TMPFS_BYTES_MIN:
            suite.tmpfs_scratch = tempfile.mkdtemp(prefix="pyralog-", dir=TMPFS)
        print(f"Running: {' '.join(part.name for part in parts)}", flush=True)
        try:
            total = suite.run()
        finally:
            for directory in filter(None, (suite.scratch, suite.tmpfs_scratch)):
                shutil.rmtree(directory, ignore_errors=True)
        if any(part.name == "build-release" and part.state == "ok" for part in parts):
            total.failed += uncovered_tests(all_parts)
    suite.print_summary(total)
    return total


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="tools/test.sh", description="Build the release programs and run the unit, fault, "
        "simulator and cluster tests.")
    modes = parser.add_mutually_exclusive_group()
    for mode, text in (("fast", "run only the style checks and shortened unit tests"),
                       ("deep", "run the sanitizers, linters, model checker, mutants and fuzzers instead"),
                       ("ci", "run the default tests, --deep and some of --interop in one schedule"),
                       ("interop", "run third-party Kafka clients, tools and test suites instead"),
                       ("long", "run everything, with ten times the iterations (takes hours)")):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    subset = parser.add_mutually_exclusive_group()
    subset.add_argument("--part", action="append", default=[], metavar="NAME",
                        help="run only this part and the builds it needs (repeatable)")
    subset.add_argument("--test", metavar="[KIND/]NAME",
                        help="build and run one test program, such as wal_sim or asan/wal_sim")
    subset.add_argument("--module", metavar="NAME",
                        help="build and run the tests in test/unit/NAME, unoptimized and shortened, in build/dev")
    parser.add_argument("--case", metavar="TEXT", help="with --test: run only cases whose name contains TEXT")
    parser.add_argument("--list", action="store_true", help="list the selected parts and exit")
    parser.set_defaults(mode="default")
    options = parser.parse_args()
    if options.case and not options.test:
        parser.error("--case requires --test")
    return options


def main():
    options = parse_arguments()
    all_parts = read_parts((ROOT / PARTS_FILE).read_text())
    if options.module:
        parts = parts_for_tests("dev", f"test/unit/{options.module}")
    elif options.test:
        kind, _, name = options.test.rpartition("/")
        parts = parts_for_tests(kind or "release", name)
    else:
        parts = select_parts(all_parts, options.mode, options.part)
    if options.list:
        for part in parts:
            print(f"{part.name:<15}{part.seconds:>5} s  {shlex.join(part.command)}")
        return 0
    for level in package_levels(parts):
        if subprocess.run(["bash", ROOT / "tools" / "setup.sh", level], check=False).returncode != 0:
            raise OSError("cannot install the required packages")
    total = run_locked(parts, all_parts, options)
    print(total.summary(), flush=True)
    return 1 if total.failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("\nInterrupted.\n0 passed, 1 failed, 0 skipped")
        sys.exit(1)
    except Exception as error:  # CI reads the last line, so print it whatever went wrong.
        print(f"\ntools/test.sh: {type(error).__name__}: {error}\n0 passed, 1 failed, 0 skipped")
        sys.exit(1)
