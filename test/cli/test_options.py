# SPDX-License-Identifier: Apache-2.0
"""Options that users know from Kafka's tools, kcat and rpk, against a real node; and shell completion.

Covers cli/common/completion.c.
"""

import base64
import json
import pathlib
import shutil
import subprocess
import tempfile
import unittest

import harness

SECONDS_MAX = 120


def execute(*words, stdin=b""):
    return subprocess.run(words, input=stdin, capture_output=True, check=False, timeout=SECONDS_MAX)


class NodeCase(unittest.TestCase):
    """One node for all tests of a class. Each test has a topic of its own."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(1)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.address = str(cls.cluster.nodes[1].client)

    def setUp(self):
        self.topic = self.id().rsplit(".", 1)[-1]
        self.ok("topic", "create", self.topic)

    def ok(self, *words, stdin=b""):
        """Run a command that must succeed, and return its output."""
        process = execute(harness.program(), *words, "--server", self.address, stdin=stdin)
        self.assertEqual((process.stderr, process.returncode), (b"", 0))
        return process.stdout

    def refused(self, *words):
        """Run a command that must fail with a usage error, and return the message."""
        process = execute(harness.program(), *words, "--server", self.address)
        self.assertEqual(process.returncode, 2, process.stderr)
        return process.stderr.decode()

    def produce(self, stdin, *words):
        return self.ok("produce", self.topic, *words, stdin=stdin)

    def consume(self, *words):
        return self.ok("consume", self.topic, *words)

    def records(self):
        return [json.loads(line) for line in self.consume("--json").splitlines()]


class Options(NodeCase):
    def test_spread(self):
        """produce: short runs without a key do not all write to one partition"""
        self.ok("topic", "alter", "--partitions=8", self.topic)
        partitions = {json.loads(self.produce(b"x\n", "--json"))["partition"] for _ in range(12)}
        self.assertGreater(len(partitions), 1)  # Fails by chance once in 8 ** 11 runs.

    def test_member_without_partitions(self):
        """consume: without --follow, a group member that gets no partition exits"""
        self.produce(b"x\n")
        with subprocess.Popen(self.cluster.command("consume", "--follow", "-G", "spare", self.topic), stdout=subprocess.PIPE) as owner:
            try:
                self.assertEqual(owner.stdout.readline(), b"x\n")
                self.assertEqual(self.consume("-G", "spare"), b"")
            finally:
                owner.terminate()

    def test_tombstone(self):
        """produce: an empty value is null with -Z, and only then"""
        self.produce(b"a:\n", "-K:")
        self.produce(b"b:\nc:1\n", "-K:", "-Z")
        self.produce(b"\n", "-k", "d", "--tombstone")
        self.assertEqual([(record["key"], record["value"]) for record in self.records()], [("a", ""), ("b", None), ("c", "1"), ("d", None)])

    def test_delimiters(self):
        """produce, consume: delimiters may have escapes, NUL bytes and several bytes"""
        self.produce(b"a\t1\n2\0b\t3", "-K", r"\t", "-D", r"\0")
        self.produce(b"x|y||z||", "-D", r"|\x7c")
        self.assertEqual(self.consume("-K", r"\x3d", "-D", r"\r\n"), b"a=1\n2\r\nb=3\r\nx|y\r\nz\r\n")
        self.assertIn(r"--delimiter: unknown escape '\q'", self.refused("produce", "-D", r"\q", self.topic))
        self.assertIn("longer than 64 bytes", self.refused("produce", "-D", "x" * 65, self.topic))

    def test_whole_file(self):
        """produce: --whole-file makes one record of each file, byte for byte"""
        content = bytes(range(256)) * 2000  # Takes several reads.
        with tempfile.NamedTemporaryFile() as file:
            file.write(content)
            file.flush()
            self.produce(b"a\nb\n", "--whole-file", file.name, "/dev/null", "-")
        self.assertEqual(self.consume("--raw", "-f", "%S "), b"512000 0 4 ")  # It starts like a record with a schema.
        self.assertEqual(self.consume("--raw", "-f", "%s"), content + b"a\nb\n")

    def test_json_binary(self):
        """consume: --json prints bytes that are not text as base64, and says so"""
        values = [b"\xff", b"a\xc3", b"\xfb\xef\xbe", b"\xed\xa0\x80\0", b"a\0"]
        self.produce(b"\n".join([*values, "é\t".encode()]), "-k", b"\xfe", "-H", b"\xfd=\xfc")
        *binary, text = self.records()
        self.assertEqual(
            [(record["value"], record.get("value_encoding")) for record in binary],
            [(base64.b64encode(value).decode(), "base64") for value in values],
        )
        self.assertEqual((text["value"], text.get("value_encoding")), ("é\t", None))
        self.assertEqual((text["key"], text["key_encoding"]), ("/g==", "base64"))
        self.assertEqual(text["headers"], [{"key": "/Q==", "key_encoding": "base64", "value": "/A==", "value_encoding": "base64"}])

    def test_acks(self):
        """produce: the receipt claims no more than --acks waited for"""
        durable = [json.loads(self.produce(b"x\n", "--acks", acks, "--json"))["replicas_durable"] for acks in ("all", "-1", "1")]
        self.assertEqual(durable, [1, 1, 0])
        self.assertEqual(self.produce(b"x\n", "--acks=0"), b"test_acks-0: 1 record sent, not acknowledged\n")
        self.assertIs(json.loads(self.produce(b"x\n", "--acks=0", "--json"))["acknowledged"], False)

    def test_acks_0_flushes(self):
        """produce: with --acks=0, everything is sent before the program exits"""
        with tempfile.NamedTemporaryFile() as file:
            file.write((b"x" * 9999 + b"\n") * 2000 + b"last\n")
            file.flush()
            self.produce(b"", "--acks=0", file.name)
        harness.wait_for("the last record", lambda: self.consume("--last=1") == b"last\n", 30)

    def test_offsets(self):
        """consume: -o beginning, end and -N, and --from-beginning"""
        self.produce(b"a\nb\nc\n")
        for words, output in (
            (["-o", "beginning"], b"a\nb\nc\n"),
            (["--from-beginning"], b"a\nb\nc\n"),
            (["-o", "end"], b""),
            (["-o", "-2"], b"b\nc\n"),
            (["--offset=-9"], b"a\nb\nc\n"),
        ):
            self.assertEqual(self.consume(*words), output, words)
        self.assertIn("only one of", self.refused("consume", "--from-beginning", "-o", "end", self.topic))

    def test_create(self):
        """topic create: -p, -r, --replication-factor, 7d, 1GB and --if-not-exists"""
        topic = json.loads(
            self.ok(
                "topic", "create", "-p", "3", "-r", "1", "--retention-ms=7d", "--retention-bytes=1GB", "--if-not-exists", "--json", "new"
            )
        )
        self.assertEqual((topic["partition_count"], topic["retention_ms"], topic["retention_bytes"]), (3, 7 * 86400000, 10**9))
        again = json.loads(self.ok("topic", "create", "-p", "5", "--if-not-exists", "--json", "new"))
        self.assertEqual((again["id"], again["partition_count"]), (topic["id"], 3))
        self.assertIn("2 replicas", self.refused("topic", "create", "--replication-factor", "2", "--if-not-exists", "x"))

    def test_server_first(self):
        """pyralog: every spelling of --server works before and after the command; ls means list"""

        def names(output):  # The sizes may still change.
            return [line.split()[0] for line in output.splitlines()]

        expected = names(self.ok("topic", "list"))
        for server in (
            ["-b", self.address],
            ["-b" + self.address],
            ["--server", self.address],
            ["--timeout=1m", "--brokers=" + self.address],
            ["--bootstrap-server", self.address],
        ):
            self.assertEqual(names(execute(harness.program(), *server, "topic", "ls").stdout), expected, server)
            self.assertEqual(names(execute(harness.program(), "topic", "ls", *server).stdout), expected, server)
        self.assertEqual(execute(harness.program(), "--server").returncode, 2)

    def test_internal_topics(self):
        """listings: internal topics appear only with --internal"""
        self.consume("--group=billing")  # Creates __offsets.
        self.ok("topic", "describe", "__offsets")

        def is_healthy():  # An unhealthy partition is reported even if it is internal.
            return b"__offsets" not in self.ok("cluster", "status")

        harness.wait_for("a status without __offsets", is_healthy, 30)
        for words in (["topic", "list"], ["cluster", "status"], ["top", "--once", "--interval=100ms"]):
            self.assertNotIn(b"__offsets", self.ok(*words), words)
            self.assertNotIn("__offsets", json.dumps(json.loads(self.ok(*words, "--json"))), words)
            self.assertIn(b"__offsets", self.ok(*words, "--internal"), words)
            self.assertIn(b"__offsets", self.ok(*words, "-i", "--json"), words)


class Compression(NodeCase):
    """A node of its own, so that its byte counter covers only this test."""

    def test_lz4(self):
        """produce: -z lz4 sends fewer bytes, and consume prints the same records"""
        lines = b"the same line again and again\n" * 4000
        self.produce(lines, "-z", "lz4")
        self.assertEqual(self.consume(), lines)

        def counters():
            return self.cluster.nodes[1].status()["requests"]["produce"]

        harness.wait_for("the record count", lambda: counters()["records"] >= 4000)
        self.assertLess(counters()["bytes"], len(lines) // 2)
        self.assertIn("none, lz4 or auto", self.refused("produce", "-z", "zstd", self.topic))


class Completion(unittest.TestCase):
    """The scripts that the build generates and installs."""

    def test_scripts(self):
        """completion: each program's generated scripts offer its options"""
        directory = pathlib.Path(harness.program()).parent / "completion"
        for line, option in (
            ("pyralog produce --whole", "--whole-file"),
            ("pyralog-load --vers", "--version"),
            ("pyralog-sim --seeds", "--seeds="),
        ):
            words = line.split()
            script = (
                f'source "$0"; COMP_WORDS=({line}); COMP_CWORD={len(words) - 1}; '
                f'$(complete -p {words[0]} | cut -d" " -f3); echo "${{COMPREPLY[@]}}"'
            )
            self.assertIn(option, execute("bash", "-c", script, directory / words[0]).stdout.decode().split())
            zsh = directory / f"_{words[0]}"
            self.assertTrue(zsh.read_text().startswith(f"#compdef {words[0]}\n"))
            self.assertIn(f"'{option}[", zsh.read_text())
            if shutil.which("zsh"):
                self.assertEqual(execute("zsh", "-n", zsh).returncode, 0)
