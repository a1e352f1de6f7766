# SPDX-License-Identifier: Apache-2.0
"""Tests share sessions, the share offset APIs and group settings with single requests."""

import harness
import kafka_raw
import test_auth
import wire
from test_auth import GROUP, READ, TOPIC, WRITE, allow

ALTER_CONFIGS, GROUP_RESOURCE = 11, 32
UNKNOWN_PARTITION, TOPIC_DENIED, GROUP_DENIED, INVALID_CONFIG, INVALID, UNKNOWN_ID = 3, 29, 30, 40, 42, 100
NOT_HELD, NO_SESSION, WRONG_EPOCH = 121, 122, 123
PARTITIONS = range(4)
LONG_MS = 1800000  # Longer than the test may take.


def partitions(response):
    assert response["error_code"] == 0, response
    return [one for topic in response["responses"] for one in topic["partitions"]]


def acquired(response):
    """Return (partition, offset, delivery count) for each record."""
    return [
        (one["partition_index"], offset, run["delivery_count"])
        for one in partitions(response)
        for run in one["acquired_records"]
        for offset in range(run["first_offset"], run["last_offset"] + 1)
    ]


class Member:
    def __init__(self, test, name, user="admin"):
        self.test, self.name, self.connection, self.epoch = test, name, test.connect(user), 0

    def send(self, api="share_fetch", add=(), accept=(), epoch=None, over=None, **fields):
        """Name the partitions @add, and accept the records @accept. Without @epoch, use the next one."""
        if epoch is None:
            epoch, self.epoch = self.epoch, self.epoch + 1
        rows = [{"partition_index": number} for number in add] + [
            {
                "partition_index": number,
                "acknowledgement_batches": [{"first_offset": offset, "last_offset": offset, "acknowledge_types": [1]}],
            }
            for number, offset, _ in accept
        ]
        return (over or self.connection).send(
            api,
            **{
                "group_id": self.test.name,
                "member_id": self.name,
                "share_session_epoch": epoch,
                "max_bytes": 1 << 20,
                "share_acquire_mode": 1,
                "topics": [{"topic_id": self.test.topic_id, "partitions": rows}],
                **fields,
            },
        )

    def error(self, *api, **fields):
        return self.send(*api, **fields)(field_count=2)["error_code"]

    def take(self, add=PARTITIONS):
        """Acquire one record."""
        (record,) = harness.wait_for("a record", lambda: acquired(self.send(add=add, max_records=1, max_wait_ms=LONG_MS)()))
        return record

    def acknowledge(self, record, **fields):
        return partitions(self.send("share_acknowledge", accept=[record], **fields)())[0]["error_code"]


class Sessions(test_auth.Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start({"storage.shards": 2, "groups.share_lock_ms": LONG_MS}, has_tls=False)

    def connect(self, user):
        connection = self.enterContext(kafka_raw.Connection(self.node.kafka_address))
        connection.call("sasl_handshake", mechanism="SCRAM-SHA-256")
        test_auth.scram(lambda message: connection.call("sasl_authenticate", auth_bytes=message)["auth_bytes"].decode(), user)
        return connection

    def setUp(self):
        """Each test has a topic and a share group, which are both named after it."""
        self.name, self.admin = self.id().rsplit(".", 1)[-1], self.connect("admin")
        topic = {"name": self.name, "num_partitions": len(PARTITIONS), "replication_factor": 1}
        self.topic_id = self.admin.call("create_topics", topics=[topic], timeout_ms=60000)["topics"][0]["topic_id"]
        harness.wait_for(
            "the group exists",
            lambda: (
                self.admin.call("find_coordinator", coordinator_keys=[self.name])
                and self.reset(self.admin, PARTITIONS, 0)["error_code"] == 0
            ),
        )

    def reset(self, connection, numbers, offset):
        return connection.call(
            "alter_share_group_offsets",
            group_id=self.name,
            topics=[{"topic_name": self.name, "partitions": [{"partition_index": number, "start_offset": offset} for number in numbers]}],
        )

    def offsets(self, connection, numbers=None):
        group = {"group_id": self.name, "topics": numbers and [{"topic_name": self.name, "partitions": numbers}]}
        topics = connection.call("describe_share_group_offsets", groups=[group])["groups"][0]["topics"]
        return [(one["start_offset"], one["error_code"]) for topic in topics for one in topic["partitions"]]

    def produce(self, number, count=1, value=b"job"):
        data = [{"name": self.name, "partition_data": [{"index": number, "records": wire.batch_of([value] * count)}]}]
        harness.wait_for(
            "the write succeeds",
            lambda: (
                self.admin.call("produce", 9, acks=-1, timeout_ms=60000, topic_data=data)["responses"][0]["partition_responses"][0][
                    "error_code"
                ]
                == 0
            ),
        )

    def test_epochs(self):
        """share sessions: fetches and acknowledgements share one epoch, over any connection (SSN-1)"""
        member = Member(self, "a")
        self.assertEqual(member.error(epoch=1), NO_SESSION)
        self.assertEqual(member.error("share_acknowledge", epoch=0), WRONG_EPOCH)
        self.assertEqual(member.error(epoch=0, accept=[(0, 0, 1)]), INVALID)
        self.produce(0, 3)
        for _ in range(3):
            self.assertEqual(member.acknowledge(member.take(), over=self.connect("admin")), 0)
        self.assertEqual({member.error(epoch=epoch) for epoch in (member.epoch - 1, member.epoch + 1, -2)}, {WRONG_EPOCH})
        self.assertEqual([member.error(epoch=-1), member.error()], [0, NO_SESSION])

    def test_closing(self):
        """share sessions: the end of a session or of its connection releases the member's records"""
        first, second, third = (Member(self, name) for name in "abc")
        self.produce(2)
        self.assertEqual(first.take(), (2, 0, 1))
        first.send(max_records=1, max_wait_ms=LONG_MS)
        first.connection.close()
        self.assertEqual(second.take(), (2, 0, 2))
        self.assertEqual(second.error("share_acknowledge", epoch=-1), 0)
        self.assertEqual(third.take(), (2, 0, 3))

    def test_replacement(self):
        """share sessions: a session outlives the connection of the one that it replaced (SSN-2)"""
        old, new, witness = (Member(self, name) for name in "aab")
        self.produce(1)
        self.assertEqual(witness.error(over=old.connection), 0)
        record = old.take()
        self.assertEqual(new.error(add=PARTITIONS), 0)
        old.connection.close()
        harness.wait_for("the node has seen the connection close", lambda: witness.error() == NO_SESSION)
        self.assertEqual(new.acknowledge(record), 0)

    def test_partitions(self):
        """share sessions: no partition starves, and a forgotten one is not read"""
        member, seen = Member(self, "a"), set()
        for number in PARTITIONS:
            self.produce(number, 1000)
        while seen != set(PARTITIONS):
            number, offset, _ = member.take()
            seen.add(number)
            self.assertLess(offset, 999)
        self.assertEqual(member.error(forgotten_topics_data=[{"topic_id": self.topic_id, "partitions": [3, 0, 1]}]), 0)
        self.assertEqual({member.take(add=[])[0] for _ in range(10)}, {2})
        unknown = [{"topic_id": topic, "partitions": [{"partition_index": 9}]} for topic in (self.topic_id, b"?" * 16)]
        response = Member(self, "b").send(topics=unknown, max_records=1, max_wait_ms=LONG_MS)()
        self.assertEqual({one["error_code"] for one in partitions(response)}, {UNKNOWN_PARTITION, UNKNOWN_ID})

    def test_first_fetch(self):
        """share sessions: the first fetch of a partition is as full as later ones"""
        member = Member(self, "a")
        for _ in range(10):
            self.produce(0, 50, bytes(500))
        records = harness.wait_for("records", lambda: acquired(member.send(add=[0], max_records=500, max_wait_ms=LONG_MS)()))
        self.assertEqual(len(records), 500)

    def test_limits(self):
        """share sessions: a session has a limited number of partitions"""
        most = [
            kafka_raw.Codec("share_fetch", 2).put(
                "share_request_topic", {"topic_id": self.topic_id, "partitions": [{"partition_index": number} for number in range(10000)]}
            )
        ]
        member = Member(self, "a")
        self.assertEqual([member.error(topics=most), member.error(add=[10000])], [0, NO_SESSION])

    def test_permissions(self):
        """share sessions: a user needs ACLs on the group and the topic, and cannot act for another user's member"""
        self.add(*test_auth.credentials("eve"))
        member, eve = Member(self, "a"), Member(self, "a", "eve")
        self.produce(0)
        record = member.take()
        self.assertEqual(eve.error(epoch=0), GROUP_DENIED)
        self.add(allow("eve", READ, GROUP, self.name))
        self.assertEqual(partitions(eve.send(add=[0], max_records=1)())[0]["error_code"], TOPIC_DENIED)
        self.assertEqual(partitions(self.reset(eve.connection, [0], 1))[0]["error_code"], TOPIC_DENIED)
        self.assertEqual([self.offsets(eve.connection), self.offsets(eve.connection, [0])], [[], [(-1, TOPIC_DENIED)]])
        self.add(allow("eve", READ, TOPIC, self.name))
        self.assertEqual([eve.acknowledge(record), member.acknowledge(record)], [NOT_HELD, 0])
        waiting = eve.send(max_records=1, max_wait_ms=LONG_MS)
        self.add(allow("eve", READ, GROUP, self.name) | {"is_deletion": True})
        self.produce(0)
        self.assertEqual(waiting()["error_code"], GROUP_DENIED)

    def test_quota(self):
        """share sessions: a consumer over its quota gets its records, and is then throttled"""
        self.add(
            *test_auth.credentials("sam"),
            allow("sam", READ, GROUP, self.name),
            allow("sam", READ, TOPIC, self.name),
            {"kind": test_auth.QUOTA, "user": "sam", "type": 1, "number": 100},
        )
        self.produce(0, 1000)
        response = Member(self, "a", "sam").send(add=[0], max_records=1, max_wait_ms=LONG_MS)()
        self.assertEqual(acquired(response), [(0, 0, 1)])
        self.assertGreater(response["throttle_time_ms"], 0)

    def test_offsets(self):
        """share offsets: they can be set, listed and deleted"""
        self.produce(1, 5)
        self.assertEqual([one["error_code"] for one in partitions(self.reset(self.admin, [9, 1], 3))], [UNKNOWN_PARTITION, 0])
        self.assertEqual(self.offsets(self.admin), [(0, 0), (3, 0), (0, 0), (0, 0)])
        self.assertEqual(self.offsets(self.admin, [9, 1]), [(-1, 0), (3, 0)])
        for expected in 0, UNKNOWN_PARTITION:
            response = self.admin.call("delete_share_group_offsets", group_id=self.name, topics=[{"topic_name": self.name}])
            self.assertEqual(response["responses"][0]["error_code"], expected)
        self.assertEqual(self.offsets(self.admin), [])

    def test_settings(self):
        """group settings: they take effect, and choosing a dead-letter topic needs the right to write to it"""
        self.add(*test_auth.credentials("ida"))
        ida, resource = self.connect("ida"), {"resource_type": GROUP_RESOURCE, "resource_name": self.name}
        settings = {"share.record.lock.duration.ms": "7000", "errors.deadletterqueue.topic.name": "failed"}

        def alter(values):
            configs = [{"name": name, "value": value} for name, value in values.items()]
            return ida.call("incremental_alter_configs", resources=[resource | {"configs": configs}])["responses"][0]["error_code"]

        self.assertEqual(alter(settings), GROUP_DENIED)
        self.assertEqual(ida.call("describe_configs", resources=[resource])["results"][0]["error_code"], GROUP_DENIED)
        self.add(allow("ida", ALTER_CONFIGS, GROUP, self.name))
        self.assertEqual(alter(settings), TOPIC_DENIED)
        self.add(allow("ida", WRITE, TOPIC, "failed"))
        self.assertEqual([alter(settings), alter({"share.isolation.level": "high"})], [0, INVALID_CONFIG])
        listed = ida.call("describe_configs", resources=[resource])["results"][0]["configs"]
        self.assertEqual({one["name"]: one["value"] for one in listed if one["config_source"] == 8}, settings)
        self.assertEqual(Member(self, "a").send()()["acquisition_lock_timeout_ms"], 7000)
