# SPDX-License-Identifier: Apache-2.0
"""Tests compacted topics on real nodes: consumers and backups behind purged markers and tombstones."""

import json
import unittest

import clients
import harness
import rdkafka
import wire
from life_workloads import command, flush

SECONDS_MAX = 120
SEGMENT_BYTES = 32 << 10
SETTINGS = {"cleanup.policy": "compact", "segment.bytes": SEGMENT_BYTES, "delete.retention.ms": 100}
KEYS = 20


class Compaction(unittest.TestCase):
    """Runs a three-node cluster with small segments."""

    def setUp(self):
        self.cluster = harness.Cluster(3, {"storage.segment_config.max_size": SEGMENT_BYTES}, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.state = {}  # Maps each live key to its offset and value.

    def call(self, topic, number, kind, payload=b"", **fields):
        """Send a request to the leader of a partition until it succeeds, and return the response."""

        def attempt():
            try:
                row = clients.find_partition(self.cluster, topic, number)
                with self.cluster.connect(row["leader"]) as client:
                    client.partition(topic, number)
                    return client.call(kind, payload, log=row["log"], **fields)
            except (OSError, wire.WireError):
                return None

        return harness.wait_for(f"{kind} succeeds", attempt, SECONDS_MAX)[0]

    def write(self, records):
        """Append {key: value} as one batch. A value of None deletes its key."""
        receipt = self.call(
            "states",
            0,
            "PRODUCE",
            wire.batch_of(list(records.items()), (-1, -1, -1)),
            acks=clients.ACKS_ALL,
            timeout_ms=30000,
            token=-1,
            expected_end=-1,
        )
        for offset, (key, value) in enumerate(records.items(), receipt["offset"]):
            self.state[key.decode()] = value and (offset, value.decode())
        self.state = {key: row for key, row in self.state.items() if row}

    def files_have(self, number, text):
        try:
            return any(text in path.read_bytes() for path in (self.cluster.nodes[number].data / "states-0").glob("*.log"))
        except FileNotFoundError:  # Compaction has just replaced the file.
            return True

    def delete_until_purged(self, key, nodes):
        """Delete @key, and overwrite other keys until @nodes have neither its record nor its tombstone."""

        def is_purged():
            self.write({b"hot%d" % number: b"%d" % len(self.state) * 500 for number in range(KEYS)})
            return not any(self.files_have(number, key) for number in nodes)

        self.write({key: None})
        harness.wait_for("the tombstone is purged", is_purged, SECONDS_MAX)

    def check_leader(self, number):
        """Make node @number the leader, and check that a consumer gets the expected keys at their offsets."""

        def leads():
            self.call("states", 0, "LEADER_MOVE", node=number)
            return clients.find_partition(self.cluster, "states", 0)["leader"] == number

        harness.wait_for("all replicas are in sync", lambda: self.cluster.type("cluster", "check").returncode == 0, SECONDS_MAX)
        harness.wait_for(f"node {number} leads", leads, SECONDS_MAX)
        done = self.cluster.type("consume", "--json", "states")
        self.assertEqual(done.returncode, 0, done.stderr)
        records = [json.loads(line) for line in done.stdout.splitlines()]
        offsets = [record["offset"] for record in records]
        self.assertEqual(offsets, sorted(set(offsets)))
        self.assertEqual({record["key"]: (record["offset"], record["value"]) for record in records}, self.state)

    def test_purged_markers(self):
        """compaction: purged markers stop no lagging consumer or backup, also after a copy and a restart"""

        def is_purged():
            self.write({b"hot": b"x" * 10_000})
            return all(self.files_have(number, b"later") and not self.files_have(number, b"pyr.txn") for number in (1, 2))

        clients.create_topic(self.cluster, "states", 1, SETTINGS)
        self.write({b"kept": b"1", b"victim": b"1"})
        backup = f"backup create -t states {self.cluster.directory / 'backup'}"
        command(self.cluster, backup)
        self.check_leader(1)
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "billing", {"retry.backoff.ms": 10}) as producer:
            producer.begin()
            producer.produce("states", b"1", key=b"hot")
            flush(producer)
            producer.commit()
        harness.wait_for("the marker is written", lambda: "Complete" in command(self.cluster, "txn describe billing"))
        self.cluster.stop(3)
        self.write({b"later": b"1"})
        harness.wait_for("the marker is purged", is_purged, SECONDS_MAX)
        command(self.cluster, "consume -p 0 --from=1 states")

        self.cluster.launch(3)
        self.check_leader(3)
        self.assertIn("segments_installed", self.cluster.nodes[3].log.read_text())
        self.cluster.stop(3)
        self.cluster.launch(3)
        self.check_leader(3)
        command(self.cluster, backup)

        self.delete_until_purged(b"victim", self.cluster.nodes)
        self.assertIn("purged tombstones", self.cluster.type(*"consume -p 0 --from=1 states".split()).stderr)
