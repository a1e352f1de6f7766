#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run each libFuzzer target in build/fuzz for a fixed time. Prints one TAP case per target.

    tools/fuzz.py [--seconds N] [--seed N] [TARGET]...      default: 10 seconds, seed 1, all targets

The target fuzz_NAME starts from the corpus in test/fuzz/corpus/NAME, which is not modified. An input
that crashes it is saved in build/fuzz/found/; add that input to the corpus along with the fix.

With a fixed seed a target tries the same inputs on every run, so failures are reproducible.
--seed 0 picks a random seed, for long runs that search for new bugs.
"""
import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / "build" / "fuzz"
PROGRESS = re.compile(r"#\d+\s")  # libFuzzer prints such a line for each input that it keeps.


def targets():
    rows = json.loads((BUILD / "meson-info" / "intro-targets.json").read_text())
    return sorted(Path(row["filename"][0]) for row in rows
                  if row["type"] == "executable" and row["name"].startswith("fuzz_"))


def fuzz(target, seconds, seed=1):
    """Run @target. Return (error message or "", number of inputs tried)."""
    corpus = ROOT / "test" / "fuzz" / "corpus" / target.name.removeprefix("fuzz_")
    found = BUILD / "found"
    found.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as scratch:
        corpora = [scratch] + ([str(corpus)] if corpus.is_dir() else [])
        done = subprocess.run(
            [str(target), f"-seed={seed}", f"-max_total_time={seconds}", "-timeout=60",
             "-rss_limit_mb=2048", "-print_final_stats=1", f"-artifact_prefix={found}/{target.name}-", *corpora],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=scratch,
            text=True, errors="replace", check=False)
    lines = done.stdout.splitlines()
    tried = [line.split()[-1] for line in lines if "number_of_executed_units" in line]
    messages = [line for line in lines if not PROGRESS.match(line)]
    problem = "\n".join(messages[-60:]) if done.returncode != 0 else ""
    if not problem and (not tried or int(tried[0]) < 100):
        problem = f"the fuzzer tried only {tried[0] if tried else 0} inputs in {seconds} s"
    return problem, tried[0] if tried else "0"


def main():
    parser = argparse.ArgumentParser(prog="tools/fuzz.py")
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("target", nargs="*")
    options = parser.parse_args()
    chosen = [path for path in targets() if not options.target or path.name in options.target]
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        results = list(pool.map(lambda path: fuzz(path, options.seconds, options.seed), chosen))
    print(f"1..{len(chosen)}")
    for number, (path, (problem, tried)) in enumerate(zip(chosen, results), 1):
        for line in problem.splitlines():
            print(f"# {line}")
        print(f"{'not ' if problem else ''}ok {number} - {path.name}, {tried} inputs")
    return 1 if any(problem for problem, _ in results) else 0


if __name__ == "__main__":
    sys.exit(main())
