# SPDX-License-Identifier: Apache-2.0
"""Count and print test results in the Test Anything Protocol (TAP)."""
import re

RESULT_LINE = re.compile(r"(not )?ok\b\s*(\d+)?\s*-?\s*([^#]*)(?:#\s*(SKIP|TODO)\b\S*\s*(.*))?", re.I)
FATAL_REPORT = re.compile(r"(WARNING|ERROR): \w+Sanitizer|: runtime error: |assertion failed: ")


class Unavailable(Exception):
    """This machine lacks something that a test needs. The test is skipped with this reason."""


class Tally:
    """Test results. Failed and skipped cases are lists of (name, details)."""

    def __init__(self, passed=0, failed=(), skipped=()):
        self.passed, self.failed, self.skipped = passed, list(failed), list(skipped)

    def add(self, other):
        self.passed += other.passed
        self.failed += other.failed
        self.skipped += other.skipped

    def total(self):
        return self.passed + len(self.failed) + len(self.skipped)

    def summary(self):
        return f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped"


def excerpt(output, count=60):
    """Return the first sanitizer or assertion report in @output, or else its last lines."""
    lines = output.splitlines()
    first = next((index for index, line in enumerate(lines) if FATAL_REPORT.search(line)), None)
    return "\n".join(lines[-count:] if first is None else lines[first:first + count])


def count(program, output, status):
    """Return the Tally of @program, given its @output and exit @status.

    A program that prints no TAP is one case, decided by its exit status.
    """
    tally = Tally()
    planned, seen = None, 0
    running = comments = ""
    for line in output.splitlines():
        plan = re.fullmatch(r"1\.\.(\d+)(\s*#.*)?", line)
        result = RESULT_LINE.match(line)
        if line.startswith("Bail out!"):
            tally.failed.append((f"{program}: {line}", ""))
        elif line.startswith("# run "):
            running, comments = line.partition(" - ")[2], ""
        elif plan:
            planned = int(plan[1])
        elif line.startswith("#"):
            comments += line + "\n"
        elif result:
            seen += 1
            name = f"{program}: {result[3].strip() or f'case {seen}'}"
            if (result[4] or "").upper() == "SKIP":
                tally.skipped.append((name, result[5] or "no reason given"))
            elif result[1]:
                tally.failed.append((name, comments))
            else:
                tally.passed += 1
            running = comments = ""
    if planned is None and seen == 0:
        if status == 0:
            tally.passed += 1
        else:
            tally.failed.append((f"{program}: exit status {status}", excerpt(output)))
    elif seen != planned:
        where = f", in {running}" if running else ""
        name = f"{program}: ended after {seen} of {planned or '?'} cases{where}, status {status}"
        tally.failed.append((name, comments + excerpt(output)))
    elif status != 0 and not tally.failed:
        name = f"{program}: exit status {status} although no case failed"
        tally.failed.append((name, excerpt(output)))
    return tally


def report(names, run):
    """Print one TAP case for each of @names, whose Tally is run(name). Return the exit status."""
    print(f"1..{len(names)}", flush=True)
    has_failed = False
    for number, name in enumerate(names, 1):
        try:
            tally = run(name)
        except Unavailable as reason:
            print(f"ok {number} - {name} # SKIP {reason}", flush=True)
            continue
        for case, details in tally.failed:
            print(f"# FAILED: {case}\n# " + details.replace("\n", "\n# "))
        for case, reason in tally.skipped:
            print(f"# skipped: {case}: {reason}")
        is_bad = bool(tally.failed) or not tally.passed
        has_failed = has_failed or is_bad
        print(f"{'not ' if is_bad else ''}ok {number} - {name}, {tally.passed} passed, "
              f"{len(tally.skipped)} skipped", flush=True)
    return 1 if has_failed else 0
