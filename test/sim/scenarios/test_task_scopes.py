#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""End each scope at every wait of every task (src/node/feature/task.h), and find no leak and no late step. Prints TAP.

    test_task_scopes.py DIRECTORY

Runs scenarios from DIRECTORY with PYRALOG_END_TASKS, which makes the simulator do the ending; see test/sim/cluster/end_tasks.c.
Then reads the steps of all tasks from the source, and fails if the scenarios have missed one that can wait. Checks TSK-1 to TSK-3.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.dont_write_bytecode = not sys.pycache_prefix
sys.path.insert(0, str(ROOT / "tools"))
from tidy.source import Source  # noqa: E402

# Each test program, and the cases to run. A case must not keep an operation of its own, which would look like a leak.
SCENARIOS = [
    ("share_invariants", ""),
    ("coordinator_memory", "settings_expire"),
    ("cluster_sim", "duplicate_must_have"),
    ("groups", "time_lag"),
    ("txn_host", "no_coordinator_knows"),
    ("transactions_sim", "delet"),
    ("loss", "has_lost_its_batch_cannot"),
    ("table_host", "repeated_increment"),
    ("table_host", "reads_evicted_values"),
    ("table_host", "its_end_is_committed"),
    ("table_host", "applied_in_slices"),
    ("table_host", "keys_displace"),
    ("table_host", "too_large_a_table_holds"),
    ("table_host", "are_required"),
    ("table_host", "are_compiled_again"),
    ("tier_upload", "cuts_the_newest"),
    ("tier_upload", "sends_no_objects"),
    ("tier_upload", "keeps_a_trim"),
    ("tier_upload", "memory_for_one"),
    ("tier_attach", "purges_a_topic"),
    ("tier_attach", "survives_a_failover"),
    ("tier_attach", "a_recreated_partition"),
    ("tier_read", "in_a_full_cache"),
    ("service", "isolation_survives_tiering"),
]

# The steps whose waits no scenario can reach, and why.
UNREACHABLE = {
    "search_rows": "It only yields at the end of a time slice, and virtual time stands still during a step.",
}

WAITS = re.compile(r"\bTASK_WAIT\b|\btask_(sleep|wait_in|await_partition|acquire)\(")
STARTS_REQUEST = re.compile(r"\btask_(call|submit|job|object|read)\(")
KIND = re.compile(r"struct task_kind \w+ = \{(.*?)^\};", re.S | re.M)


def read_functions(directory):
    """Return the body of each function in @directory, by name."""
    bodies = {}
    for path in directory.glob("*.c"):
        source = Source(str(path), path.read_text())
        for function in source.functions:
            bodies[function.name] = "\n".join(source.code_lines[function.line_first : function.line_last])
    return bodies


def reachable_code(bodies, name):
    """Return the bodies of the function @name and of all that it calls."""
    seen, pending = set(), [name]
    while pending:
        name = pending.pop()
        if name in bodies and name not in seen:
            seen.add(name)
            pending += re.findall(r"\b(\w+)\(", bodies[name])
    return "\n".join(bodies[name] for name in seen)


def read_tasks():
    """Yield the activity of each kind of task, and the name and code of each of its steps."""
    for directory in [*sorted(ROOT.glob("src/*/host")), ROOT / "src/node/data"]:
        bodies = read_functions(directory)
        for path in sorted(directory.glob("*.c")):
            for fields in KIND.findall(path.read_text()):
                steps = re.findall(r"\w+", re.search(r"\.steps =\s*\{(.*?)\}", fields, re.S)[1])
                yield re.search(r'\.activity = "(.*?)"', fields)[1], [(name, reachable_code(bodies, name)) for name in steps]


def missed_waits(activity, steps, places):
    """Yield a description of each wait of a task that is not in @places."""
    seen = {(state, int(step), has_requests == "1") for name, state, step, has_requests, _ in places if name == activity}
    for number, (name, code) in enumerate(steps):
        if WAITS.search(code) and name not in UNREACHABLE and not seen & {("in", number, False), ("in", number, True)}:
            yield f"in {name}"
        if STARTS_REQUEST.search(code) and not seen & {("in", number, True), ("before", number + 1, True)}:
            yield f"for the requests of {name}"


def main():
    results = []
    with tempfile.TemporaryDirectory() as directory:
        for program, case in SCENARIOS:
            run = subprocess.run(
                [Path(sys.argv[1]) / f"test_{program}", case],
                env={**os.environ, "PYRALOG_END_TASKS": directory},
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                check=False,
            )
            results.append((f"tasks end cleanly in {program} {case}", run.stdout.splitlines()[-40:] if run.returncode else []))
            if run.returncode:
                break
        places = [name.split("|") for name in os.listdir(directory)]
    for activity, steps in read_tasks():
        problems = [f"no scenario waits {wait}: add one to SCENARIOS" for wait in missed_waits(activity, steps, places)]
        results.append((f"every wait of the task '{activity}' is covered", problems))

    print(f"1..{len(results)}\n# ended a scope {len(places)} times")
    for number, (name, problems) in enumerate(results, 1):
        print("".join(f"# {line}\n" for line in problems) + f"{'not ' if problems else ''}ok {number} - {name}")
    return any(problems for _, problems in results)


if __name__ == "__main__":
    sys.exit(main())
