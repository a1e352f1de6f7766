#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follow each page of docs/quick-starts, and the recipes that download packages, against `pyralog dev`.

    quick_starts.py [TEXT]...    run only the pages whose name contains one of these texts

A block of code that follows the words "as `NAME`:" is saved in that file first. test/harness/manual_page.py runs the commands.
"""

import contextlib
import os
import re
import sys
import tempfile
from pathlib import Path

import interop
import arrow_readers
import confluent_python
import toolchains
from build import IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD
from manual_page import Page, downloads

DOCS = interop.ROOT / "docs"
EXAMPLES = interop.ROOT / "examples" / "quick-start"
FILE = re.compile(r"as `([\w.-]+)`:\n\n```\w+\n(.*?)^```$", re.S | re.M)
LICENSE_LINE = re.compile(r"\A.*SPDX-License-Identifier.*\n")
HAS_COMMITTED = "```console\n$ pyralog consume --group=billing orders\n```\n"  # The group has nothing left to read.
BUILD_SECONDS_MAX = 3600
PAYMENTS = """{"country":"DE","total":30}\n{"country":"FR","total":12}\n{"country":"DE","total":5}"""
# The commands that create the situation from which a recipe starts.
SITUATIONS = {"export-to-parquet": ["pyralog topic create payments", f"echo '{PAYMENTS}' | pyralog produce payments"]}
PROGRAMS = {"go": ["go"], "java": ["javac", "mvn"], "node": ["node"], "rust": ["cargo"]}


def environment(directory):
    """Return the variables that pin the versions of Python packages, and keep Cargo's output for the next run."""
    constraints = directory / "constraints.txt"
    constraints.write_text("\n".join([f"confluent-kafka=={confluent_python.VERSION}", *arrow_readers.PACKAGES]))
    return {
        "PIP_CONSTRAINT": str(constraints),
        "PYRALOG_BUILD": str(interop.harness.program().parents[2]),
        "CARGO_TARGET_DIR": str(interop.CACHE / "quick-start-rust"),
        "MAVEN_OPTS": os.environ.get("MAVEN_OPTS", "") + " -Djansi.noreset=true",  # Or Maven ends its output with an escape code.
    }


def follow(path, epilogue=""):
    text = path.read_text() + epilogue
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
        page.use_clone()
        page.seconds_max = BUILD_SECONDS_MAX
        page.environment |= environment(page.directory)
        for name, code in FILE.findall(text):
            (page.directory / name).write_text(page.actual(code))
        page.prepare("pyralog dev", *SITUATIONS.get(path.stem, []))
        page.follow(text)


def check_code(path):
    shown = dict(FILE.findall(path.read_text()))
    files = {file.name: LICENSE_LINE.sub("", file.read_text()) for file in (EXAMPLES / path.stem).iterdir()}
    assert shown == files, f"the code in {path} differs from the files in {EXAMPLES / path.stem}"


def main():
    report = interop.Report(sys.argv[1:])
    for path in sorted(DOCS.glob("quick-starts/*.md")):
        if report.wants(path.stem):
            toolchains.require(*PROGRAMS.get(path.stem, []))
            with report.case(f"quick start: {path.stem}"):
                check_code(path)
                follow(path, HAS_COMMITTED)
    for path in sorted(DOCS.glob("recipes/*.md")):
        if not report.wants(path.stem) or not downloads(path.read_text()):
            continue
        if IS_PYTHON_TOO_OLD and "./bindings/python" in path.read_text():
            report.skip(f"recipe: {path.stem}", PYTHON_TOO_OLD)
        else:
            with report.case(f"recipe: {path.stem}"):
                follow(path)
    print(f"1..{report.count}")
    return 1 if report.has_failed else 0


if __name__ == "__main__":
    sys.exit(main())
