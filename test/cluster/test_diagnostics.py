# SPDX-License-Identifier: Apache-2.0
"""Tests the operator's diagnostic commands while nodes are killed or paused.

Covers cli/cluster/why.c, cli/cluster/reassignments.c, admin/health/diagnosis.c, admin/health/nodes.c,
admin/rates.c, cli/cluster/check.c, cli/cluster/transfer.c, cli/cluster/top.c, cli/cluster/top_render.c,
cli/common/terminal.c, cli/common/interrupt.c and monitor/host/memory_holders.c.
"""

import fcntl
import json
import os
import pathlib
import pty
import re
import select
import struct
import subprocess
import tempfile
import termios
import time
import unittest

import harness
import preload

PARALLEL_COUNT = 3  # See harness/run.py.
SECONDS_MAX = 120
WRONG = 4  # Exit status of a command that found a problem.


class Screen:
    """Runs a program in a pseudo-terminal, sends it keystrokes, and captures its output."""

    def __init__(self, words, rows, columns):
        self.keys, self.side = pty.openpty()
        self.resize(rows, columns)
        self.modes = termios.tcgetattr(self.side)
        self.process = subprocess.Popen(
            words,
            stdin=self.side,
            stdout=self.side,
            stderr=self.side,
            env={**os.environ, "TERM": "xterm"},
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        self.output = ""

    def resize(self, rows, columns):
        fcntl.ioctl(self.side, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def read(self, seconds):
        if select.select([self.keys], [], [], seconds)[0]:
            self.output += os.read(self.keys, 1 << 16).decode()

    def lines(self):
        """Return the lines of the last frame."""
        frames = self.output.split("\x1b[H")
        frame = frames[-1].split("\x1b[J")[0]
        return [re.sub(r"\x1b\[[0-9;]*[A-Za-z]", "", line).rstrip("\r") for line in frame.split("\n")]

    def wait_for(self, what, condition):
        deadline = time.monotonic() + SECONDS_MAX
        while not condition():
            self.read(0.1)
            if time.monotonic() > deadline:
                raise AssertionError(f"no {what} on the screen: {self.output!r}")

    def type(self, keys):
        os.write(self.keys, keys.encode())

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.keys)
        os.close(self.side)


class Diagnostics(unittest.TestCase):
    """Runs CLI commands against a three-node cluster."""

    def setUp(self):
        self.cluster = harness.Cluster(3)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.server = "--server=" + ",".join(str(node.client) for node in self.cluster.nodes.values())
        self.run_one("topic", "create", "--partitions=3", "orders")

    def run_one(self, *words, status=0):
        """Run a command, check that it exits with @status, and return its parsed JSON output."""
        process = subprocess.run(
            [harness.program(), *words, "--json", self.server], capture_output=True, text=True, check=False, timeout=SECONDS_MAX
        )
        self.assertEqual((process.stderr, process.returncode), ("", status), process.stdout)
        return json.loads(process.stdout)

    def findings(self, *words):
        """Return the set of finding kinds that `pyralog why` reports, and the findings as text."""
        process = subprocess.run(
            [harness.program(), "why", *words, "--json", self.server], capture_output=True, text=True, check=False, timeout=SECONDS_MAX
        )
        found = json.loads(process.stdout)
        self.assertEqual(process.returncode, 0 if found["is_healthy"] else WRONG, process.stderr)
        # A busy machine can cause these warnings.
        return {one["kind"] for one in found["findings"]} - {"cpu_short", "memory_paged"}, json.dumps(found["findings"])

    def wait_well(self):
        def is_healthy():
            process = subprocess.run([harness.program(), "why", self.server], check=False, capture_output=True, timeout=SECONDS_MAX)
            return process.returncode == 0

        harness.wait_for("a cluster that is well", is_healthy)

    def test_shell(self):
        """diagnostics: the shell completes topic names, and produce prints a receipt on Ctrl-C"""
        shell = Screen(["bash", "--norc", "--noprofile", "-i"], 24, 200)
        self.addCleanup(shell.close)
        directory = pathlib.Path(harness.program()).parent
        shell.type(f"PATH='{directory}':$PATH PS1='>'; source <(pyralog completion); echo rea''dy\n")
        shell.wait_for("shell", lambda: "ready" in shell.output)
        shell.type(f"echo pyralog; pyralog topic describe {self.server} or\t")
        shell.wait_for("topic", lambda: re.search(r" orders\s*$", shell.output))

        shell.type(f"\x15pyralog produce {self.server} --rate=1000 orders\n")
        shell.type("one\n")
        shell.wait_for("record", lambda: self.records() == 1)
        shell.type("tw\x03")
        shell.wait_for("receipt", lambda: re.search(r": 1 record, offset.*after line 1 of", shell.output, re.S))
        self.assertEqual(self.records(), 1)

    def records(self):
        """Return the number of readable records in the topic."""
        return len(
            subprocess.run(
                [harness.program(), "consume", self.server, "orders"], capture_output=True, text=True, check=True
            ).stdout.splitlines()
        )

    @harness.nightly
    def test_partitions_on_different_nodes(self):
        """diagnostics: one finding for partitions with different survivors names none of them"""
        self.run_one("topic", "create", "--partitions=6", "--replication-factor=2", "pairs")
        self.wait_well()

        self.cluster.kill(1)

        harness.wait_for("the finding", lambda: "only 1 replica of each is available" in self.findings("pairs")[1])

    @harness.nightly
    def test_node_failures(self):
        """diagnostics: failed nodes and their impact are reported until they recover"""
        self.wait_well()
        self.run_one("cluster", "check", "1")

        self.cluster.kill(1)
        kinds, text = self.findings("orders")
        self.assertIn("node_down", kinds)
        self.assertIn("Node 1 (", text)
        self.assertIn("its process is not running", text)
        self.run_one("cluster", "check", "1")
        self.assertFalse(self.run_one("cluster", "check", "2", status=WRONG)["nodes"][0]["is_safe"])

        self.cluster.pause(2)
        harness.wait_for("a partition without a leader", lambda: "no_leader" in self.findings("orders-0")[0])
        kinds, text = self.findings()
        self.assertIn("only node 3 is available", text)
        self.assertIn("Bring one of nodes 1 and 2 back", text)
        moves = self.run_one("cluster", "transfer", "--to=3", "orders-0", status=1)["moves"]
        self.assertEqual(moves[0]["error"], "the partition has no leader; see `pyralog why orders-0`")

        process = subprocess.run(
            [harness.program(), "consume", "--timeout=3s", f"--server={self.cluster.nodes[3].client}", "orders"],
            capture_output=True,
            text=True,
            check=False,
            timeout=SECONDS_MAX,
        )
        self.assertRegex(process.stderr, r"^pyralog: consume: orders-0 has no leader: are enough of its nodes up\?.*\n$")

        self.cluster.resume(2)
        self.cluster.health.follow_advice()
        self.cluster.wait_ready(1, 2, 3)

    def test_clock_is_off(self):
        """diagnostics: a clock that is a year ahead is reported and causes no data loss"""
        self.cluster.kill(3)
        preload.give(self.cluster.nodes[3], preload.CLOCK)
        self.cluster.launch(3)
        self.cluster.wait_ready(3)
        text = self.findings()[1]
        self.assertIn("The clock of node 3 is 365 days ahead of the other nodes.", text)
        self.assertIn("it has not made any records expire", text)
        self.run_one("cluster", "transfer", "--to=3", "orders-0")
        subprocess.run(
            [harness.program(), "produce", "-p0", self.server, "orders"],
            input="x\n",
            text=True,
            check=True,
            capture_output=True,
            timeout=SECONDS_MAX,
        )
        self.assertEqual(self.records(), 1)

    @harness.nightly
    def test_broken_link(self):
        """diagnostics: a broken link is reported once, with both nodes"""
        self.wait_well()
        self.cluster.network.between([1], [2], "cut")
        harness.wait_for("nodes that do not hear each other", lambda: "peer_unreachable" in self.findings()[0])
        self.assertEqual(self.findings()[1].count("Nodes 1 and 2 cannot reach each other"), 1)
        self.cluster.network.heal()
        self.wait_well()

    @harness.nightly
    def test_copies(self):
        """diagnostics: missing replicas and reassignments in progress are reported"""
        self.wait_well()
        self.cluster.stop(2)  # Startup quarantines unknown files, including those in a partition directory.
        data = self.cluster.nodes[2].data
        for place in data / "strange-0", data / "orders-1":
            place.mkdir(exist_ok=True)
            (place / "strange").write_text("?", encoding="utf-8")
        self.cluster.launch(2)
        self.wait_well()
        (self.cluster.nodes[3].data / "late-0").write_text("in the way", encoding="utf-8")
        self.run_one("topic", "create", "late")

        kinds, text = self.findings("late")

        self.assertEqual(kinds - {"link_slow"}, {"replica_missing"})  # On a busy machine, the proxy is slow.
        self.assertIn("Node 3 is missing its replica of late-0.", text)
        shown = subprocess.run(
            [harness.program(), "cluster", "status", self.server], capture_output=True, text=True, check=False, timeout=SECONDS_MAX
        ).stdout
        self.assertIn("  node 2: 1 file in quarantine/\n  node 2: 1 file in orders-1/quarantine/\n", shown)
        self.assertRegex(self.cluster.nodes[2].log.read_text(), r"quarantined.*/quarantine\b(.|\n)*'orders-1' has 1 file in its quarantine")

        for name in "late", "orders":  # These topics would block the removal of a node.
            self.run_one("topic", "delete", name)
        self.run_one("topic", "create", "--replicas=1", "lone")
        host = self.run_one("topic", "describe", "lone")["partitions"][0]["replicas"][0]["node"]
        for node in self.cluster.nodes.values():
            if node.number != host:
                (node.data / "lone-0").write_text("in the way", encoding="utf-8")
        with subprocess.Popen(
            [harness.program(), "cluster", "remove", str(host), self.server], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        ) as removal:
            self.addCleanup(removal.kill)
            harness.wait_for(
                "a partition on its way",
                lambda: any(one.get("leaving") == [host] for one in self.run_one("topic", "describe", "lone")["partitions"]),
            )
            removal.kill()
        for words in (["cluster", "status"], ["why", "lone"]):
            shown = subprocess.run(
                [harness.program(), *words, self.server], capture_output=True, text=True, check=False, timeout=SECONDS_MAX
            ).stdout
            self.assertRegex(
                shown,
                rf"reassignments in progress:\n  lone-0: from node {host} to node \d, "
                "which has no data yet\n",
            )

    def test_json(self):
        """diagnostics: concurrent topic changes succeed, and every JSON field is documented"""
        said = subprocess.run(
            [
                "bash",
                "-c",
                'for hours in {1..24}; do "$0" topic alter --retention-ms=${hours}h "$1" orders & done; wait',
                harness.program(),
                self.server,
            ],
            check=True,
            capture_output=True,
            timeout=SECONDS_MAX,
        )
        self.assertEqual(said.stderr, b"")
        page = (pathlib.Path(__file__).parents[2] / "docs" / "reference" / "json-output.md").read_text(encoding="utf-8")
        self.wait_well()
        subprocess.run(
            [harness.program(), "produce", "--header=a=b", self.server, "orders"],
            input="x\n",
            text=True,
            check=True,
            capture_output=True,
            timeout=SECONDS_MAX,
        )
        printed = [
            self.run_one(*words.split())
            for words in (
                "topic list",
                "topic describe orders",
                "cluster status",
                "cluster check",
                "cluster transfer --from=1",
                "cluster rebalance --dry-run",
                "why",
                "top",
                "consume orders",
                "consume --group=care orders",
                "group list",
                "group describe care",
                "group reset --to=start care orders-0",
            )
        ]
        names = set(re.findall(r'"(\w+)":', json.dumps(printed)))
        page += (pathlib.Path(__file__).parents[2] / "docs/reference/topic-configuration.md").read_text("utf-8")
        self.assertGreater(len(names), 40)
        self.assertEqual([name for name in sorted(names) if f"`{name}`" not in page], [])

    def test_top(self):
        """diagnostics: top fits the terminal, follows resizes, and restores the terminal on exit"""
        for key in "q", "\x03", None:  # None: SIGTERM.
            screen = Screen([harness.program(), "top", "--interval=200ms", self.server], 24, 80)
            self.addCleanup(screen.close)
            screen.wait_for("partition", lambda: any(line.startswith("orders-2 ") for line in screen.lines()))
            self.assertRegex("\n".join(screen.lines()), r"LARGEST HOLDER.*\n +1 +[\d.]+ MiB +[\d.]+ [MG]iB")
            self.assertLessEqual(len(screen.lines()), 24)
            self.assertLessEqual(max(len(line) for line in screen.lines()), 80)

            screen.resize(7, 40)
            screen.wait_for("small frame", lambda: "\x1b[7;1Hpress q to quit" in screen.output)
            self.assertEqual(len(screen.lines()), 6)
            self.assertEqual(max(len(line) for line in screen.lines()), 40)

            if key:
                screen.type(key)
            else:
                screen.process.terminate()
            screen.wait_for("end", lambda: screen.output.endswith("\x1b[?25h\x1b[?1049l"))
            self.assertEqual(screen.process.wait(SECONDS_MAX), 0)
            self.assertEqual(termios.tcgetattr(screen.side), screen.modes)

    def test_progress(self):
        """diagnostics: a long produce shows a progress bar and erases it at the end"""
        with tempfile.NamedTemporaryFile("w") as lines:
            lines.writelines(f"{number}\n" for number in range(3000))
            lines.flush()
            screen = Screen([harness.program(), "produce", "--rate=1000", self.server, "orders", lines.name], 24, 80)
            self.addCleanup(screen.close)
            screen.wait_for("bar", lambda: re.search(r"[0-9,]+ lines, .* lines/s \[#+ *\] 100%", screen.output))
            screen.wait_for("receipt", lambda: " records, offsets " in screen.output)
        self.assertEqual(screen.process.wait(SECONDS_MAX), 0)
        wiped = screen.output.rindex("\r\x1b[K")
        self.assertNotIn(" lines/s", screen.output[wiped:])
        self.assertNotIn(" records, offsets ", screen.output[:wiped])

    def test_leaders_move(self):
        """diagnostics: leadership can be transferred to a node and away from a node"""
        self.wait_well()
        self.run_one("cluster", "transfer", "--to=2", "orders")
        moves = self.run_one("cluster", "transfer", "--from=2")["moves"]
        self.assertEqual([move["log"] for move in moves], ["orders-0", "orders-1", "orders-2"])
        self.assertTrue(all(move["is_done"] and move["to"] != 2 for move in moves))
        self.run_one("cluster", "transfer", "--to=200", "orders-0", status=1)
