# SPDX-License-Identifier: Apache-2.0
"""What the pages tell people to type does what the pages say.

A page's fenced blocks of the kind `console` are run in their order, in an empty folder:

    $ pyralog topic create orders           a command, which must succeed
    topic orders                            what it prints; "…" stands for anything, alone in a line
      partitions  …                         for any lines

`$ pyralog dev` is started and goes on until the page ends; the others then speak with it. Where its
usual ports are taken, it has others, and the page's numbers stand for them.

docs/guides/operations.md has no such story: there each command that is named anywhere is run once, in the order of the page.
"""
import contextlib
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import harness

NAMED = re.compile(r"`(pyralog [^`]+)`|^    (pyralog [^#\n]+)|until (pyralog [^;]+);", re.M)
JSON = re.compile(r"^```json\n(.*?)^```$", re.S | re.M)
BLOCK = re.compile(r"^```console\n(.*?)^```$", re.S | re.M)
SECONDS_MAX = 120
FIRST_PORT = 9192  # As the pages have it.
PORTS = 40         # Of a cluster for trying out, with four nodes.


def steps(page):
    """Return the commands of @page, each with the lines that it is to print."""
    found = []
    for block in BLOCK.findall(page):
        for line in block.splitlines():
            if line.startswith("$ "):
                found.append((line[2:], []))
            else:
                found[-1][1].append(line)
    return found


def narrow(text):
    """Return @text without what only aligns it."""
    return re.sub(" +", " ", text)


def pattern(lines):
    """Return what matches an output that @lines stand for."""
    parts = [r"(?:.*\n)*?" if line == "…" else re.escape(narrow(line)).replace("…", ".*") + r"\n" for line in lines]
    return re.compile("".join(parts))


def free_ports():
    """Return PORTS ports in a row, which no other test takes while they are kept."""
    while True:
        first = harness.Port()
        with contextlib.suppress(OSError):
            return [first] + [harness.Port(first.number + step) for step in range(1, PORTS)]


class Page:
    """A reader who types what the page says."""

    def __init__(self, folder):
        self.folder, self.dev = folder, None
        self.ports = free_ports()
        self.port = self.ports[0].number
        self.environment = {**os.environ, "PYRALOG_SERVER": f"{harness.HOST}:{self.port}",
                            "PATH": f"{harness.program().parent}:{os.environ['PATH']}"}

    def close(self):
        for port in self.ports:
            port.holder.close()
        if self.dev:
            self.dev.kill()
            self.dev.wait()
            self.dev.stdout.close()

    def printed(self, text):
        """Return @text with the ports of the page."""
        for number in range(PORTS):
            text = text.replace(f"{harness.HOST}:{self.port + number}", f"{harness.HOST}:{FIRST_PORT + number}")
        return re.sub(r"  export PYRALOG_SERVER=.*\n", "", text)

    def type(self, command):
        """Run @command and return its status and what it printed."""
        command = command.replace(f"{harness.HOST}:{FIRST_PORT}", f"{harness.HOST}:{self.port}")
        if not command.startswith("pyralog dev"):
            done = subprocess.run(["bash", "-o", "pipefail", "-c", command], cwd=self.folder, env=self.environment, text=True,
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                  timeout=SECONDS_MAX, check=False)
            return done.returncode, self.printed(done.stdout)
        self.dev = subprocess.Popen([*command.split(), f"--port={self.port}"], cwd=self.folder, env=self.environment,
                                    text=True, stdout=subprocess.PIPE)
        said = ""
        while "Ctrl-C" not in said and (line := self.dev.stdout.readline()):
            said += line
        return 0 if said else 1, self.printed(said)


class Docs(unittest.TestCase):
    """Each page as its reader."""

    def follow(self, name):
        """Type what the page @name says, and see it do what the page says."""
        text = (harness.ROOT / name).read_text()
        self.assertTrue(steps(text), f"{name} has no command")
        with tempfile.TemporaryDirectory() as folder, contextlib.closing(Page(Path(folder))) as page:
            for command, expected in steps(text):
                status, said = page.type(command)
                self.assertEqual(status, 0, f"{name}: $ {command}\n{said}")
                self.assertTrue(pattern(expected).fullmatch(narrow(said)), f"{name}: $ {command}\n{said}")

    def test_getting_started(self):
        """docs: who gets started gets what the page says"""
        self.follow("docs/guides/getting-started.md")

    def test_concepts(self):
        """docs: the concepts are as the page says"""
        self.follow("docs/guides/concepts.md")

    def test_operations(self):
        """docs: each command of the page for operators does its work, and the configuration is one"""
        text = (harness.ROOT / "docs" / "guides" / "operations.md").read_text()
        named = ["".join(found).strip().replace("TOPIC", "orders").replace("FILE", "node.json") for found in NAMED.findall(text)]
        named = [command for command in dict.fromkeys(named) if not re.search("dev|DIR", command)]
        self.assertGreater(len(named), 12)
        with tempfile.TemporaryDirectory() as folder, contextlib.closing(Page(Path(folder))) as page:
            Path(folder, "node.json").write_text(JSON.search(text).group(1))
            for command in ("pyralog dev --nodes=4", "pyralog topic create --partitions=4 orders",
                            "pyralog topic create states", "until pyralog why; do sleep 0.2; done", *named):
                status, said = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{said}")

    def test_first_steps(self):
        """docs: the commands of the README and of the page on tables do their work"""
        text = (harness.ROOT / "README.md").read_text() + (harness.ROOT / "docs" / "guides" / "tables.md").read_text()
        named = re.findall(r"^    ((?:echo .*)?pyralog.*)$", text, re.M) + re.findall(r"`(pyralog-sim -[^`]*)`", text)
        self.assertGreater(len(named), 5)
        with tempfile.TemporaryDirectory() as folder, contextlib.closing(Page(Path(folder))) as page:
            for command in ("pyralog dev", *named):
                status, said = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{said}")

    def test_a_wrong_page(self):
        """docs: what a page says wrongly is found"""
        lines = ["topic orders", "…", "  copies …"]
        self.assertTrue(pattern(lines).fullmatch("topic orders\n a\n b\n copies 3; x\n"))
        self.assertFalse(pattern(lines).fullmatch("topic orders\n a\n"))
        self.assertFalse(pattern(["a", "b"]).fullmatch("a\n"))
