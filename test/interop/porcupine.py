#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check table histories from the cluster simulator and the chaos test with the Porcupine linearizability checker."""

import random
import re
import sys

import interop
import golang

sys.path.append(str(interop.ROOT / "test" / "chaos"))
import harness
import table_load

HISTORY_COUNT = 8
SEEDS_MAX = 200
CHANGES_PER_HISTORY = 10
CHAOS_SECONDS = 20


def install():
    return golang.install_program(interop.HERE / "porcupine")


def verdict(history):
    return interop.run(install(), lines=history).strip()


def simulated_histories():
    """Return {seed: history} for the first seeds of the cluster simulator that use a table."""
    histories = {}
    for seed in range(1, SEEDS_MAX):
        output = interop.run(harness.program().with_name("pyralog-sim"), "--simulator=cluster", f"--seed={seed}", "--history")
        if lines := re.findall(r"\] table: ((?:ok|rejected|unknown) .*\n)", output):
            histories[seed] = "".join(lines)
        if len(histories) == HISTORY_COUNT:
            return histories
    raise AssertionError(f"only {len(histories)} of {SEEDS_MAX} seeds use a table")


def with_earlier_response(history, rng):
    """Return @history with one operation moved a little back in time, which may or may not make it illegal."""
    lines = [line.split() for line in history.splitlines()]
    index = rng.randrange(len(lines))
    lines[index][3:5] = lines[max(0, index - rng.randrange(1, 12))][3:5]
    return "".join(" ".join(words) + "\n" for words in lines)


def run(target, report):
    histories = {}
    with report.case("Porcupine gives each example history its verdict"):
        for expected, description, history in table_load.examples():
            assert verdict(history) == ("Illegal" if expected == "not_linearizable" else "Ok"), description
    with report.case("the histories of the cluster simulator are linearizable"):
        histories = simulated_histories()
        for seed, history in histories.items():
            assert verdict(history) == "Ok", f"seed {seed}"
    with report.case("Porcupine and check_history agree on histories that were changed at random"):
        verdicts = set()
        for seed, history in histories.items():
            rng = random.Random(seed)
            for _ in range(CHANGES_PER_HISTORY):
                changed = with_earlier_response(history, rng)
                ours = "Illegal" if (table_load.check(changed) or "").startswith("not_linearizable") else "Ok"
                assert verdict(changed) == ours, f"seed {seed}"
                verdicts.add(ours)
        assert verdicts == {"Ok", "Illegal"}, verdicts
    with report.case("the history of the chaos test is linearizable"):
        interop.run(
            sys.executable,
            interop.ROOT / "test" / "chaos" / "chaos.py",
            "--nodes=3",
            f"--topics=orders,{table_load.TOPIC}",
            f"--seconds={CHAOS_SECONDS}",
            "--faults=kill,pause,restart,isolate,part,slow",
            "--pause-ms=100",
            f"--table-histories={target.directory}",
        )
        (path,) = target.directory.glob("*.txt")
        assert verdict(path.read_text()) == "Ok", interop.save_log(f"porcupine-{path.stem}", path.read_text()) or f"seed {path.stem}"


if __name__ == "__main__":
    interop.main(run, install, nodes=1)
