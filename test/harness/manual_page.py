# SPDX-License-Identifier: Apache-2.0
"""Runs the commands on a page of the documentation.

The `console` blocks of a page run in order in an empty directory. A line that starts with "$ " is a command that
must succeed, and the following lines are its expected output. "…" matches any text, or any number of lines if it
is alone on its line.

`pyralog dev` keeps running until the end of the page. It uses free ports, which are mapped to the ports shown on
the page.
"""

import contextlib
import os
import re
import subprocess

import harness

BLOCK = re.compile(r"^```console\n(.*?)^```$", re.S | re.M)
SECONDS_MAX = 120
FIRST_PORT = 9192  # The port shown in the documentation.
KAFKA_PORT = 9092  # Likewise, for Kafka clients.
PORTS = 40  # Enough for a four-node development cluster.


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


def downloads(page):
    """Return whether @page installs packages, so that only `--interop` can run it."""
    return any("pip install" in command for command, _ in steps(page))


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
        self.directory, self.dev, self.seconds_max = directory, None, SECONDS_MAX
        self.ports = free_ports()
        self.port = self.ports[0].number
        self.environment = {
            **os.environ,
            "PYRALOG_SERVER": f"{harness.HOST}:{self.port}",
            "API": f"http://{harness.HOST}:{self.port + 2}/api/v1",  # As the guide to the HTTP API sets it.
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

    def actual(self, text):
        """Replace the documented ports in @text with the actual ones."""
        text = text.replace(f"{harness.HOST}:{FIRST_PORT}", f"{harness.HOST}:{self.port}")
        return re.sub(rf"(localhost|{harness.HOST}):{KAFKA_PORT}", f"{harness.HOST}:{self.port + 3}", text)

    def use_clone(self):
        """Let the commands find the clone's bindings and examples, and the library as if it were installed."""
        build = harness.program().parents[2]
        for name in "bindings", "examples":
            (self.directory / name).symlink_to(harness.ROOT / name)
        self.environment |= {
            "PKG_CONFIG_PATH": str(build / "meson-uninstalled"),
            "CPATH": str(harness.ROOT / "include"),
            "LIBRARY_PATH": str(build / "src" / "lib"),
            "LD_LIBRARY_PATH": str(build / "src" / "lib"),
        }

    def prepare(self, *commands):
        """Run @commands, which the page does not show."""
        for command in commands:
            status, output = self.type(command)
            assert status == 0, f"$ {command}\n{output}"

    def follow(self, text, failing=()):
        """Run the commands of the page @text and check their output. Those in @failing must fail, and the others succeed."""
        assert steps(text), "the page has no command"
        for command, expected in steps(text):
            status, output = self.type(command)
            assert (status != 0) == (command in failing), f"$ {command}\n{output}exit status {status}"
            assert pattern(expected).fullmatch(narrow(output)), f"$ {command}\n{output}"

    def type(self, command):
        """Run @command and return its status and what it printed."""
        command = self.actual(command)
        if not command.startswith("pyralog dev"):
            done = subprocess.run(
                ["bash", "-o", "pipefail", "-c", command],
                cwd=self.directory,
                env=self.environment,
                text=True,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=self.seconds_max,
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
