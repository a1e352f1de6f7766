# SPDX-License-Identifier: Apache-2.0
"""The commands that destroy something: their previews, their question on a terminal, and the commands that undo them.

Covers cli/common/confirm.c, admin/group_reset.c and group/host/reset_log.c.
"""

import json
import os
import pty
import subprocess
import unittest

import harness
import kafka_raw
import rdkafka


class Confirm(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, {"storage.shards": 1, "log.level": "info"}, with_proxy=False))
        cls.cluster.start()

    def setUp(self):
        """Each test has a topic with ten records in each of three partitions."""
        self.topic = self.id().rsplit(".", 1)[-1]
        self.ok("topic", "create", "--partitions=3", self.topic)
        for partition in range(3):
            self.ok("produce", f"--partition={partition}", self.topic, lines="job\n" * 10)

    def on_group(self, *words):
        """Run `pyralog group`. The harness would add its options after a "--" in @words."""
        program, *options = self.cluster.command()
        return subprocess.run([program, *options, "group", *words], input="", capture_output=True, text=True, check=False)

    def ok(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def offsets(self, group):
        done = self.on_group("describe", "--json", "--", group)
        return [row["offset"] for row in json.loads(done.stdout)["partitions"] if row["offset"] >= 0] if done.returncode == 0 else None

    def undo(self, output):
        """Run the undo commands in @output as a user would, in a shell that does not know the cluster."""
        commands = [line for line in output.split("To undo", 1)[1].splitlines() if line.startswith("  pyralog ")]
        self.assertTrue(commands)
        path = f"{harness.program().parent}:{os.environ['PATH']}"
        subprocess.run(["bash", "-ec", "\n".join(commands)], env={"PATH": path}, stdout=subprocess.DEVNULL, check=True)

    def on_terminal(self, answer, *words):
        """Run a command whose stdin and stderr are a terminal. Return its exit status, and what the terminal shows."""
        controller, terminal = pty.openpty()
        with open(controller, "r+b", buffering=0) as screen:
            screen.write(answer.encode())
            done = subprocess.run(self.cluster.command(*words), stdin=terminal, stderr=terminal, stdout=subprocess.DEVNULL, check=False)
            os.write(terminal, b"END")
            shown = b""
            while not shown.endswith(b"END"):
                shown += screen.read(4096)
            os.close(terminal)
        return done.returncode, shown.decode()

    def test_reset(self):
        """a reset needs a position, accepts relative ones, is logged, and can be undone"""
        topic, group = self.topic, "-it's\ta $group"

        def reset(to, name=topic):
            return self.on_group("reset", *([f"--to={to}"] if to else []), "--", group, name)

        self.undo(reset("3").stdout)
        self.assertIsNone(self.offsets(group))
        reset("0:4,2:10")
        for to, name, text in (
            (None, topic, "missing --to"),
            ("+1", topic, "choose one partition"),
            ("-1", topic, f"has none in {topic}-1"),
            ("+1", f"{topic}-2", "nothing to skip"),
            ("+7", f"{topic}-0", "ends at offset 10"),
            ("+1h", f"{topic}-0", "invalid relative position"),
            ("0:1,3:1", topic, "partition 3 does not exist"),
            ("0:1,2", topic, "'2' is not PARTITION:OFFSET"),
        ):
            self.assertIn(text, reset(to, name).stderr)
        for to, name, offsets in ("+1", f"{topic}-0", [5, 10]), ("-7", f"{topic}-0", [0, 10]), ("start", topic, [0, 0, 0]):
            output = reset(to, name).stdout
            self.assertRegex(output, rf"{topic}-0 +4 +{offsets[0]} ")
            self.assertEqual(self.offsets(group), offsets)
            self.undo(output)
            self.assertEqual(self.offsets(group), [4, 10])
        self.undo(self.on_group("delete", "--", group).stdout)
        self.assertEqual(self.offsets(group), [4, 10])
        for line in "offsets 0:4,1:none,2:10 are reset to 0:0,1:0,2:0 by", "offsets 0:4,1:none,2:10 are deleted by":
            harness.wait_for("the log line", lambda line=line: line in self.cluster.nodes[1].log.read_text())

    def test_skip_after_gap(self):
        """+1 skips the group's next record, even if the committed offset has none, and -1 never moves forward"""
        name = f"{self.topic}-0"
        self.ok("group", "reset", "--to=2", "late", name)
        self.ok("topic", "trim", "--before=6", name)
        self.assertIn("before offset 6 were deleted", self.on_group("reset", "--to=-1", "late", name).stderr)
        row = json.loads(self.ok("group", "reset", "--json", "--to=+1", "late", name))
        self.assertEqual(row, {"log": name, "offset": 7, "old_offset": 2})

    def test_question(self):
        """on a terminal, only a yes makes the change"""
        self.ok("group", "reset", "--to=4", "asked", self.topic)
        for answer, options, status, offset in ("\n", [], 1, 4), ("no\n", [], 1, 4), ("y\n", [], 0, 5), ("", ["--yes"], 0, 6):
            result, shown = self.on_terminal(answer, "group", "reset", "--to=+1", *options, "asked", f"{self.topic}-1")
            self.assertEqual((result, self.offsets("asked")), (status, [4, offset, 4]), shown)
            self.assertEqual("OLD OFFSET" in shown and "Continue?" in shown, not options, shown)

    def test_group_in_use(self):
        """a dry run shows the offsets of a group that has members, and fails as the change would"""
        with subprocess.Popen(self.cluster.command("consume", "--group=busy", "--follow", self.topic), stdout=subprocess.PIPE) as member:
            member.stdout.readline()
            runs = [self.on_group(*words, "--dry-run") for words in (["reset", "--to=1", "busy", self.topic], ["delete", "busy"])]
            member.terminate()
        for run in runs:
            self.assertEqual((run.returncode != 0, f"{self.topic}-2" in run.stdout, "members" in run.stderr), (True,) * 3, run.stderr)

    def test_reused_name(self):
        """a deletion and its undo apply to the topic that was shown, even if another one has taken its name"""
        controller, terminal = pty.openpty()
        self.addCleanup(os.close, terminal)
        command = self.cluster.command("topic", "delete", self.topic)
        with subprocess.Popen(command, stdin=terminal, stderr=terminal) as waiting, open(controller, "r+b", buffering=0) as screen:
            shown = b""
            while b"Continue?" not in shown:
                shown += screen.read(4096)
            first = self.ok("topic", "delete", self.topic)
            self.ok("topic", "create", self.topic)
            screen.write(b"y\n")
            self.assertEqual(waiting.wait(), 1)
        self.ok("topic", "delete", self.topic)
        self.undo(first)
        self.assertEqual(self.ok("consume", self.topic), "job\n" * 30)

    def test_all_commands(self):
        """each command has a dry run that fails if the change would, can be declined, and prints an undo that works if there is one"""
        topic = self.topic
        self.ok("group", "reset", "--to=4", "kept", topic)
        self.ok("kv", "create", "--table-indexes=city:text", "people")
        self.ok("acl", "add", "--consumer", "--prefix", "--deny", "--host=10.0.0.1", "--topic=a b", "--group=*", "bob")
        self.ok("user", "token", "create", "bob", "ci")
        schema = self.cluster.directory / "order.avsc"
        schema.write_text('"string"')
        self.ok("schema", "register", "order", schema)
        with kafka_raw.Connection(self.cluster.nodes[1].kafka_address) as kafka:
            kafka.call("find_coordinator", key_type=1, coordinator_keys=["job"])
            request = {"transactional_id": "job", "transaction_timeout_ms": 60000, "producer_id": -1, "producer_epoch": -1}
            harness.wait_for("a transactional id", lambda: kafka.call("init_producer_id", 4, **request)["error_code"] == 0)
        producer = self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "open", {}))
        self.ok("topic", "create", "held")
        producer.begin()
        producer.produce("held", b"", partition=0)
        harness.wait_for("an open transaction", lambda: "no open" not in self.ok("txn", "list"))

        def state():
            described = json.loads(self.ok("topic", "describe", "--json", topic))
            lists = "acl list", "user list", "config list", "schema list", "user state --address " + harness.HOST
            indexes = json.loads(self.ok("topic", "describe", "--json", "people"))["configs"]
            return described["configs"], described["records"], indexes, self.offsets("kept"), [self.ok(*one.split()) for one in lists]

        before = state()
        for command, text, has_undo in (
            (f"topic trim --before=end {topic}", "up to 30 records", False),
            (f"topic accept-loss {topic}", "cannot be undone", False),
            (f"topic alter --retention-ms=7d {topic}", "retention.ms: from -1 to", True),
            (f"topic alter --partitions=5 {topic}", "partitions: from 3 to 5", False),
            ("topic alter --table-indexes=age:number people", "from city:text to age:number", True),
            (f"topic delete {topic}", "with 30 records", True),
            ("config set topics.defaults.retention_ms=7d", "every topic", True),
            ("group delete kept", f"{topic}-2", True),
            ("kv drop-index --index=city people", "'city'", True),
            ("acl remove --prefix --deny --host=10.0.0.1 --group=* bob", "removes 1 ACL", True),
            ("user delete bob", "10.0.0.1", False),
            ("user token delete bob ci", "'ci'", False),
            (f"user purge --address {harness.HOST}", "kept", False),
            ("schema delete order", "all versions", False),
            ("txn abort open", "fences", False),
            ("txn delete job", "must restart", False),
        ):
            with self.subTest(command):
                words = command.split()
                self.assertRegex(" ".join(self.ok(*words, "--dry-run").split()), rf"{text}.*Nothing was changed\.$")
                status, shown = self.on_terminal("n\n", *words)
                self.assertEqual((status, "canceled" in shown), (1, True), shown)
                if has_undo:
                    self.undo(self.ok(*words))
        for command in (
            "topic trim --before=end people",
            f"topic trim --before=11 {topic}-0",
            f"topic alter --partitions=2 {topic}",
            "topic delete __schemas",
            "config set topics.defaults.sync=sometimes",
            "user token delete bob missing",
            "schema delete --permanent order",
            "schema delete --version=2 order",
            "txn abort job",
            "txn delete open",
        ):
            with self.subTest(command):
                dry, real = (self.cluster.type(*command.split(), option) for option in ("--dry-run", "--yes"))
                self.assertNotEqual(real.returncode, 0)
                self.assertEqual((dry.returncode, dry.stderr), (real.returncode, real.stderr))
        harness.wait_for("the earlier state", lambda: state() == before)
