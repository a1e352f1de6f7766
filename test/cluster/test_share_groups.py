# SPDX-License-Identifier: Apache-2.0
"""Tests share partitions and dead letters on three real nodes.

Covers share/host/leader.c, share/host/fetch.c, share/host/stored_state.c and share/host/dead_letters.c.
"""

import json
import random
import time
import unittest

import harness
import kafka_raw
import rdkafka
import wire
from life_workloads import flush
from test_share_sessions import GROUP_RESOURCE, LONG_MS, acquired, partitions

ACCEPT, RELEASE, REJECT = 1, 2, 3
NOT_EMPTY = 68
COPIES = {"errors.deadletterqueue.copy.record.enable": "true"}
OPTS_IN = {"errors.deadletterqueue.group.enable": "true"}


def rows(settings):
    return [{"name": name, "value": str(value)} for name, value in settings.items()]


class Queues(unittest.TestCase):
    """Each test has a group and a topic that are named after it. Node 1 has the only replica of that topic, so no lock is lost to an election."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(
            harness.Cluster(3, {"groups.share_lock_ms": LONG_MS, "groups.share_session_ms": LONG_MS}, with_proxy=False)
        )
        cls.cluster.start()

    def setUp(self):
        self.name = self.id().rsplit(".", 1)[-1]
        self.failed = f"{self.name}-failed"
        self.connect()
        self.topic_id = self.create(self.name, 1, {})

    def connect(self):
        self.leader, self.epoch = self.enterContext(kafka_raw.Connection(self.cluster.nodes[1].kafka_address)), 0

    def create(self, name, node, settings):
        topic = {
            "name": name,
            "num_partitions": -1,
            "replication_factor": -1,
            "configs": rows(settings),
            "assignments": [{"partition_index": 0, "broker_ids": [node]}],
        }
        (result,) = self.leader.call("create_topics", topics=[topic], timeout_ms=60000)["topics"]
        self.assertEqual(result["error_code"], 0, result)
        return result["topic_id"]

    def configure(self, settings):
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": rows(settings)}
        harness.wait_for(
            "the settings are stored",
            lambda: self.leader.call("incremental_alter_configs", resources=[resource])["responses"][0]["error_code"] == 0,
        )

    def coordinate(self, api, error_code=0, **fields):
        """Send a request to the coordinator until it answers with @error_code."""

        def attempt():
            (found,) = self.leader.call("find_coordinator", coordinator_keys=[self.name])["coordinators"]
            if found["error_code"] != 0:
                return None
            with kafka_raw.Connection(f"{found['host']}:{found['port']}") as connection:
                response = connection.call(api, **fields)
            response = response.get("groups", [response])[0]
            return response["error_code"] == error_code and response

        return harness.wait_for(f"{api} returns {error_code}", attempt)

    def heartbeat(self, epoch):
        self.coordinate(
            "share_group_heartbeat", group_id=self.name, member_id="a", member_epoch=epoch, rack_id=None, subscribed_topic_names=[self.name]
        )

    def join(self, settings):
        self.configure({"share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": self.failed} | settings)
        self.heartbeat(0)

    def wait_for_position(self, start, lag):
        def position():
            group = {"group_id": self.name, "topics": [{"topic_name": self.name, "partitions": [0]}]}
            (one,) = self.coordinate("describe_share_group_offsets", groups=[group])["topics"][0]["partitions"]
            return one["start_offset"], one["lag"]

        harness.wait_for(f"the group is at {start} with a lag of {lag}", lambda: position() == (start, lag))

    def produce(self, values, age_ms=0):
        batch = wire.batch_of(values, timestamp_ms=int(time.time() * 1000) - age_ms)
        data = [{"name": self.name, "partition_data": [{"index": 0, "records": batch}]}]
        harness.wait_for(
            "the write succeeds",
            lambda: (
                self.leader.call("produce", 9, acks=-1, timeout_ms=60000, topic_data=data)["responses"][0]["partition_responses"][0][
                    "error_code"
                ]
                == 0
            ),
        )

    def send(self, api, acks=(), **fields):
        self.epoch += 1
        return self.leader.call(
            api,
            group_id=self.name,
            member_id="a",
            share_session_epoch=self.epoch - 1,
            **fields,
            topics=[{"topic_id": self.topic_id, "partitions": [{"partition_index": 0, "acknowledgement_batches": acks}]}],
        )

    def take(self, count):
        """Acquire @count records, and return their offsets and delivery counts."""
        taken = []

        def fetch():
            response = self.send("share_fetch", max_records=count - len(taken), max_bytes=1 << 20, max_wait_ms=1000, share_acquire_mode=1)
            taken.extend(record[1:] for record in acquired(response))
            return len(taken) == count

        harness.wait_for(f"{count} records", fetch)
        return taken

    def acknowledge(self, first, *types):
        acks = [{"first_offset": first, "last_offset": first + len(types) - 1, "acknowledge_types": types}]
        self.assertEqual(partitions(self.send("share_acknowledge", acks))[0]["error_code"], 0)

    def dead_letters(self):
        """Return the key, value and headers of the dead letter for each offset."""
        found = {}
        for line in rdkafka.kcat(
            self.cluster.nodes[2].kafka_address, "-C", "-e", "-J", "-t", self.failed, "-X", "fetch.wait.max.ms=20"
        ).splitlines():
            failed = json.loads(line)
            headers = {name.removeprefix("__dlq.errors."): value for name, value in zip(failed["headers"][::2], failed["headers"][1::2])}
            found[int(headers.pop("offset"))] = (failed["key"], failed["payload"], headers)
        return found

    def test_crash(self):
        """queues: acknowledgements survive a crash, and pending dead letters are written without a consumer (SHR-2, SHR-4)"""
        self.produce([(b"key", b"job %d" % number) for number in range(6)])
        self.join(COPIES | {"share.delivery.count.limit": 2})
        self.assertEqual(self.take(5), [(offset, 1) for offset in range(5)])
        self.acknowledge(0, REJECT, RELEASE, RELEASE, ACCEPT)
        self.assertEqual(self.take(1), [(1, 2)])
        self.acknowledge(1, RELEASE)
        self.wait_for_position(0, 5)

        self.cluster.kill(1, 2, 3)
        self.cluster.start()
        self.connect()
        self.create(self.failed, 2, OPTS_IN)
        self.wait_for_position(2, 3)
        source = {"topic": self.name, "topic.id": self.topic_id.hex(), "partition": "0", "group": self.name}
        self.assertEqual(
            self.dead_letters(),
            {
                0: ("key", "job 0", source | {"delivery.count": "1", "message": "Offset rejected by client."}),
                1: ("key", "job 1", source | {"delivery.count": "2", "message": "Offset delivery count exceeded the threshold."}),
            },
        )
        self.assertEqual(self.take(3), [(2, 2), (4, 1), (5, 1)])

    def test_sizes(self):
        """queues: a dead letter has a copy of any record that its topic accepts, and otherwise says why it has none"""
        limit, noise = 1200000, random.Random(1).randbytes(1500000).hex()
        values = ["trimmed", noise[: limit - 100], "x" * 2 * limit, noise, "small"]
        self.create(self.failed, 2, OPTS_IN | {"max.message.bytes": limit})
        with rdkafka.Producer(
            self.cluster.nodes[1].kafka_address, {"message.max.bytes": 4 << 20, "compression.type": "lz4", "enable.idempotence": "true"}
        ) as producer:
            for value in values:
                producer.produce(self.name, value.encode(), partition=0)
            flush(producer)
        self.join(COPIES)
        self.take(5)
        self.leader.call(
            "delete_records", timeout_ms=60000, topics=[{"name": self.name, "partitions": [{"partition_index": 0, "offset": 1}]}]
        )
        self.acknowledge(0, *[REJECT] * 5)
        self.wait_for_position(5, 0)
        records = self.dead_letters()
        self.assertEqual([records[offset][1] == value for offset, value in enumerate(values)], [False, True, True, False, True])
        self.assertIn("was deleted", records[0][2]["message"])
        self.assertIn("too large", records[3][2]["message"])

    def test_redrive(self):
        """queues: dead letters go back once, with their headers, or as copies if the record is gone"""

        def redrive():
            return json.loads(self.cluster.type("group", "redrive", "--json", self.name, self.name).stdout)

        def produce(topic, value, *headers):
            self.cluster.type("produce", *(f"--header={header}" for header in headers), topic, lines=value).check_returncode()

        self.create(self.failed, 2, OPTS_IN)
        for number in range(4):
            produce(self.name, f"job {number}", "trace=7")
        self.join(COPIES)
        self.take(4)
        self.acknowledge(0, REJECT, ACCEPT, REJECT)
        self.wait_for_position(3, 1)
        for group, topic, offset in ("other", self.name, 2), (self.name, "other", 2), (self.name, self.name, 99):
            source = {"group": group, "topic": topic, "partition": 0, "offset": offset}
            produce(self.failed, "forged", *(f"__dlq.errors.{name}={value}" for name, value in source.items()))
        self.cluster.type("topic", "trim", "--before=1", f"{self.name}-0").check_returncode()
        self.assertEqual(redrive(), {"sent": 3, "missing": 0, "has_more": False})
        self.assertEqual(redrive()["sent"], 0)
        sent = rdkafka.kcat(
            self.cluster.nodes[1].kafka_address, "-C", "-e", "-o", "4", "-f", "%s:%h\\n", "-t", self.name, "-X", "fetch.wait.max.ms=20"
        )
        self.assertEqual(sent.splitlines(), ["job 0:", "job 2:trace=7", "forged:"])

        self.configure({"errors.deadletterqueue.copy.record.enable": "false"})
        self.assertEqual(self.take(3), [(4, 1), (5, 1), (6, 1)])
        self.acknowledge(3, REJECT, ACCEPT, REJECT, ACCEPT)
        self.wait_for_position(7, 0)
        self.cluster.type("topic", "trim", "--before=4", f"{self.name}-0").check_returncode()
        self.assertEqual(redrive(), {"sent": 1, "missing": 1, "has_more": False})

    def test_redrive_recreated(self):
        """queues: a dead letter without a copy is skipped if its offset now belongs to a new topic of the same name"""
        self.create(self.failed, 2, OPTS_IN)
        self.produce([b"job"])
        self.join({})
        self.take(1)
        self.acknowledge(0, REJECT)
        self.wait_for_position(1, 0)
        self.cluster.type("topic", "delete", self.name).check_returncode()
        self.create(self.name, 1, {})
        self.cluster.type("produce", self.name, lines="unrelated").check_returncode()
        done = self.cluster.type("group", "redrive", self.name, self.name)
        self.assertIn("sent 0 records", done.stdout)
        self.assertIn("skipped 1 dead letter", done.stderr)

    def test_refused(self):
        """queues: a topic that has not opted in gets no dead letters, and an operator can give up on them"""

        def has_failed():
            return "the topic does not allow it" in self.cluster.nodes[1].log.read_text(errors="replace")

        self.create(self.failed, 2, {})
        self.produce([b"job"])
        self.join({})
        self.take(1)
        self.acknowledge(0, REJECT)
        harness.wait_for("the node logs the cause", has_failed)
        self.wait_for_position(0, 1)
        self.configure({"errors.deadletterqueue.topic.name": ""})
        self.wait_for_position(1, 0)
        self.assertEqual(self.dead_letters(), {})

    def test_table(self):
        """queues: the node explains why a table refuses a dead letter"""
        self.cluster.type(
            "kv", "create", "--partitions=2", "--config=errors.deadletterqueue.group.enable=true", self.failed
        ).check_returncode()
        self.produce([b"job"])
        self.join({})
        self.take(1)
        self.acknowledge(0, REJECT)
        harness.wait_for("the cause", lambda: "name a topic that is not a table" in self.cluster.type("why", "--json", self.name).stdout)
        self.configure({"errors.deadletterqueue.topic.name": ""})
        self.wait_for_position(1, 0)

    def test_first_offset(self):
        """queues: a group starts at a time, and chooses again after its offsets are deleted"""
        self.produce([b"old"] * 2, age_ms=2 * 86400000)
        self.produce([b"new"])
        self.join({"share.auto.offset.reset": "by_duration:P1D"})
        self.assertEqual(self.take(1), [(2, 1)])
        self.acknowledge(2, ACCEPT)
        deletion = {"group_id": self.name, "topics": [{"topic_name": self.name}]}
        self.coordinate("delete_share_group_offsets", NOT_EMPTY, **deletion)
        self.heartbeat(-1)
        self.coordinate("delete_share_group_offsets", **deletion)
        self.wait_for_position(-1, -1)
        self.connect()
        self.join({})
        self.assertEqual(self.take(3), [(0, 1), (1, 1), (2, 1)])
