#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Search for new bugs (`tools/test.sh --hunt=TIME`), and replay those found earlier (`hunt.py --regressions`, which prints TAP).

Each core repeatedly runs a short trial: one of the simulators with new seeds, a randomized test with a new seed, or a fuzzer.
A failing seed is added to test/regressions.txt, and a failing input to the corpus in test/fuzz/corpus. The tests then fail
until the bug is fixed.
"""

import argparse
import collections
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import build
import fuzz
from meson_test import Tally

ROOT = build.ROOT
REGRESSIONS = ROOT / "test" / "regressions.txt"
CORPUS = ROOT / "build" / "corpus"  # What the fuzzers have learned in all hunts so far.
SIMULATOR = "pyralog-sim"
# Any test in these meson suites may have randomized cases. Its first trial shows which cases ask for a seed.
RANDOM_SUITES = {"unit", "fault", "sim", "random"}
TIME_SHARES = {"simulators": 3, "randomized tests": 3, "fuzzers": 4}
TRIAL_SECONDS_MAX = 30
HANG_SECONDS = 600
PROGRESS_SECONDS = 30
OUTPUT_LINES_MAX = 40

# A failed trial: what failed, the end of its output, and the command that replays it.
Finding = collections.namedtuple("Finding", "name output replay")


def parse_duration(text):
    """Return the seconds in @text, such as 90s, 20m or 1h."""
    if not (match := re.fullmatch(r"([1-9]\d*)([smh])", text)):
        raise argparse.ArgumentTypeError(f"'{text}' is not a time such as 90s, 20m or 1h")
    return int(match[1]) * {"s": 1, "m": 60, "h": 3600}[match[2]]


def new_seed():
    return random.SystemRandom().randrange(1 << 20, 1 << 48)


def tail(output):
    return "\n".join([line for line in output.splitlines() if not line.startswith("ok ")][-OUTPUT_LINES_MAX:])


def execute(command, env, seconds_max):
    """Run @command as meson would run a test. Return its exit status, or None after @seconds_max, and its output."""
    directory = build.directory_under_test()
    env = (
        os.environ
        | {
            "PYRALOG_BUILD": str(directory),
            "PYRALOG_PROGRAMS": str(directory / "src/cli"),
            "PYRALOG_SOURCE": str(ROOT),
            "PYRALOG_TEST_LENGTH": "full",
            "PYRALOG_TEST_PERCENT": "10",
            "PYTHONHASHSEED": "0",
        }
        | env
    )
    with subprocess.Popen(
        [sys.executable, "-IS", ROOT / "test/harness/wrapper.py", *command],
        env=env,
        cwd=directory,
        text=True,
        errors="replace",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as process:
        try:
            output, _ = process.communicate(timeout=seconds_max)
            return process.returncode, output
        except subprocess.TimeoutExpired:
            process.terminate()
            return None, process.communicate()[0]


def run_simulator(simulator, options, seconds_max=None):
    return execute([build.directory_under_test() / "src/cli" / SIMULATOR, f"--simulator={simulator}", *options], {}, seconds_max)


def run_test(test, case, seed, seconds_max=None):
    """Run @case of the meson @test with @seed, or all its cases if @case is empty."""
    return execute([*test["cmd"], *[case] * bool(case)], test["env"] | {"PYRALOG_SEED": str(seed)}, seconds_max)


def add_regression(test, case, seed):
    with open(REGRESSIONS, "a") as file:
        print(f"{test} {case} {seed}  # Not fixed yet. Describe the bug here.", file=file)


class SimulatorTrial:
    def __init__(self, simulator):
        self.simulator = simulator

    def run(self, seconds, _):
        """Return the number of attempts, the findings, and the trials that take the place of this one."""
        first = new_seed()
        status, output = run_simulator(
            self.simulator, [f"--seeds={first}-{first + 100000}", f"--duration={seconds}s", "--jobs=1", "--quiet"]
        )
        findings = []
        for seed, violation in dict(re.findall(r"^seed (\d+): (.*)", output, re.M)).items():
            add_regression(SIMULATOR, self.simulator, seed)
            findings.append(
                Finding(
                    f"the {self.simulator} simulator, seed {seed}",
                    violation,
                    f"build/src/cli/{SIMULATOR} --simulator={self.simulator} --seed={seed}",
                )
            )
        count = re.search(r"(\d+) seeds?(, \d+ counted| violated)", output)
        if status != 0 and not findings and "interrupted: " not in output:
            raise OSError(f"{SIMULATOR} ended with status {status}:\n{tail(output)}")
        return int(count[1]) if count else 0, findings, [self]


class TestTrial:
    """Runs one randomized case of a meson test, or the whole test to learn which of its cases are randomized."""

    def __init__(self, test, case=""):
        self.test, self.case = test, case

    def run(self, _, seconds_left):
        seed, name = new_seed(), self.test["name"]
        status, output = run_test(self.test, self.case, seed, min(HANG_SECONDS, seconds_left))
        if (status in (None, 128 + signal.SIGKILL) and seconds_left < HANG_SECONDS) or is_interrupted.is_set():
            return 0, [], []
        findings, successors = [], []
        for case, text in re.findall(r"^# run \d+ - (\S+)\n(.*?)(?=^# run \d|\Z)", output, re.M | re.S):
            if not re.search(r"^ok \d", text, re.M):
                add_regression(name, case, seed)
                findings.append(
                    Finding(f"{name}: {case}, seed {seed}", tail(text), f"./tools/test.sh --test {name} --case {case} --seed {seed}")
                )
            elif "# PYRALOG_SEED=" in text and self.case in ("", case):
                successors.append(TestTrial(self.test, case))
        if status != 0 and not findings:
            findings.append(Finding(f"{name}, seed {seed}", tail(output), f"./tools/test.sh --test {name} --seed {seed}"))
        return len(successors), findings, successors


class FuzzTrial:
    def __init__(self, program):
        self.program = program

    def run(self, seconds, _):
        name = fuzz.name_of(self.program)
        result = fuzz.fuzz(self.program, seconds, random.SystemRandom().randrange(1, 1 << 31), CORPUS / name)
        if not result.problem or is_interrupted.is_set():
            return result.input_count, [], [self]
        if not result.input:
            raise OSError(f"{self.program.name} failed without saving an input:\n{result.problem}")
        saved = fuzz.SEEDS / name / f"found-{result.input.name[-8:]}"
        shutil.copy(result.input, saved)
        replay = f"{self.program.relative_to(ROOT)} {saved.relative_to(ROOT)}"
        return result.input_count, [Finding(self.program.name, result.problem, replay)], []


is_interrupted = threading.Event()


class Hunt:
    """Divides the time between the groups of trials. Within a group, the trials take turns."""

    def __init__(self, trials, seconds, core_count):
        self.queues = {group: collections.deque(random.sample(members, len(members))) for group, members in trials.items()}
        self.end = time.monotonic() + seconds
        # A short hunt still reaches every fuzzer.
        fuzzing_seconds = seconds * core_count * TIME_SHARES["fuzzers"] // sum(TIME_SHARES.values())
        self.trial_seconds = max(1, min(TRIAL_SECONDS_MAX, fuzzing_seconds // max(1, len(trials["fuzzers"]))))
        self.spent, self.attempts = collections.Counter(), collections.Counter()
        self.tally, self.lock = Tally(), threading.Lock()

    def seconds_left(self):
        return 0 if is_interrupted.is_set() else max(0, self.end - time.monotonic())

    def take_trial(self):
        with self.lock:
            groups = [group for group, queue in self.queues.items() if queue]
            if not groups or self.seconds_left() < 1:
                return None
            group = min(groups, key=lambda group: self.spent[group] / TIME_SHARES[group])
            return group, self.queues[group].popleft()

    def work(self):
        while taken := self.take_trial():
            (group, trial), started, seconds_left = taken, time.monotonic(), self.seconds_left()
            attempts, findings, successors = trial.run(max(1, int(min(self.trial_seconds, seconds_left))), seconds_left)
            with self.lock:
                self.spent[group] += time.monotonic() - started
                self.attempts[group] += attempts
                self.queues[group].extend(successors)
                self.tally.passed += attempts > 0 and not findings
                for finding in findings:
                    print(f"Found a failure in {finding.name}. To replay it: {finding.replay}")
                    self.tally.failed.append((finding.name, f"{finding.output}\nTo replay it: {finding.replay}"))

    def describe(self):
        return (
            f"{self.attempts['simulators']:,} simulator seeds, {self.attempts['randomized tests']:,} runs of randomized tests, "
            f"{self.attempts['fuzzers']:,} fuzzer inputs, {len(self.tally.failed)} found"
        )


def build_trials():
    """Build the programs of a hunt, and return its trials by group."""
    for kind in ("release", "fuzz"):
        build.configure(kind)
    fuzzers = fuzz.programs()
    build.compile_targets("release")
    build.compile_targets("fuzz", [program.relative_to(build.directory_of("fuzz")) for program in fuzzers])
    tests = [
        test
        for test in build.introspect(build.directory_of("release"), "tests")
        if build.suites_of(test) & RANDOM_SUITES and test["name"] != "regressions"
    ]
    return {
        "simulators": list(map(SimulatorTrial, ["replica", "cluster", "cluster", "repair", "heal"])),
        "randomized tests": list(map(TestTrial, tests)),
        "fuzzers": list(map(FuzzTrial, fuzzers)),
    }


def hunt(seconds):
    """Search for @seconds, not counting the build, or until Ctrl-C. Return the Tally, in which each trial is a case."""
    core_count = len(os.sched_getaffinity(0))
    state = Hunt(build_trials(), seconds, core_count)
    signal.signal(signal.SIGINT, lambda *_: is_interrupted.set())  # The terminal also sends it to the running trials.
    with ThreadPoolExecutor(core_count) as pool:
        workers = [pool.submit(state.work) for _ in range(core_count)]
        while wait(workers, PROGRESS_SECONDS).not_done:
            print(f"[{state.seconds_left() // 60:.0f}:{int(state.seconds_left()) % 60:02} left] {state.describe()}")
    print(f"The hunt tried {state.describe()}.")
    state.tally.failed += [(f"tools/hunt.py: {worker.exception()}", "") for worker in workers if worker.exception()]
    return state.tally


def build_dependencies(test):
    directory = build.directory_under_test()
    files = [
        os.path.relpath(target["filename"][0], directory)
        for target in build.introspect(directory, "targets")
        if target["id"] in test["depends"]
    ]
    subprocess.run(["ninja", "-C", directory, *files], stdout=sys.stderr, check=True)


def replay_regressions():
    """Run the lines of test/regressions.txt. Return the exit status."""
    tests = {test["name"]: test for test in build.introspect(build.directory_under_test(), "tests")}
    # Only a full run of the release build replays the slow tests and those on real nodes.
    is_full = int(os.environ.get("PYRALOG_TEST_PERCENT", 100)) >= 100 and build.directory_under_test() == build.directory_of("release")
    rows = [words for line in REGRESSIONS.read_text().splitlines() if (words := line.partition("#")[0].split())]
    rows = [row for row in rows if is_full or row[0] == SIMULATOR or not build.suites_of(tests[row[0]]) & {"cluster", "slow"}]
    print(f"1..{len(rows)}")
    has_failed = False
    for number, (name, case, seed) in enumerate(rows, 1):
        if name != SIMULATOR:
            build_dependencies(tests[name])
        status, output = run_simulator(case, [f"--seed={seed}"]) if name == SIMULATOR else run_test(tests[name], case, seed)
        if status != 0:
            has_failed = True
            print("# " + tail(output).replace("\n", "\n# "))
        print(f"{'not ' * (status != 0)}ok {number} - {name} {case} {seed}", flush=True)
    return 1 if has_failed else 0


if __name__ == "__main__":
    if sys.argv[1:] != ["--regressions"]:
        sys.exit("usage: tools/hunt.py --regressions (to search for new bugs, run tools/test.sh --hunt=TIME)")
    sys.exit(replay_regressions())
