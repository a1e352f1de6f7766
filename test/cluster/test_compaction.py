# SPDX-License-Identifier: Apache-2.0
"""Tests compacted topics on real nodes: replicas that miss a compaction, and the size of `__offsets`."""
import json
import math
import shutil
import subprocess
import unittest

import clients
import harness
import rdkafka
import segments
import wire
from life_workloads import command, flush

SECONDS_MAX = 120
SEGMENT_BYTES = 32 << 10
SETTINGS = {"cleanup_policy": 2, "segment_bytes": SEGMENT_BYTES, "tombstone_retention_ms": 100}
KEYS = 20
COMMITS = 56  # Of 1 MiB each.
OFFSETS_BYTES_MAX = 24 << 20  # The active segment, which is not compacted, may hold 16 MiB.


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
        receipt = self.call("states", 0, "PRODUCE", wire.batch_of(list(records.items()), (-1, -1, -1)),
                            acks=clients.ACKS_ALL, timeout_ms=30000, token=-1, expected_end=-1)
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

    def test_absent_follower(self):
        """compaction: a follower that missed a purged tombstone, or lost its disk, later serves the right keys"""
        clients.create_topic(self.cluster, "states", 1, SETTINGS)
        self.write({b"kept": b"1", b"changed": b"1", b"first-victim": b"1", b"second-victim": b"1"})
        follower = clients.find_partition(self.cluster, "states", 0)["replicas"][0]["node"] % 3 + 1
        others = [number for number in self.cluster.nodes if number != follower]
        self.check_leader(others[0])

        for victim in (b"first-victim", b"second-victim"):
            self.cluster.stop(follower)
            self.assertTrue(self.files_have(follower, victim))
            if victim == b"second-victim":
                shutil.rmtree(self.cluster.nodes[follower].data)
            self.write({b"changed": victim[:5]})
            self.delete_until_purged(victim, others)
            self.cluster.launch(follower)
            self.check_leader(follower)

        self.assertGreaterEqual(self.cluster.nodes[follower].log.read_text().count("segments_installed"), 2)
        self.cluster.stop()
        replicas = {number: segments.read_log(node.data / "states-0") for number, node in self.cluster.nodes.items()}
        self.assertEqual(list(segments.disagreements(replicas)), [])
        for directories in ([follower], [follower, others[0]]):
            done = subprocess.run([harness.program(), "log", "verify", *(self.cluster.nodes[number].data for number in directories)],
                                  capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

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

    def test_offsets_topic(self):
        """compaction: `__offsets` stays small under many commits, and keeps the offsets that are not rewritten"""
        def rows(first, count, metadata):
            return [{"topic": topic, "partition": number, "offset": 7, "metadata": metadata} for number in range(first, first + count)]

        def largest_bytes():
            try:
                return max(sum(len(path.read_bytes().rstrip(b"\0")) for path in (node.data / "__offsets-0").glob("*.log"))
                           for node in self.cluster.nodes.values())
            except FileNotFoundError:
                return math.inf

        def commit():
            row = clients.find_partition(self.cluster, "__offsets", 0)
            with self.cluster.connect(row["leader"], SECONDS_MAX) as client:
                client.socket.sendall(frame)
                return not client.response().fields["error"]

        clients.create_topic(self.cluster, "__offsets", 0)
        topic = clients.find_partition(self.cluster, "__offsets", 0)["log"][:12] + bytes(4)  # A log id starts with the topic id.
        self.call("__offsets", 0, "OFFSETS_COMMIT", group="billing-12", offsets=rows(0, 1, "old"))
        log = clients.find_partition(self.cluster, "__offsets", 0)["log"]
        frame = wire.encode("OFFSETS_COMMIT", {"log": log, "group": "billing-12", "offsets": rows(1, 8, "x" * 4096) * 32})
        for _ in range(COMMITS):
            harness.wait_for("a commit succeeds", commit, SECONDS_MAX)

        harness.wait_for("`__offsets` is compacted", lambda: largest_bytes() < OFFSETS_BYTES_MAX, SECONDS_MAX)
        self.cluster.stop()
        self.cluster.start()
        found = self.call("__offsets", 0, "OFFSETS_FETCH", group="billing-12")["offsets"]
        self.assertEqual([(row["partition"], len(row["metadata"])) for row in found],
                         [(number, 4096 if number else 3) for number in range(9)])
