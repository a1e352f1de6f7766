#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generate and check the wire format reference page and the golden message samples. Prints TAP.

    docgen.py check PROGRAM     check that the page is current and that the samples round-trip
    docgen.py write PROGRAM     regenerate the page and add samples for new messages

PROGRAM is the built wire_pages. The samples are also decoded by test/harness/wire.py, which uses only the page.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent.parent
PAGE = ROOT / "docs" / "reference" / "formats" / "wire.md"
SAMPLES = Path(__file__).resolve().parent / "testdata" / "samples.txt"
BEGIN, END = "<!-- tables: begin -->\n", "\n<!-- tables: end -->\n"
AGAIN = "run test/unit/wire/docgen.py write PROGRAM"


def run(program, *words):
    # Run PROGRAM, under PYRALOG_EMULATOR in a cross build.
    emulator = shlex.split(os.environ.get("PYRALOG_EMULATOR", ""))
    done = subprocess.run([*emulator, program, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
    return done.returncode, done.stdout


def page_with(tables):
    text = PAGE.read_text()
    return text.split(BEGIN)[0] + BEGIN + tables + END + text.split(END)[1]


def samples_of(text):
    """Return a map from "KIND version" to the sample's two lines."""
    lines = text.splitlines(keepends=True)
    return {" ".join(text.split()[:2]): text + data for text, data in zip(lines[::2], lines[1::2])}


def cases(program):
    tables = run(program, "markdown")[1]
    yield "page_is_current", "" if PAGE.read_text() == page_with(tables) else f"{PAGE} is stale; {AGAIN}"
    kept, made = samples_of(SAMPLES.read_text()), samples_of(run(program, "samples")[1])
    missing = sorted(set(made) - set(kept))
    yield "each_message_has_a_sample", f"no sample for {', '.join(missing)}; {AGAIN}" if missing or not made else ""
    status, output = run(program, "check", SAMPLES)
    yield "samples_round_trip", "" if (status, output) == (0, f"{len(kept)}\n") else output
    sys.path.insert(0, str(ROOT / "test" / "harness"))
    import wire  # Imported late: it parses the page.

    problems = [f"{name}: {problem}" for name, problem in wire.check_samples(SAMPLES) if problem]
    yield "independent_client_decodes_samples", "\n".join(problems)


def main():
    if len(sys.argv) != 3 or sys.argv[1] not in ("check", "write"):
        print(__doc__)
        return 2
    program = str(Path(sys.argv[2]).resolve())
    if sys.argv[1] == "write":
        PAGE.write_text(page_with(run(program, "markdown")[1]))
        SAMPLES.parent.mkdir(exist_ok=True)
        kept = samples_of(SAMPLES.read_text()) if SAMPLES.exists() else {}
        SAMPLES.write_text("".join({**samples_of(run(program, "samples")[1]), **kept}.values()))
        return 0
    results = list(cases(program))
    print(f"1..{len(results)}")
    for number, (name, problem) in enumerate(results, 1):
        print("".join(f"# {line}\n" for line in problem.splitlines()), end="")
        print(f"{'not ok' if problem else 'ok'} {number} - {name}")
    return 1 if any(problem for _, problem in results) else 0


if __name__ == "__main__":
    sys.exit(main())
