# SPDX-License-Identifier: Apache-2.0
"""Tests the members of KIP-848 consumer groups and of share groups with single requests.

Covers group/host/members.c and protocol/kafka/groups_heartbeat.c.
"""

import harness
import kafka_raw
import test_auth
from test_auth import GROUP, READ, TOPIC, allow

NOT_COORDINATOR, OTHER_PROTOCOL, UNKNOWN_MEMBER, TOPIC_DENIED, OLD_VERSION, INVALID = 16, 23, 25, 29, 35, 42
NOT_EMPTY, NOT_FOUND, SUBSCRIBED, UNKNOWN_ASSIGNOR, STALE_EPOCH, INVALID_REGEX = 68, 69, 86, 112, 113, 128
UNKNOWN_TOPIC, UNKNOWN_TOPIC_ID = 3, 100
LONG_MS = 1800000  # Longer than the test may take.


def ask(connection, api, version=None, **fields):
    """Repeat a request until the coordinator serves it."""

    def served():
        response = connection.call(api, version, **fields)
        return f"'error_code': {NOT_COORDINATOR}" not in str(response) and response

    return harness.wait_for(f"{api} is served", served)


class Member:
    def __init__(self, test, kind="consumer", user="admin", **fields):
        self.test, self.kind, self.connection = test, kind, test.connect(user)
        self.fields = {
            "group_id": test.name,
            "member_id": "member",
            "member_epoch": 0,
            "rebalance_timeout_ms": LONG_MS,
            "subscribed_topic_names": [test.name],
            "topic_partitions": [],
        } | fields

    def beat(self, version=None, **fields):
        response = ask(self.connection, f"{self.kind}_group_heartbeat", version, **self.fields | fields)
        if response["error_code"] == 0:
            self.fields |= {key: response[key] for key in ("member_id", "member_epoch")} | (response["assignment"] or {})
        return response["error_code"]

    def expect(self, *suffixes, partitions=(0,)):
        """Wait until the member has the topics whose names end in @suffixes."""
        wanted = {self.test.ids[suffix]: list(partitions) for suffix in suffixes}

        def has_them():
            self.test.assertEqual(self.beat(), 0)
            return {one["topic_id"]: one["partitions"] for one in self.fields["topic_partitions"]} == wanted

        harness.wait_for(f"the member has {suffixes}", has_them)
        return self


class Members(test_auth.Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start({"groups.consumer_session_ms": LONG_MS, "groups.share_session_ms": LONG_MS}, has_tls=False)

    def connect(self, user):
        connection = self.enterContext(kafka_raw.Connection(self.node.kafka_address))
        connection.call("sasl_handshake", mechanism="SCRAM-SHA-256")
        test_auth.scram(lambda message: connection.call("sasl_authenticate", auth_bytes=message)["auth_bytes"].decode(), user)
        return connection

    def setUp(self):
        """Each test has a topic and a group, which are both named after it."""
        self.name, self.admin, self.ids = self.id().rsplit(".", 1)[-1], self.connect("admin"), {}
        self.create("")
        harness.wait_for("a coordinator", lambda: self.admin.call("find_coordinator", 3, key=self.name)["error_code"] == 0)

    def create(self, suffix):
        topic = {"name": self.name + suffix, "num_partitions": 1, "replication_factor": 1}
        self.ids[suffix] = self.admin.call("create_topics", topics=[topic], timeout_ms=60000)["topics"][0]["topic_id"]

    def ask(self, api, version=None, **fields):
        return ask(self.admin, api, version, group_id=self.name, **fields)

    def write(self, api="offset_commit", version=9, member="", epoch=-1):
        response = self.ask(
            api,
            version,
            member_id=member,
            generation_id_or_member_epoch=epoch,
            topics=[{"name": self.name, "partitions": [{"committed_offset": 7}]}],
        )
        return response.get("error_code") or response["topics"][0]["partitions"][0]["error_code"]

    def fetch(self, **fields):
        (group,) = self.ask("offset_fetch", 9, groups=[{"group_id": self.name, **fields}])["groups"]
        return group["error_code"] or [topic["partitions"][0]["committed_offset"] for topic in group["topics"]]

    def join_classic(self):
        return self.ask(
            "join_group", 5, session_timeout_ms=LONG_MS, group_instance_id="old", protocol_type="consumer", protocols=[{"name": "range"}]
        )

    def remove(self, instance):
        self.assertEqual(self.ask("leave_group", members=[{"group_instance_id": instance}])["members"][0]["error_code"], 0)

    def describe(self, kind="consumer", connection=None):
        return ask(connection or self.admin, f"{kind}_group_describe", group_ids=[self.name])["groups"][0]

    def delete(self):
        return self.ask("delete_groups", groups_names=[self.name])["results"][0]["error_code"]

    def listed(self, **filters):
        response = harness.wait_for("a listing", lambda: (one := self.ask("list_groups", **filters))["error_code"] == 0 and one)
        return [(one["group_type"], one["group_state"]) for one in response["groups"] if one["group_id"] == self.name]

    def test_protocol_change(self):
        """group members: a stopped group changes its protocol in both directions, and keeps its offsets"""
        self.assertEqual(self.write(), 0)
        generation, member = self.join_classic()["generation_id"], Member(self, instance_id="new")
        self.assertEqual([member.beat(), self.describe()["error_code"]], [NOT_FOUND] * 2)
        self.assertEqual(self.write("offset_delete", 0), SUBSCRIBED)  # Its subscription is unreadable, which also prevents an upgrade.
        self.remove("old")
        epoch = member.expect("").fields["member_epoch"]
        self.assertGreater(epoch, generation)
        self.assertEqual([self.fetch(member_id="member", member_epoch=one) for one in (epoch, epoch - 1)], [[7], STALE_EPOCH])
        self.assertEqual([self.fetch(member_id=one, member_epoch=-1) for one in (None, "")], [[7], UNKNOWN_MEMBER])
        self.assertEqual([self.write(version=version, member="member", epoch=epoch) for version in (8, 9)], [OLD_VERSION, 0])
        self.assertEqual(
            [self.write(), self.write("offset_delete", 0), self.delete(), self.join_classic()["error_code"]],
            [UNKNOWN_MEMBER, SUBSCRIBED, NOT_EMPTY, OTHER_PROTOCOL],
        )
        self.remove("new")
        self.assertEqual([member.beat(), self.listed()], [UNKNOWN_MEMBER, [("consumer", "Empty")]])
        self.assertGreater(self.join_classic()["generation_id"], epoch)
        self.assertEqual([self.fetch(), self.listed()], [[7], [("classic", "CompletingRebalance")]])

    def leader_epoch(self, suffix, above=0):
        def find():
            rows = self.admin.call("metadata", topics=[{"name": self.name + suffix}], allow_auto_topic_creation=False)["topics"][0][
                "partitions"
            ]
            return rows and rows[0]["leader_epoch"] > above and rows[0]["leader_epoch"]

        return harness.wait_for("a leader", find)

    def test_recreated_topic(self):
        """group members: an offset in a deleted topic is not stored for its successor, but one in a restored topic is"""

        def commit(offset, epoch, *suffixes):
            """Return the offsets that the topics have afterward."""
            topics = [
                {
                    "name": self.name + one,
                    "partition_indexes": [0],
                    "partitions": [{"committed_offset": offset, "committed_leader_epoch": epoch}],
                }
                for one in suffixes
            ]
            response = self.ask(
                "offset_commit", 9, member_id="member", generation_id_or_member_epoch=member.fields["member_epoch"], topics=topics
            )
            self.assertEqual({one["partitions"][0]["error_code"] for one in response["topics"]}, {0})
            return self.fetch(topics=topics)

        def recreate(suffix):
            before = self.leader_epoch(suffix)
            self.admin.call("delete_topics", topics=[{"name": self.name + suffix}], timeout_ms=60000)
            self.create(suffix)
            return before, self.leader_epoch(suffix, before)

        self.create("kept")
        low = self.leader_epoch("kept")
        login = ["--user=admin", f"--password-file={self.authority.directory / 'admin.password'}"]
        for action in "delete", "restore":
            self.assertEqual(self.cluster.type("topic", action, self.name + "kept", *login).returncode, 0)
        self.leader_epoch("kept")
        member = Member(self).expect("")
        self.assertEqual(commit(1, low, "kept"), [1])
        member.fields["subscribed_topic_names"].append(self.name + "kept")
        member.expect("", "kept")
        old, new = recreate("")
        self.assertEqual(commit(2, old, ""), [-1])
        member.expect("kept")  # It has not yet confirmed the revocation.
        self.assertEqual(commit(3, old, "", "kept"), [-1, 3])
        self.assertEqual([commit(4, new, ""), commit(5, -1, "")], [[4], [5]])
        member.expect("", "kept")
        self.assertEqual(commit(6, old, ""), [5])

    def test_unknown_topic_id(self):
        """group members: a commit for a deleted topic gets the error that lets Java's consumer finish a revocation"""

        def commit():
            response = self.ask(
                "offset_commit",
                10,
                member_id="member",
                generation_id_or_member_epoch=member.fields["member_epoch"],
                topics=[{"topic_id": self.ids[""], "partitions": [{"committed_offset": 7}]}],
            )
            return response["topics"][0]["partitions"][0]["error_code"]

        member = Member(self).expect("")
        self.admin.call("delete_topics", topics=[{"name": self.name}], timeout_ms=60000)
        self.assertEqual(commit(), UNKNOWN_TOPIC)
        member.expect().beat(topic_partitions=[])
        self.assertEqual(commit(), UNKNOWN_TOPIC_ID)

    def test_regex(self):
        """group members: a regular expression follows the topics that its user may describe"""
        self.add(
            *test_auth.credentials("ann"),
            allow("ann", READ, GROUP, self.name),
            *(allow("ann", READ, TOPIC, self.name + one) for one in "abx"),
        )
        member = Member(self, user="ann", subscribed_topic_names=[], subscribed_topic_regex=f"{self.name}[ab]?").expect()
        for suffix in "xab":
            self.create(suffix)
        member.expect("a", "b")
        self.admin.call("delete_topics", topics=[{"name": self.name + "a"}], timeout_ms=60000)
        self.admin.call("create_partitions", topics=[{"name": self.name + "b", "count": 2}], timeout_ms=60000)
        member.expect("b", partitions=(0, 1))
        member.fields |= {"subscribed_topic_regex": "", "subscribed_topic_names": [self.name + "x"]}
        self.assertEqual(member.expect("x").beat(subscribed_topic_names=[self.name]), TOPIC_DENIED)
        Member(self, member_id="other").expect("")
        group = self.describe(connection=member.connection)
        self.assertEqual([group["error_code"], group["members"]], [TOPIC_DENIED, []])

    def test_new_regex(self):
        """group members: a join is given its named topics, and the matches of a new regular expression follow"""
        self.create("a")
        member = Member(self, subscribed_topic_regex=self.name + "a")
        self.assertEqual([member.beat(), [one["topic_id"] for one in member.fields["topic_partitions"]]], [0, [self.ids[""]]])
        member.expect("", "a")

    def test_slow_regex(self):
        """group members: several heartbeats share the work for an expensive regular expression"""
        suffixes = ["a" * count for count in range(200, 204)]
        for suffix in suffixes:
            self.create(suffix)
        Member(self, subscribed_topic_regex=self.name + "(a*){100}").expect("", *suffixes)

    def test_complex_regex(self):
        """group members: a new topic for which the expression is too complex stops no running member"""
        member = Member(self, subscribed_topic_regex=self.name + "x(a*){1000}").expect("")
        self.create("xaa")
        harness.wait_for("the warning", lambda: member.expect("") and "group_topics_ignored" in self.node.log_tail())
        why = ["why", "--json", "--user=admin", f"--password-file={self.authority.directory / 'admin.password'}"]
        harness.wait_for("the finding", lambda: member.expect("") and "group_topics_ignored" in self.cluster.type(*why).stdout)

    def test_refusals(self):
        """group members: a refused join creates no group"""
        member = Member(self)
        for error, fields in (
            (INVALID, {"member_id": ""}),
            (INVALID, {"member_id": "x" * 257}),
            (INVALID, {"member_epoch": -2}),
            (INVALID, {"topic_partitions": None}),
            (UNKNOWN_MEMBER, {"member_epoch": 1}),
            (UNKNOWN_MEMBER, {"topic_partitions": None, "rebalance_timeout_ms": -1}),
            (UNKNOWN_ASSIGNOR, {"server_assignor": "sticky"}),
            (INVALID_REGEX, {"subscribed_topic_regex": "("}),
        ):
            self.assertEqual(member.beat(**fields), error, fields)
        self.assertEqual(self.describe()["error_code"], NOT_FOUND)
        self.assertEqual(member.beat(0, member_id=""), 0)
        self.assertRegex(member.fields["member_id"], "^test-")

    def test_describe(self):
        """group members: old and new tools see a group that is moving a partition"""
        first = Member(self, instance_id="b", rack_id="east", server_assignor="range").expect("")
        second = Member(self, member_id="other", instance_id="a")
        harness.wait_for("a new target", lambda: second.beat() == 0 and self.listed(states_filter=["reconciling"]))
        first.expect()  # It has been told to give the partition back, but has not confirmed that.
        group = self.describe()
        self.assertEqual([group["assignor_name"], self.listed(types_filter=["classic", "share"])], ["range", []])
        self.assertEqual(
            [
                (one["rack_id"], *(len(one[key]["topic_partitions"]) for key in ("assignment", "target_assignment")))
                for one in group["members"]
            ],
            [("east", 1, 0), (None, 0, 1)],
        )
        members = self.ask("describe_groups", groups=[self.name])["groups"][0]["members"]
        self.assertEqual([self.name.encode() in one["member_assignment"] for one in members], [True, False])

    def test_share(self):
        """group members: a share group shares its partitions, but not its id"""
        members = [Member(self, "share", member_id=name).expect("") for name in "ab"]
        self.assertEqual(
            [one["assignment"]["topic_partitions"][0]["topic_name"] for one in self.describe("share")["members"]], [self.name] * 2
        )
        self.assertEqual([self.listed(), self.delete()], [[("share", "Stable")], NOT_EMPTY])
        self.assertEqual([one.beat(member_epoch=-1) for one in members], [0, 0])
        self.assertEqual(
            [Member(self).beat(), self.write(), self.write("offset_delete", 0), self.describe()["error_code"]], [NOT_FOUND] * 4
        )
        self.assertEqual([self.join_classic()["error_code"], self.delete(), self.write()], [OTHER_PROTOCOL, 0, 0])
        self.assertEqual(Member(self, "share").beat(), NOT_FOUND)
