# SPDX-License-Identifier: Apache-2.0
"""Runs the commands in the documentation and checks their output.

The `console` blocks of a page run in order in an empty directory. A line that starts with "$ " is a command that
must succeed, and the following lines are its expected output. "…" matches any text, or any number of lines if it
is alone on its line.

`pyralog dev` keeps running until the end of the page. It uses free ports, which are mapped to the ports shown on
the page.

For the guides in OPERATIONS, every command mentioned is run once, in page order.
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
OPERATIONS = ("operations.md", "resources.md", "recovery.md")
SECONDS_MAX = 120
FIRST_PORT = 9192  # The port shown in the documentation.
KAFKA_PORT = 9092  # Likewise, for Kafka clients.
PORTS = 40  # Enough for a four-node development cluster.
HAS_FINDINGS = 4  # The exit status of `pyralog why`.
# What other programs on the machine can make `pyralog why --deep` recommend for a healthy, idle cluster.
BUSY_MACHINE = {
    "cpu_contended",
    "cpu_overheated",
    "cpu_quota",
    "cpu_stolen",
    "disk_space",
    "io_wait",
    "network_saturated",
    "out_of_memory",
    "packet_loss",
    "swapping",
}


def steps(page):
    """Return the commands of @page, each with its expected output lines."""
    found = []
    for block in BLOCK.findall(page):
        for line in block.splitlines():
            if line.startswith("$ "):
                found.append((line[2:], []))
            else:
                found[-1][1].append(line)
    return found


def narrow(text):
    """Collapse runs of spaces in @text."""
    return re.sub(" +", " ", text)


def pattern(lines):
    """Return a regular expression for the expected output @lines."""
    parts = [r"(?:.*\n)*?" if line == "…" else re.escape(narrow(line)).replace("…", ".*") + r"\n" for line in lines]
    return re.compile("".join(parts))


def free_ports():
    """Reserve PORTS consecutive ports."""
    while True:
        first = harness.Port()
        with contextlib.suppress(OSError):
            return [first] + [harness.Port(first.number + step) for step in range(1, PORTS)]


class Page:
    """Runs the commands of one page."""

    def __init__(self, directory):
        self.directory, self.dev = directory, None
        self.ports = free_ports()
        self.port = self.ports[0].number
        self.environment = {
            **os.environ,
            "PYRALOG_SERVER": f"{harness.HOST}:{self.port}",
            "PATH": f"{harness.program().parent}:{os.environ['PATH']}",
        }

    def close(self):
        for port in self.ports:
            port.holder.close()
        if self.dev:
            harness.end_process(self.dev)
            self.dev.stdout.close()

    def printed(self, text):
        """Replace the actual ports in @text with the documented ones."""
        for number in range(0, PORTS, 10):  # Away from the default ports, the Kafka port is the fourth of each node.
            text = text.replace(f"{harness.HOST}:{self.port + number + 3}", f"{harness.HOST}:{KAFKA_PORT + number}")
        for number in range(PORTS):
            text = text.replace(f"{harness.HOST}:{self.port + number}", f"{harness.HOST}:{FIRST_PORT + number}")
        return re.sub(r"  export PYRALOG_SERVER=.*\n", "", text)

    def type(self, command):
        """Run @command and return its status and what it printed."""
        command = command.replace(f"{harness.HOST}:{FIRST_PORT}", f"{harness.HOST}:{self.port}")
        command = re.sub(rf"(localhost|{harness.HOST}):{KAFKA_PORT}", f"{harness.HOST}:{self.port + 3}", command)
        if not command.startswith("pyralog dev"):
            done = subprocess.run(
                ["bash", "-o", "pipefail", "-c", command],
                cwd=self.directory,
                env=self.environment,
                text=True,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=SECONDS_MAX,
                check=False,
            )
            return done.returncode, self.printed(done.stdout)
        self.dev = subprocess.Popen(
            [*command.split(), f"--port={self.port}"], cwd=self.directory, env=self.environment, text=True, stdout=subprocess.PIPE
        )
        output = ""
        while "Ctrl-C" not in output and (line := self.dev.stdout.readline()):
            output += line
        return 0 if output else 1, self.printed(output)


class Docs(unittest.TestCase):
    """One test per page."""

    def follow(self, name):
        """Run the commands of the page @name and check their output."""
        text = (harness.ROOT / name).read_text()
        self.assertTrue(steps(text), f"{name} has no command")
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            for command, expected in steps(text):
                status, output = page.type(command)
                self.assertEqual(status, 0, f"{name}: $ {command}\n{output}")
                self.assertTrue(pattern(expected).fullmatch(narrow(output)), f"{name}: $ {command}\n{output}")

    def test_getting_started(self):
        """docs: the getting started guide matches the actual output"""
        self.follow("docs/guides/getting-started.md")

    def test_concepts(self):
        """docs: the concepts guide matches the actual output"""
        self.follow("docs/guides/concepts.md")

    def test_coming_from_kafka(self):
        """docs: the guide for Kafka users matches the actual output"""
        self.follow("docs/guides/coming-from-kafka.md")

    def test_served_tables(self):
        """docs: the guide to served tables matches the actual output"""
        self.follow("docs/guides/served-tables.md")

    def test_backup(self):
        """docs: the commands of the backup guide print what it shows"""
        self.follow("docs/guides/backup.md")

    def test_tiered_storage(self):
        """docs: the commands of the guide to tiered storage print what it shows"""
        self.follow("docs/guides/tiered-storage.md")

    def test_sql(self):
        """docs: the SQL guide matches the actual output"""
        if not harness.has_sqlite():
            self.skipTest("this build has no SQLite")
        self.follow("docs/guides/sql.md")

    def test_operations(self):
        """docs: every command in the guides for operators succeeds, and their configuration is valid"""
        text = "".join((harness.ROOT / "docs" / "guides" / name).read_text() for name in OPERATIONS)
        named = ["".join(found).strip().replace("TOPIC", "orders").replace("FILE", "node.json") for found in NAMED.findall(text)]
        named = [command for command in dict.fromkeys(named) if not re.search("dev|DIR", command)]
        self.assertGreater(len(named), 12)
        self.assertIn("pyralog why --deep", named)
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            Path(directory, "node.json").write_text(JSON.search(text).group(1))
            for command in (
                "pyralog dev --nodes=4",
                "pyralog topic create --partitions=4 orders",
                "pyralog topic create states",
                "until pyralog why; do sleep 0.2; done",
                *named,
            ):
                status, output = page.type(command)
                if command == "pyralog why --deep" and status == HAS_FINDINGS:
                    kinds = set(re.findall(r"^Advice: .* \[(\w+)\]$", output, re.M))
                    self.assertTrue(kinds and kinds <= BUSY_MACHINE and "The cluster is healthy" in output, output)
                else:
                    self.assertEqual(status, 0, f"$ {command}\n{output}")

    def test_first_steps(self):
        """docs: the commands in the README and the tables guide succeed"""
        text = (harness.ROOT / "README.md").read_text() + (harness.ROOT / "docs" / "guides" / "tables.md").read_text()
        named = re.findall(r"^    ((?:echo .*)?(?:pyralog|kcat).*)$", text, re.M) + re.findall(r"`(pyralog-sim -[^`]*)`", text)
        self.assertGreater(len(named), 5)
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            for command in ("pyralog dev", *named):
                status, output = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{output}")

    def test_readme_blocks(self):
        """docs: the README's C code appends a record, and its configuration is valid"""
        text = (harness.ROOT / "README.md").read_text()
        code = re.search(r"^```c\n(.*?)^```$", text, re.S | re.M).group(1)
        library = harness.program().parent.parent / "lib"
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Page(Path(directory))) as page:
            code = code.replace(str(FIRST_PORT), str(page.port))
            Path(directory, "readme.c").write_text(f"#include <pyralog.h>\n#include <stdio.h>\nint main(void) {{\n{code}}}\n")
            Path(directory, "node.json").write_text(JSON.search(text).group(1))
            for command in (
                "pyralog config check node.json",
                "pyralog dev",
                "pyralog topic create orders",
                f"cc -Wall -Werror readme.c -I{harness.ROOT}/include -L{library} -Wl,-rpath,{library} -lpyralog",
                "./a.out",
            ):
                status, output = page.type(command)
                self.assertEqual(status, 0, f"$ {command}\n{output}")
            self.assertRegex(output, r"^on the disks of [23] nodes\n$")

    def test_a_wrong_page(self):
        """docs: mismatched output is detected"""
        lines = ["topic orders", "…", "  copies …"]
        self.assertTrue(pattern(lines).fullmatch("topic orders\n a\n b\n copies 3; x\n"))
        self.assertFalse(pattern(lines).fullmatch("topic orders\n a\n"))
        self.assertFalse(pattern(["a", "b"]).fullmatch("a\n"))
