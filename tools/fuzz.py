#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run libFuzzer programs for 20 seconds each, with a new seed every day. Prints one TAP case per program.

    tools/fuzz.py PROGRAM...

This is `tools/test.sh --nightly=fuzzers`. `tools/test.sh --hunt=TIME` runs the fuzzers for longer, and keeps what they learn.
"""

import collections
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import build

SEEDS = build.ROOT / "test" / "fuzz" / "corpus"
FOUND = build.directory_of("fuzz") / "found"
SECONDS = 20
NEW_INPUTS_MIN = 50  # Besides the corpus. Each input of the slowest targets runs a simulated cluster.
OUTPUT_LINES_MAX = 60
PROGRESS = re.compile(r"#\d+\s")  # libFuzzer prints such a line for each input that it keeps.

# @problem is the report of a failure, or "". @input is the path of the input that caused it.
Result = collections.namedtuple("Result", "problem input input_count")


def programs():
    """Return the paths of all fuzzers in build/fuzz."""
    return sorted(
        Path(row["filename"][0])
        for row in build.introspect(build.directory_of("fuzz"), "targets")
        if row["type"] == "executable" and row["name"].startswith("fuzz_")
    )


def name_of(program):
    return program.name.removeprefix("fuzz_")


def fuzz(program, seconds, seed, corpus=None, input_count=-1):
    """Run @program, starting from the inputs in test/fuzz/corpus and in @corpus. New inputs go to @corpus, if given.

    It stops after @seconds, or after @input_count inputs unless that is -1.
    """
    with tempfile.TemporaryDirectory() as scratch:
        corpus = corpus or Path(scratch, "corpus")
        for directory in (FOUND, corpus):
            directory.mkdir(parents=True, exist_ok=True)
        done = subprocess.run(
            [
                program,
                f"-seed={seed}",
                f"-max_total_time={seconds}",
                "-timeout=60",
                "-rss_limit_mb=2048",
                "-print_final_stats=1",
                f"-artifact_prefix={FOUND}/{program.name}-",
                corpus,
                *SEEDS.glob(name_of(program)),
                f"-runs={input_count}",
            ],
            env=dict(os.environ, TMPDIR=scratch),
            cwd=scratch,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            check=False,
        )
    count = re.search(r"number_of_executed_units: *(\d+)", done.stdout)
    saved = re.findall(r"Test unit written to (.*)", done.stdout)
    messages = [line for line in done.stdout.splitlines() if not PROGRESS.match(line)]
    problem = "\n".join(messages[-OUTPUT_LINES_MAX:]) or f"exit status {done.returncode}"
    return Result(problem if done.returncode != 0 else "", Path(saved[-1]) if saved else None, int(count[1]) if count else 0)


def fuzz_enough(program, seed):
    """Run @program for SECONDS. If it has not tried enough inputs by then, give it up to ten times as long."""
    count_min = len(list(SEEDS.glob(f"{name_of(program)}/*"))) + NEW_INPUTS_MIN
    result = fuzz(program, SECONDS, seed)
    if not result.problem and result.input_count < count_min:
        result = fuzz(program, 10 * SECONDS, seed, input_count=count_min)
    if not result.problem and result.input_count < count_min:
        return result._replace(problem=f"the fuzzer tried only {result.input_count} of {count_min} inputs in {10 * SECONDS} s")
    return result


def main(arguments):
    chosen = [Path(argument).resolve() for argument in arguments]
    print(f"1..{len(chosen)}")
    seed = int(time.strftime("%Y%m%d"))
    print(f"# seed {seed}")
    has_failed = False
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        results = pool.map(lambda program: fuzz_enough(program, seed), chosen)
        for number, (program, result) in enumerate(zip(chosen, results), 1):
            problem = result.problem
            for line in problem.splitlines():
                print(f"# {line}")
            print(f"{'not ' if problem else ''}ok {number} - {program.name}, {result.input_count} inputs", flush=True)
            has_failed = has_failed or bool(problem)
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
