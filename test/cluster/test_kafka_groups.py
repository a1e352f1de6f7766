# SPDX-License-Identifier: Apache-2.0
"""Tests consumer groups with librdkafka and native consumers as members."""

import json
import subprocess
import unittest
from ctypes import POINTER, byref, c_char_p, c_size_t, c_void_p

import harness
import kafka_raw
import rdkafka
from rdkafka import Pointer

PARTITIONS = 4
SECONDS_MAX = 60
# A member never times out during a test, so only a join or a leave can cause a rebalance.
SETTINGS = {
    "session.timeout.ms": 300000,
    "heartbeat.interval.ms": 100,
    "fetch.wait.max.ms": 50,
    "reconnect.backoff.max.ms": 200,
    "coordinator.query.interval.ms": 200,
}


class Groups(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(3, with_proxy=False))
        cls.cluster.start()

    def setUp(self):
        """Each test has a topic and a group, which are both named after it."""
        self.name = self.id().rsplit(".", 1)[-1]
        self.members, self.received = [], []
        self.native("topic", "create", f"--partitions={PARTITIONS}", self.name)

    def native(self, *words):
        done = self.cluster.type(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def describe(self):
        done = self.cluster.type("group", "describe", "--json", self.name)
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def produce(self, value):
        """Append @value to every partition."""
        with rdkafka.Producer(self.cluster.kafka_bootstrap) as producer:
            for partition in range(PARTITIONS):
                producer.produce(self.name, value, partition=partition)
            self.assertEqual({report.error for report in producer.flush()}, {None})

    def client(self, settings=None):
        return self.enterContext(rdkafka.Consumer(self.cluster.kafka_bootstrap, SETTINGS | {"group.id": self.name} | (settings or {})))

    def join(self, settings=None):
        self.members.append(self.client(settings))
        self.members[-1].subscribe(self.name)
        return self.members[-1]

    def leave(self, member):
        self.members.remove(member)
        member.close()

    def join_native(self):
        process = self.enterContext(
            subprocess.Popen(
                self.cluster.command("consume", "--follow", f"--group={self.name}", self.name),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        )
        self.addCleanup(process.kill)
        return process

    def poll_until(self, what, condition):
        def poll():
            for member in self.members:
                if record := member.poll(0.01):
                    self.received.append(record)
            return condition()

        return harness.wait_for(what, poll, SECONDS_MAX)

    def settle(self, *counts):
        """Wait until the Kafka members have @counts partitions and the group is stable, and return its description."""

        def description():
            if [len(member.assignment()) for member in self.members] != list(counts):
                return None
            group = self.describe()
            return group.get("state") == "stable" and all(row["member"] for row in group["partitions"]) and group

        return self.poll_until(f"the members have {counts} partitions", description)

    def test_eager(self):
        """kafka groups: members split the partitions, and one continues from the offsets of another that has left"""
        self.produce(b"old")
        first = self.join({"client.id": "billing"})
        first.take(PARTITIONS)
        first.commit()
        second = self.join()
        group = self.settle(2, 2)
        self.assertEqual(first.assignment() & second.assignment(), set())
        self.assertEqual(sorted(member["client"] for member in group["members"]), ["billing", "rdkafka"])
        self.assertEqual([(row["offset"], row["lag"]) for row in group["partitions"]], [(1, 0)] * PARTITIONS)
        with self.assertRaisesRegex(rdkafka.KafkaError, "UNKNOWN_MEMBER_ID"):
            self.client().commit({(self.name, 0): 0})

        self.leave(first)
        self.produce(b"new")
        self.poll_until("the second member has read all partitions", lambda: len(self.received) >= PARTITIONS)
        self.assertEqual([record.value for record in self.received], [b"new"] * PARTITIONS)

    def test_static(self):
        """kafka groups: a static member restarts without a rebalance, and a duplicate fences it"""

        def settings(instance):
            return {"group.instance.id": instance, "partition.assignment.strategy": "cooperative-sticky"}

        leader = self.join(settings("a"))
        self.settle(4)
        follower = self.join(settings("b"))
        generation, kept = self.settle(2, 2)["generation"], leader.assignment()

        self.leave(leader)
        restarted = self.join(settings("a"))
        self.assertEqual((self.settle(2, 2)["generation"], restarted.assignment()), (generation, kept))

        self.join(settings("b"))
        self.poll_until("the older process is fenced", lambda: rdkafka.call("fatal_error", follower.handle, None, 0))
        self.assertEqual(rdkafka.error_name(rdkafka.call("fatal_error", follower.handle, None, 0)), "FENCED_INSTANCE_ID")
        self.leave(follower)
        self.assertEqual(self.settle(2, 2)["generation"], generation)

    def test_mixed_with_kafka_leader(self):
        """kafka groups: a native consumer joins the group of a Kafka consumer"""
        self.join()
        self.settle(4)
        process = self.join_native()
        self.assertEqual(len({row["member"] for row in self.settle(2)["partitions"]}), 2)
        process.terminate()
        self.settle(4)

    def test_protocol_change(self):
        """kafka groups: a cooperative consumer and a native one stay in a group that a KIP-848 member joins and leaves"""

        def beat(**changes):
            for node in self.cluster.nodes.values():
                with kafka_raw.Connection(node.kafka_address) as connection:
                    response = connection.call("consumer_group_heartbeat", **fields | changes)
                if response["error_code"] != 16:
                    self.assertEqual(response["error_code"], 0, response)
                    fields.update(response["assignment"] or {}, member_epoch=response["member_epoch"])
            return fields["topic_partitions"]

        fields = {
            "group_id": self.name,
            "member_id": "new",
            "member_epoch": 0,
            "rebalance_timeout_ms": 300000,
            "subscribed_topic_names": [self.name],
            "topic_partitions": [],
        }
        self.join({"partition.assignment.strategy": "cooperative-sticky"})
        self.settle(4)
        self.join_native()
        members = {row["member"] for row in self.settle(2)["partitions"]}
        self.poll_until("the new member has a partition", beat)
        self.poll_until("the group is stable", lambda: beat() and self.describe()["state"] == "stable")
        self.assertEqual({row["member"] for row in self.describe()["partitions"]}, members | {"new"})
        beat(member_epoch=-1)
        group = self.settle(2)
        self.assertEqual([group["type"], {row["member"] for row in group["partitions"]}], ["classic", members])

    def test_mixed_with_native_leader(self):
        """kafka groups: cooperative Kafka consumers join the group of a native consumer"""
        self.join_native()
        self.settle()
        first = self.join({"partition.assignment.strategy": "cooperative-sticky"})
        self.settle(2)
        before = first.assignment()
        self.join({"partition.assignment.strategy": "cooperative-sticky"})
        self.join({"partition.assignment.strategy": "cooperative-sticky"})
        group = self.settle(1, 1, 1)
        self.assertEqual(len({row["member"] for row in group["partitions"]}), PARTITIONS)
        self.assertLess(first.assignment(), before)

    def test_shared_offsets(self):
        """kafka groups: each kind of client continues from the offsets that the other has committed"""
        self.produce(b"first")
        self.produce(b"second")
        partitions = [(self.name, partition) for partition in range(PARTITIONS)]
        client = self.client()
        client.commit(dict.fromkeys(partitions, 1))
        self.assertEqual(self.native("consume", f"--group={self.name}", self.name).split(), ["second"] * PARTITIONS)
        self.assertEqual(client.committed(*partitions), dict.fromkeys(partitions, 2))
        self.produce(b"third")
        self.assertEqual([record.value for record in self.join().take(PARTITIONS)], [b"third"] * PARTITIONS)

    def test_coordinator_failover(self):
        """kafka groups: a group keeps its generation and offsets when its coordinator is killed"""
        self.produce(b"before")
        member = self.join()
        member.take(PARTITIONS)
        member.commit()
        generation = self.settle(4)["generation"]
        coordinator = rdkafka.call(
            "Node_id", rdkafka.call("ConsumerGroupDescription_coordinator", self.kafka_description(), returns=Pointer)
        )

        self.cluster.kill(coordinator)
        self.addCleanup(self.cluster.wait_ready, coordinator)
        self.addCleanup(self.cluster.launch, coordinator)
        self.assertEqual(member.committed((self.name, 0)), {(self.name, 0): 1})
        member.commit({(self.name, 0): 0})
        self.assertEqual(self.settle(4)["generation"], generation)
        self.join()
        self.assertEqual(self.settle(2, 2)["generation"], generation + 1)

    def admin(self, name, *arguments):
        """Run the admin request @name of librdkafka, and return its result event."""
        client = self.enterContext(rdkafka.Producer(self.cluster.kafka_bootstrap))
        queue = rdkafka.call("queue_new", client.handle, returns=Pointer)
        rdkafka.call(name, client.handle, *arguments, None, queue)
        event = rdkafka.call("queue_poll", queue, SECONDS_MAX * 1000, returns=Pointer)
        rdkafka.call("queue_destroy", queue)
        self.addCleanup(rdkafka.call, "event_destroy", event)
        rdkafka.check(rdkafka.call("event_error", event))
        return event

    def first_result(self, name, event):
        return Pointer(rdkafka.call(name, event, byref(c_size_t()), returns=POINTER(c_void_p))[0])

    def kafka_description(self):
        event = self.admin("DescribeConsumerGroups", byref(c_char_p(self.name.encode())), c_size_t(1))
        return self.first_result("DescribeConsumerGroups_result_groups", event)

    def delete_group(self):
        request = rdkafka.call("DeleteGroup_new", self.name, returns=Pointer)
        result = self.first_result("DeleteGroups_result_groups", self.admin("DeleteGroups", byref(request), c_size_t(1)))
        error = rdkafka.call("group_result_error", result, returns=Pointer)
        return rdkafka.error_name(rdkafka.call("error_code", error)) if error else None

    def delete_offset(self, partition):
        with rdkafka.partition_list({(self.name, partition): 0}) as partitions:
            request = rdkafka.call("DeleteConsumerGroupOffsets_new", self.name, partitions, returns=Pointer)
        event = self.admin("DeleteConsumerGroupOffsets", byref(request), c_size_t(1))
        result = self.first_result("DeleteConsumerGroupOffsets_result_groups", event)
        rdkafka.offsets_of(rdkafka.call("group_result_partitions", result, returns=POINTER(rdkafka.PartitionList)))

    def test_admin(self):
        """kafka groups: an admin client lists and describes a native group, and deletes it once it is empty"""
        self.produce(b"value")
        self.native("consume", f"--group={self.name}", self.name)
        process = self.join_native()
        self.settle()

        count = c_size_t()
        listed = rdkafka.call("ListConsumerGroups_result_valid", self.admin("ListConsumerGroups"), byref(count), returns=POINTER(c_void_p))
        self.assertEqual(
            [rdkafka.call("ConsumerGroupListing_group_id", Pointer(one), returns=c_char_p).decode() for one in listed[: count.value]].count(
                self.name
            ),
            1,
        )
        member = rdkafka.call("ConsumerGroupDescription_member", self.kafka_description(), c_size_t(0), returns=Pointer)
        self.assertEqual(rdkafka.call("MemberDescription_host", member, returns=c_char_p).decode(), f"/{harness.HOST}")
        assigned = rdkafka.call(
            "MemberAssignment_partitions",
            rdkafka.call("MemberDescription_assignment", member, returns=Pointer),
            returns=POINTER(rdkafka.PartitionList),
        )
        self.assertEqual(set(rdkafka.offsets_of(assigned)), {(self.name, partition) for partition in range(PARTITIONS)})
        self.assertEqual(self.delete_group(), "NON_EMPTY_GROUP")
        with self.assertRaisesRegex(rdkafka.KafkaError, "GROUP_SUBSCRIBED_TO_TOPIC"):
            self.delete_offset(0)

        process.terminate()
        process.wait()
        self.delete_offset(0)
        self.assertEqual(list(self.client().committed((self.name, 0), (self.name, 1)).values()), [rdkafka.OFFSET_NONE, 1])
        self.assertEqual([self.delete_group(), self.delete_group()], [None, "GROUP_ID_NOT_FOUND"])
