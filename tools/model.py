#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check the models in test/model exhaustively with Spin. Prints one TAP case per search.

    tools/model.py [CASE]...         default: all cases; --large adds some with larger bounds
    tools/model.py --if-changed      likewise, unless these searches have already passed for this model
    tools/model.py --trace CASE      print the shortest counterexample of a case

There are three kinds of case:

    safe      must find no error. A search cut short by the depth or memory limit fails.
    mistake   breaks one protocol rule on purpose, and must find a counterexample.
    reach     must reach a given state, which shows that the model is not trivially safe.

A run that passes is recorded in test/model/verified.txt, if it has all searches whose model has changed. Commit that file with the model.
docs/internals/model.md describes the model.
"""

import argparse
import hashlib
import itertools
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
MODEL = ROOT / "test" / "model" / "election.pml"
DISKS_MODEL = MODEL.with_name("disks.pml")
HEALING_MODEL = MODEL.with_name("healing.pml")
SALVAGE_MODEL = MODEL.with_name("salvage.pml")
VERIFIED = MODEL.with_name("verified.txt")
# The Spin steps in one step of each model, such as to choose an action, run it, and normalize the state.
# For salvage.pml, this is an average.
SPIN_STEPS = {MODEL: 3, DISKS_MODEL: 3, HEALING_MODEL: 1, SALVAGE_MODEL: 8}
DEPTH_MAX = 100000
MEMORY_MIB = 3900
SECONDS_MAX = 900
# The prefixes of the lines of Spin's output that show the steps and the final state.
SHOWN = ("replica", "spin: text", "r[", "epoch_", "committed")
BOUNDS = {"EPOCHS": 4, "ENTRIES": 2, "CRASHES": 2}

# Each entry breaks one rule, and is found within the bounds of safe-3-2.
MISTAKES = {
    "QUORUM": "W + E = N",
    "OLD_EPOCH": "a commit counts an entry of an older epoch",
    "ANSWER_BEFORE_PROMISE": "a vote is granted before the promised epoch is durable",
    "ACK_BEFORE_FLUSH": "an append is acknowledged before it is flushed",
    "WIPED": "a node that lost its disk votes",
    "REFUSAL": "a rejected vote is counted as granted",
    "VOTE_WITHOUT_LOG": "a vote is granted without comparing logs",
    "CUT_BEHIND": "a stale, shorter append truncates a longer matching log",
    "ACK_OWN_LENGTH": "a follower acknowledges its log end instead of the matching prefix",
    "NOTICE_BEFORE_MATCH": "a follower commits beyond the matching prefix",
}

# The same for disks.pml. Each entry names the safe case within whose bounds it is found.
DISK_MISTAKES = {
    "SAME_IDENTITY": ("lost", "a node with an empty disk keeps its identity, and votes unchecked"),
    "ADMIT_WITHOUT_QUORUM": ("lost", "a new disk becomes a voter without a committed membership change"),
    "NO_CHECK": ("cold", "a starting replica skips the rollback check"),
    "FORGET_LONGEST": ("cold", "a replica that has just started votes for a log shorter than a peer's"),
    "CHECK_ONLY_AT_START": ("memory", "a running replica ignores what its peers have seen of it"),
    "LENGTH_ONLY": ("memory", "the rollback check misses a truncated tail that has come back"),
    "NO_HASH": ("memory", "log matching compares only epochs and offsets"),
    "TRUNCATE_COMMITTED": ("memory", "an intact replica truncates committed entries instead of stopping"),
    "VOTE_WITHOUT_COMMIT": ("memory-epochs", "a vote does not name the voter's commit position"),
}
DISK_BOUNDS = {
    "lost": {"LOST": None, "EPOCHS": 3, "ENTRIES": 2, "VICTIMS": 2},
    "cold": {"COLD": None, "EPOCHS": 2, "ENTRIES": 2, "VICTIMS": 1},
    "memory": {"MEMORY": None, "EPOCHS": 2, "ENTRIES": 2, "VICTIMS": 1},
    "cold-epochs": {"COLD": None, "EPOCHS": 3, "ENTRIES": 1, "VICTIMS": 1},
    "memory-epochs": {"MEMORY": None, "EPOCHS": 3, "ENTRIES": 1, "VICTIMS": 1},
}

# The same for healing.pml. Its bounds are N, W and the number of disks that are lost.
HEALING_BOUNDS = ((2, 2, 1), (3, 3, 1), (3, 3, 2), (4, 3, 2), (3, 2, 2))
HEALING_MISTAKES = {
    "EXCLUDE_SILENT": ((2, 2, 1), "a replica excludes a voter whose disk may be intact"),
    "COMMIT_WITHOUT_SURVIVOR": ((3, 3, 1), "a leader with an exclusion commits without another survivor"),
    "SHRINK_ELECTION": ((4, 3, 2), "an exclusion makes the election quorum smaller"),
    "EXCLUDE_WRITE_QUORUM": ((3, 2, 2), "a replica excludes a whole write quorum"),
}

# The same for salvage.pml. Each entry names its bounds, in which W is 2.
SALVAGE_BOUNDS = {
    "once": {"ONCE": None, "EPOCHS": 4, "ENTRIES": 1, "RECORDS": 3},
    "twice": {"EPOCHS": 3, "ENTRIES": 1, "RECORDS": 4},
    "twice-epochs": {"EPOCHS": 4, "ENTRIES": 0, "RECORDS": 4},
}
SALVAGE_MISTAKES = {
    "RETIRE_ANY_EPOCH": ("once", "a replica retires although it has promised an epoch above the record's"),
    "BEGIN_UNSYNCED": ("once", "a leader sends BEGIN before it has synced a committed entry"),
    "COMMIT_UNSYNCED": ("once", "a keeper commits an entry that only its followers have synced"),
    "FORCE_PAST_SURVIVOR": ("once", "a keeper forces an election when only some other voters have retired"),
    "SALVAGE_EARLY": ("once", "a keeper salvages before it is the only voter"),
    "SALVAGE_WITH_LEARNERS": ("twice", "a keeper salvages while it has learners"),
    "ADD_WHILE_SHRINKING": ("once", "a leader adds replicas while the partition shrinks"),
    "ANY_RECIPIENT": ("twice-epochs", "a new replica takes the batches that a deposed leader sends to the retired one"),
    "SOLE_VOTES": ("twice", "a sole keeper elects a learner that has the log from before the salvage"),
    "FORGET_RECORD": ("twice-epochs", "a restarted node acts on an older record than before"),
    "END_WITHOUT_VERSION": ("twice", "the controller accepts the END of an earlier salvage"),
}
# These keep the salvage from ever finishing (MODEL-14).
SALVAGE_PROGRESS_MISTAKES = {
    "NO_TAKEOVER": ("once", "a later leader that is not the keeper sends no BEGIN"),
    "KEEPER_BEGINS_ONCE": ("once", "a keeper that is elected again sends no BEGIN"),
    "BEGIN_WITHOUT_VOTE": ("twice-epochs", "a leader sends BEGIN although it votes in only one half of its configuration"),
    "BEGIN_UNSYNCED_CONFIG": ("twice-epochs", "a keeper loses the configuration in which it votes, and is never elected"),
}


class Case:
    """One search. The first word of its name is its kind, which decides the expected result."""

    def __init__(self, name, title, replicas, write_quorum, model=MODEL, **defines):
        self.name, self.title, self.model = name, title, model
        self.kind = name.split("-")[0]
        self.replicas, self.write_quorum = replicas, write_quorum
        self.defines = {"N": replicas, "W": write_quorum, **(BOUNDS if model == MODEL else {}), **defines}

    def arguments(self):
        return [f"-D{key}" if value is None else f"-D{key}={value}" for key, value in self.defines.items()]

    def bounds(self):
        return ", ".join(f"{self.defines[name]} {name.lower()}" for name in (*BOUNDS, "VICTIMS", "RECORDS") if name in self.defines)


def safe(replicas, write_quorum, suffix="", **defines):
    return Case(f"safe-{replicas}-{write_quorum}{suffix}", "", replicas, write_quorum, SYMMETRY=None, **defines)


def disk_cases():
    def case_of(name, title, bounds, *flags):
        return Case(name, title, 3, 2, DISKS_MODEL, **DISK_BOUNDS[bounds], **dict.fromkeys(flags))

    found = [case_of(f"safe-{bounds}", "", bounds) for bounds in DISK_BOUNDS]
    for name, (bounds, title) in DISK_MISTAKES.items():
        found.append(case_of("mistake-" + name.lower().replace("_", "-"), title, bounds, "MISTAKE_" + name))
    for bounds in ("lost", "cold"):
        found.append(case_of(f"reach-recovery-{bounds}", "the victim leads again, and commits", bounds, "REACH_RECOVERY"))
    found.append(case_of("reach-loss", "a revert that no running peer can notice loses a committed entry", "memory", "REACH_LOSS"))
    return found


def healing_cases():
    def case_of(kind, title, bounds, *flags):
        replicas, write_quorum, victims = bounds
        name = f"{kind}-{replicas}-{write_quorum}-{victims}"
        epochs = 3 if replicas < 4 else 2
        return Case(name, title, replicas, write_quorum, HEALING_MODEL, EPOCHS=epochs, ENTRIES=2, VICTIMS=victims, **dict.fromkeys(flags))

    found = [case_of("safe-healing", "", bounds) for bounds in HEALING_BOUNDS]
    found += [case_of("safe-old-disk", "", bounds, "OLD_DISK") for bounds in HEALING_BOUNDS[:2]]
    found += [case_of("safe-new-voter", "", bounds, "NEW_VOTER") for bounds in ((3, 3, 1), (4, 3, 2))]
    title = "survivors heal in an epoch below one that lost disks have granted"
    found.append(case_of("mistake-heal-in-next-epoch", title, (4, 3, 2), "NEW_VOTER", "MISTAKE_HEAL_IN_NEXT_EPOCH"))
    for name, (bounds, title) in HEALING_MISTAKES.items():
        found.append(case_of("mistake-" + name.lower().replace("_", "-"), title, bounds, "MISTAKE_" + name))
    found.append(case_of("reach-healing", "a new disk leads, and commits", (3, 3, 2), "REACH_HEALING"))
    found.append(case_of("reach-refusal", "a survivor refuses a leader that lacks its commits", (2, 2, 1), "OLD_DISK", "REACH_REFUSAL"))
    found.append(case_of("reach-loss-old-disks", "two old disks that go on replace a committed entry", (4, 3, 2), "OLD_DISK"))
    return found


def salvage_cases():
    def case_of(name, title, bounds, *flags, write_quorum=2):
        return Case(name, title, 3, write_quorum, SALVAGE_MODEL, **SALVAGE_BOUNDS[bounds], **dict.fromkeys(flags))

    found = [case_of(f"safe-salvage-{bounds}-2", "", bounds, "PROGRESS") for bounds in SALVAGE_BOUNDS]
    for bounds, quorum in itertools.product(SALVAGE_BOUNDS, (1, 3)):
        found.append(case_of(f"safe-salvage-{bounds}-{quorum}", "", bounds, write_quorum=quorum))
    for mistakes, flags in ((SALVAGE_MISTAKES, ()), (SALVAGE_PROGRESS_MISTAKES, ("PROGRESS",))):
        for name, (bounds, title) in mistakes.items():
            found.append(case_of("mistake-" + name.lower().replace("_", "-"), title, bounds, "MISTAKE_" + name, *flags))
    found.append(case_of("reach-forced", "a keeper excludes all other voters, and leads", "once", "REACH_FORCED"))
    found.append(case_of("reach-takeover", "another leader becomes the keeper, and salvages", "once", "REACH_TAKEOVER"))
    found.append(case_of("reach-regrowth", "all replicas are voters again, with the salvaged log", "once", "REACH_REGROWTH"))
    found.append(case_of("reach-second-salvage", "a new replica is the keeper of a second salvage", "twice-epochs", "REACH_SECOND_SALVAGE"))
    for quorum in (1, 3):
        found.append(case_of(f"reach-stuck-{quorum}", "a shrinking partition gets no leader", "once", "PROGRESS", write_quorum=quorum))
    return found


def cases(with_large=False):
    """Return the searches, longest first."""
    found = []
    if with_large:
        found.append(safe(3, 2, "-entries", ENTRIES=3))
        found.append(safe(3, 3, "-epochs"))
        found.append(safe(4, 2, EPOCHS=3))
    found += [safe(4, 3, EPOCHS=3), safe(3, 3, EPOCHS=3), safe(3, 2), safe(3, 1)]
    for name, title in MISTAKES.items():
        found.append(Case("mistake-" + name.lower().replace("_", "-"), title, 3, 2, SYMMETRY=None, **{"MISTAKE_" + name: None}))
    for replicas, write_quorum, epochs in ((3, 2, 4), (3, 3, 3), (4, 3, 3), (3, 1, 4)):
        of = f"{replicas}-{write_quorum}"
        found.append(
            Case(
                f"reach-end-{of}",
                "all bounds are reached, with commits in two epochs",
                replicas,
                write_quorum,
                SYMMETRY=None,
                REACH_END=None,
                EPOCHS=epochs,
            )
        )
        if write_quorum > 1:  # With W = 1, elections are unanimous and no durable entry is truncated.
            found.append(
                Case(
                    f"reach-cut-{of}",
                    "a durable but uncommitted entry is truncated",
                    replicas,
                    write_quorum,
                    SYMMETRY=None,
                    REACH_CUT=None,
                    EPOCHS=epochs,
                )
            )
    return found + disk_cases() + healing_cases() + salvage_cases()


def compile_search(case, directory, is_shortest):
    """Generate and compile the verifier for @case as @directory/pan. Return an error message, or ""."""
    defines = dict(case.defines)
    # A search that stops at a counterexample takes less time than fully optimizing its verifier.
    level = "-O2" if case.kind == "safe" or is_shortest else "-Og"
    if case.model != MODEL:  # Their verifiers are large, and their searches are short.
        level = "-Og" if level == "-O2" else "-O0"
    flags = [level, "-w", "-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEMORY_MIB}"]
    if is_shortest:
        defines.pop("SYMMETRY", None)
        defines["BREADTH"] = None
        flags.append("-DBFS")
    case = Case(case.name, case.title, case.replicas, case.write_quorum, case.model, **defines)
    for arguments in (["spin", "-a", *case.arguments(), str(case.model)], ["gcc", *flags, "-o", "pan", "pan.c"]):
        try:
            done = subprocess.run(
                arguments,
                cwd=directory,
                stdin=subprocess.DEVNULL,
                text=True,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                check=False,
                timeout=SECONDS_MAX,
            )
        except FileNotFoundError:
            return f"{arguments[0]} is not installed: tools/setup.sh ci installs it"
        except subprocess.TimeoutExpired:
            return f"{arguments[0]} took over {SECONDS_MAX} s"
        if done.returncode != 0 or not (directory / "pan.c").exists():
            return f"{arguments[0]} ended with status {done.returncode}\n{done.stdout}"
    return ""


def run_search(directory, seconds_max):
    try:
        done = subprocess.run(
            ["./pan", f"-m{DEPTH_MAX}", "-w24"],
            cwd=directory,
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
            timeout=seconds_max,
        )
    except subprocess.TimeoutExpired:
        return f"the search took over {seconds_max} s"
    return done.stdout + (f"pan ended with status {done.returncode}\n" if done.returncode else "")


def parse_result(case, output):
    """Parse a search's output. Return (error message or "", states, depth in model steps, result)."""
    errors = re.search(r"depth reached (\d+), errors: (\d+)", output)
    states = re.search(r"^\s*([\d.e+]+) states, stored", output, re.M)
    if not errors or not states:
        return "the search did not end:\n" + output, 0, 0, "no result"
    depth = int(errors[1]) // SPIN_STEPS[case.model]
    count = int(float(states[1]))
    at = re.search(r"assertion violated .*\(at depth (\d+)\)", output)
    is_cut_short = re.search(r"max search depth|out of memory|reached -DMEMLIM|pan ended", output)
    is_partial = "Search not completed" in output
    if case.kind == "safe":
        if int(errors[2]) > 0:
            return "a counterexample:\n" + output, count, depth, "error"
        if is_cut_short or is_partial:
            return "the search was cut short:\n" + output, count, depth, "cut short"
        return "", count, depth, "no error"
    if int(errors[2]) == 0 or not at:
        return "no counterexample:\n" + output, count, depth, "nothing found"
    return "", count, depth, f"found in {int(at[1]) // SPIN_STEPS[case.model]} steps"


def search(case):
    """Run one search. Return (error message or "", summary line)."""
    start = time.monotonic()
    with tempfile.TemporaryDirectory() as scratch:
        problem = compile_search(case, Path(scratch), False)
        compiled = time.monotonic()
        output = "" if problem else run_search(Path(scratch), SECONDS_MAX)
    states = depth = 0
    result = "not run"
    if not problem:
        problem, states, depth, result = parse_result(case, output)
    title = f" ({case.title})" if case.title else ""
    seconds = f"{time.monotonic() - compiled:.1f} + {compiled - start:.1f} s to compile"
    return problem, (
        f"{case.name}{title}: N {case.replicas}, W {case.write_quorum}, "
        f"{case.bounds()}: {states} states, depth {depth}, {seconds}, {result}"
    )


def entries_of(match):
    """Format a log, which the model stores as one octal digit per entry, as a list of epochs."""
    return match[1] + " ".join(f"{int(match[2]):o}"[::-1])


def trace(case):
    """Print the shortest counterexample, using a breadth-first search without symmetry reduction."""
    with tempfile.TemporaryDirectory() as scratch:
        # The counterexamples of salvage.pml are too long for a breadth-first search, so any one has to do.
        problem = compile_search(case, Path(scratch), case.model != SALVAGE_MODEL)
        output = "" if problem else run_search(Path(scratch), SECONDS_MAX)
        problem = problem or parse_result(case, output)[0]
        if problem:
            print(problem, file=sys.stderr)
            return 1
        arguments = [argument for argument in case.arguments() if argument != "-DSYMMETRY"]
        trail = next(Path(scratch).glob("*.trail"))
        shown = subprocess.run(
            ["spin", "-t", "-k", str(trail), "-DBREADTH", *arguments, str(case.model)],
            cwd=scratch,
            stdin=subprocess.DEVNULL,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
    for line in map(str.strip, shown.stdout.splitlines()):
        if line.startswith(SHOWN) and not line.endswith(" = 0"):
            print(re.sub(r"((?:log(?:\[\d\])?|committed|committed_by) = )(\d+)$", entries_of, line))
    return 0


def model_line(model):
    return f"{model.name} {hashlib.sha256(model.read_bytes()).hexdigest()}"


def case_line(case):
    return f"{case.name} {' '.join(case.arguments())}"


def record_of(searches):
    """Return the text of verified.txt for @searches. Their results depend only on their arguments and on the model."""
    lines = [
        "# tools/model.py writes this file when these searches have passed. Do not edit it.",
        *map(model_line, (MODEL, DISKS_MODEL, HEALING_MODEL, SALVAGE_MODEL)),
        *map(case_line, searches),
    ]
    return "\n".join(lines) + "\n"


def unverified(searches):
    """Return the names of those @searches that verified.txt does not record for the present model."""
    lines = set(VERIFIED.read_text().splitlines()) if VERIFIED.exists() else set()
    return {case.name for case in searches if not {model_line(case.model), case_line(case)} <= lines}


def main():
    parser = argparse.ArgumentParser(prog="tools/model.py")
    parser.add_argument("--trace", metavar="CASE")
    parser.add_argument("--if-changed", action="store_true")
    parser.add_argument("--large", action="store_true")
    parser.add_argument("case", nargs="*")
    options = parser.parse_args()
    known = cases(options.large or bool(options.case))
    if options.trace:
        chosen = [case for case in known if case.name == options.trace and case.kind != "safe"]
        if not chosen:
            parser.error("unknown case, or a case without a counterexample: " + options.trace)
        return trace(chosen[0])
    chosen = [case for case in known if not options.case or case.name in options.case]
    if {case.name for case in chosen} < set(options.case):
        parser.error("the cases are: " + " ".join(case.name for case in known))
    if options.if_changed and not unverified(chosen):
        print(f"1..1\nok 1 - the model has not changed since its {len(chosen)} searches passed")
        return 0
    print(f"1..{len(chosen)}")
    is_bad = False
    # At most two searches at a time, because each may use almost 4 GiB.
    with ThreadPoolExecutor(min(2, os.cpu_count() or 1)) as pool:
        for number, (problem, line) in enumerate(pool.map(search, chosen), 1):
            for text in problem.splitlines()[-60:]:
                print(f"# {text}")
            print(f"{'not ' if problem else ''}ok {number} - {line}", flush=True)
            is_bad |= bool(problem)
    if not is_bad and not options.if_changed and unverified(cases()) <= {case.name for case in chosen}:
        VERIFIED.write_text(record_of(cases()))
    return 1 if is_bad else 0


if __name__ == "__main__":
    sys.exit(main())
