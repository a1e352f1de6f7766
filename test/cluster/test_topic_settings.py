# SPDX-License-Identifier: Apache-2.0
"""Sets, reads and resets every row of wire/topic_config.def through each front end.

The C and Python APIs get the same rows in bindings/python/tests/test_client.py, and the console in test_console.py.
"""

import json
import tempfile
import unittest
import urllib.request

import harness
from setting_rows import ROOT, ROWS, applies
from test_kafka_admin import OVERRIDE, Admin

# A table cannot have retention limits, so it takes two topics to cover all rows.
TABLE_ROWS = [row for row in ROWS if row.name.startswith(("pyralog.table", "cleanup.policy"))]
HALVES = {"table": TABLE_ROWS, "log": [row for row in ROWS if row not in TABLE_ROWS]}


def values_of(rows):
    return {row.name: row.value for row in rows}


class TopicSettings(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, {"topics.defaults.segment_ms": 60000}, with_proxy=False))
        cls.cluster.start()
        cls.kafka = cls.enterClassContext(Admin(cls.cluster.kafka_bootstrap))

    def cli(self, *words, status=0):
        done = self.cluster.type(*words)
        self.assertEqual(done.returncode, status, done.stderr)
        return done

    def http(self, method, path, body=None):
        request = urllib.request.Request(
            f"http://{self.cluster.nodes[1].http}/api/v1/{path}",
            body and json.dumps(body).encode(),
            {"Content-Type": "application/json"},
            method=method,
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return json.load(response)

    def check(self, topic, rows):
        """Check that HTTP, the CLI and Kafka's API show the same values, of which exactly @rows are set. Return them."""
        described = self.http("GET", f"topics/{topic}")
        values = described["configs"] | described["default_configs"]
        self.assertEqual(described["configs"], values_of(rows))
        self.assertEqual(described["configs_without_effect"], [row.name for row in rows if not applies(row, values)])
        self.assertEqual(
            self.cli("topic", "describe", "--settings", topic).stdout.splitlines(),
            [
                f"{row.name}={values[row.name]}{'' if row.name in described['configs'] else ' (default)'}"
                f"{'' if applies(row, values) else ' (no effect)'}"
                for row in ROWS
            ],
        )
        kafka = self.kafka.describe(topic)
        self.assertEqual({name: value for name, (value, source) in kafka.items() if source == OVERRIDE}, values_of(rows))
        self.assertLessEqual({name: value for name, (value, _) in kafka.items()}.items(), values.items())
        return values

    def test_size_limit_sets_the_segment_size(self):
        """retention.bytes takes effect without segment.bytes, also on an active segment that is already larger"""
        lines = ("x" * 9999 + "\n") * 100

        def produce_mb(topic, count):
            for _ in range(count):
                self.assertEqual(self.cluster.type("produce", topic, lines=lines).returncode, 0)

        def count_records(topic):
            (row,) = (row for row in self.cluster.nodes[1].status()["partitions"] if row["topic"] == topic)
            return row["end"] - row["start"]

        self.assertRegex(self.cli("topic", "create", "--retention-bytes=1", "tiny").stdout, "segment size +1.0 MiB")
        chosen = self.cli("topic", "create", "--retention-bytes=5MiB", "--segment-bytes=1GiB", "chosen")
        self.assertRegex(chosen.stdout, "segment size +1.0 GiB")
        self.cli("topic", "create", "--partitions=1", "limited")
        produce_mb("limited", 7)
        self.assertRegex(self.cli("topic", "alter", "--retention-bytes=4MiB", "limited").stdout, "segment size +1.0 MiB")
        produce_mb("limited", 7)
        harness.wait_for("a partition within its limit and a segment", lambda: count_records("limited") * 10000 <= 5 << 20)

    def test_sync_interval_summary(self):
        """the summary of a topic says where a long sync interval is shortened"""
        long = "--sync=batch", "--sync-interval-ms=10s"
        self.assertRegex(
            self.cli("topic", "create", *long, "slow").stdout, r"10.0 s\s+or, in a cluster, half the election timeout \(125 ms"
        )
        self.assertRegex(
            self.cli("topic", "create", *long, "--config=pyralog.table=true", "slow-table").stdout, r"10.0 s\s+or half the election"
        )
        self.assertNotIn("election", self.cli("topic", "create", "--sync=batch", "fast").stdout)

    def walk(self, prefix, create, reset, alter):
        self.cli("topic", "create", prefix)
        defaults = self.check(prefix, [])
        self.assertEqual(defaults["segment.ms"], "60000")
        for half, rows in HALVES.items():
            topic = f"{prefix}-{half}"
            create(topic, rows)
            self.check(topic, rows)
            reset(topic, rows)
            self.assertEqual(self.check(topic, []), defaults)
            alter(topic, rows)
            self.check(topic, rows)

    def walk_cli(self, prefix, word_for):
        def change(verb, topic, rows):
            done = self.cli("topic", verb, *map(word_for, rows), topic)
            described = self.http("GET", f"topics/{topic}")
            values = described["configs"] | described["default_configs"]
            for row in rows:
                self.assertEqual(f" {row.name} has no effect" in done.stderr, not applies(row, values), row.name)
                self.assertEqual(f" {row.name}={row.value} (no effect)" in done.stdout, not applies(row, values), row.name)

        self.walk(
            prefix,
            lambda topic, rows: change("create", topic, rows),
            lambda topic, rows: self.cli("topic", "alter", *(f"--reset={row.name}" for row in rows), topic),
            lambda topic, rows: change("alter", topic, rows),
        )

    def test_changed_default(self):
        """`config set`, `config unset` and `topic restore` name the topics that follow a default"""

        def affected(*words):
            rows = json.loads(self.cli(*words, "--json").stdout)["affected_topics"]
            return [(row["topic"], row["setting"], row["may_delete_records"]) for row in rows if row["topic"].startswith("heir")]

        self.cli("topic", "create", "heir")
        self.cli("topic", "create", "heir-own", "--retention-ms=30d")
        self.cli("topic", "create", "heir-compacted", "--compact")
        self.cli("topic", "create", "heir-deleted")
        self.cli("topic", "delete", "heir-deleted")
        self.assertEqual(affected("config", "set", "log.retention.ms=604800000"), [("heir", "retention.ms", True)])
        self.assertEqual(affected("topic", "restore", "heir-deleted"), [("heir-deleted", "retention.ms", True)])
        self.assertEqual(
            affected("config", "unset", "topics.defaults.retention_ms"),
            [("heir", "retention.ms", False), ("heir-deleted", "retention.ms", False)],
        )
        self.assertIn(("heir", "pyralog.sync", False), affected("config", "set", "topics.defaults.sync=always"))
        self.cli("config", "unset", "topics.defaults.sync")
        self.cli("topic", "create", "heir-bounded", "--compact", "--config=max.compaction.lag.ms=1000")
        lag = "topics.defaults.min_compaction_lag_ms"
        self.assertEqual(affected("config", "set", f"{lag}=2000"), [("heir-compacted", "min.compaction.lag.ms", False)])
        self.cli("config", "unset", lag)

    def test_cli(self):
        """topic settings: every row works with --config, --reset and its own option"""
        self.walk_cli("config", lambda row: f"--config={row.name}={row.value}")
        self.walk_cli("option", lambda row: row.option or f"--config={row.name}={row.value}")
        for word, problem in (
            ("--config=retention.ms", "NAME=VALUE"),
            ("--reset=retention", "unknown topic setting"),
            ("--retention-ms=0", "--retention-ms"),
            ("--sync=never", "always|batch|os"),
        ):
            self.assertIn(problem, self.cli("topic", "alter", word, "config", status=2).stderr)

    def test_contradictions(self):
        """topic settings: the CLI refuses an option that contradicts --config, and accepts one that agrees"""
        self.cli("topic", "create", "both")
        for option, name, other, same in (
            ("--retention-ms=1s", "retention.ms", "1", "1000"),
            ("--min-cleanable-dirty-ratio=0.5", "min.cleanable.dirty.ratio", "0.4", "0.5"),
            ("--compact", "cleanup.policy", "delete", "compact"),
            ("--table", "pyralog.table", "false", "true"),
            ("--table-indexes=a:text", "pyralog.table.indexes", "b:text", "a:text"),
        ):
            for verb in "create", "alter":
                self.assertIn("different values", self.cli("topic", verb, option, f"--config={name}={other}", "both", status=2).stderr)
            self.cli("topic", "alter", option, f"--config={name}={same}", "both")
        self.assertIn("different values", self.cli("topic", "alter", "--sync=os", "--reset=pyralog.sync", "both", status=2).stderr)
        done = self.cli("topic", "alter", "--no-table", "--keep-all", "--config=retention.ms=1000", "both")
        self.assertIn("min.cleanable.dirty.ratio has no effect without cleanup.policy=compact", done.stderr)

    def test_http(self):
        """topic settings: every row works over HTTP"""
        self.walk(
            "http",
            lambda topic, rows: self.http("POST", "topics", {"topic": topic, "configs": values_of(rows)}),
            lambda topic, rows: self.http("PATCH", f"topics/{topic}", {"configs": {row.name: None for row in rows}}),
            lambda topic, rows: self.http("PATCH", f"topics/{topic}", {"configs": values_of(rows)}),
        )

    def test_kafka(self):
        """topic settings: every row works with Kafka's APIs"""

        def reset(topic, _):
            self.kafka.alter(topic, {})
            self.cli("topic", "alter", "--reset=pyralog.migration.source", topic)  # Only a request that names it resets it.

        self.walk(
            "kafka",
            lambda topic, rows: self.kafka.create(topic, values_of(rows)),
            reset,
            lambda topic, rows: self.kafka.alter(topic, values_of(rows)),
        )

    def test_backup(self):
        """topic settings: every row survives a backup"""
        for half, rows in HALVES.items():
            topic = f"backup-{half}"
            rows = [row for row in rows if row.name != "pyralog.migration.source"]  # A backup leaves it out.
            self.kafka.create(topic, values_of(rows))
            before = self.check(topic, rows)
            with tempfile.TemporaryDirectory() as directory:
                self.cli("backup", "create", f"--topic={topic}", directory)
                self.cli("topic", "delete", topic)
                self.cli("backup", "restore", f"--topic={topic}", directory)
            # A restored quorum that is a majority counts as the default, and segment.ms always counts as set.
            restored = [
                row._replace(value=before[row.name])
                for row in ROWS
                if row.name == "segment.ms" or (row in rows and not row.name.endswith(".quorum"))
            ]
            self.assertEqual(self.check(topic, restored), before)

    def test_disabled_retention(self):
        """topic settings: a retention limit that the cleanup policy disables says so, and the CLI does not revive it"""
        self.kafka.create("compacted", {"cleanup.policy": "compact", "retention.ms": 5})
        self.assertEqual(self.http("GET", "topics/compacted")["configs_without_effect"], ["retention.ms"])
        self.assertIn("retention     unlimited", self.cli("topic", "alter", "--cleanup-policy=delete", "compacted").stdout)

    def test_documentation(self):
        """topic settings: OpenAPI and the reference page list every row, and say which have no effect"""
        schemas = self.http("GET", "openapi.json")["components"]["schemas"]["TopicConfigs"]["properties"]
        effective, ignored = (ROOT / "docs/reference/topic-configuration.md").read_text().split("## Settings that have no effect")
        self.assertEqual(
            {name: not schema["description"].startswith("Has no effect") for name, schema in schemas.items()},
            {row.name: row.has_effect for row in ROWS},
        )
        for row in ROWS:
            self.assertIn(f"\n| `{row.name}` |", effective if row.has_effect else ignored)
