# SPDX-License-Identifier: Apache-2.0
"""Runs `pyralog migrate` in the background."""

import json
import subprocess
import tempfile
from pathlib import Path

import harness

SECONDS_MAX = 180


class Migration:
    """Runs the command @words with --json. Leaving the context kills it."""

    def __init__(self, words):
        self.directory = tempfile.TemporaryDirectory()
        self.output, self.log = (Path(self.directory.name, name) for name in ("output", "log"))
        with open(self.output, "w") as output, open(self.log, "w") as log:
            self.process = subprocess.Popen([*words, "--json"], stdin=subprocess.PIPE, stdout=output, stderr=log, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.directory, self.process:
            self.process.kill()

    def errors(self):
        return self.log.read_text()

    def lines(self):
        return [json.loads(line) for line in self.output.read_text().split("\n")[:-1]]

    def results(self):
        """Return the number of verified records of each topic that was cut over."""
        return {line["topic"]: line["verified"] for line in self.lines() if "topic" in line}

    def await_progress(self, what, condition):
        """Wait for a new progress report that meets @condition, and return it."""
        seen = len(self.lines())

        def find():
            assert self.process.poll() is None, f"status {self.process.returncode}: {self.errors()}"
            return next(filter(condition, self.lines()[seen:]), None)

        return harness.wait_for(what, find, SECONDS_MAX)

    def await_no_lag(self):
        self.await_progress("the migration has caught up", lambda line: line["lag"] == 0)

    def finish(self, lines="", succeeds=True):
        self.process.communicate(lines, SECONDS_MAX)
        assert self.process.returncode in ([0] if succeeds else [1, 2, 3]), f"status {self.process.returncode}: {self.errors()}"
        return self
