# SPDX-License-Identifier: Apache-2.0
"""The requests that differential.py sends to both clusters.

A script gets a differential.Side, and states no expected results: Kafka's responses are the expectation. It runs once for each
version of the APIs in its decorator, or only in the highest versions if there are none. The first argument of ask() labels a
request in the report and in differences.txt.
"""

import struct
import time

from kafka_wire import batch

SCRIPTS = []
IDS = {}  # The ids of the topics that Side.topic() has created, by name.
PAST_MS = (int(time.time()) - 86400) * 1000  # Within the default retention, and not normalized to "now".
TOPIC, BROKER = 2, 4  # Resource types.
SET, DELETE, APPEND, SUBTRACT = range(4)  # The operations of IncrementalAlterConfigs.
TIMEOUT = {"TimeoutMs": 30000}


def script(*apis):
    def register(function):
        function.apis = apis
        SCRIPTS.append(function)
        return function

    return register


def topics(name, *indexes, **fields):
    """Return a list of one topic with the partitions @indexes (default: 0), under each name that an API has for them."""
    partitions = [{"Index": index, "Partition": index, "PartitionIndex": index, **fields} for index in indexes or [0]]
    return [
        {
            "Name": name,
            "Topic": name,
            "Partitions": partitions,
            "PartitionData": partitions,
            "PartitionIndexes": indexes or [0],
            "TopicId": IDS.get(name, b"?" * 16),
        }
    ]


def pairs(configs):
    return [{"Name": name, "Value": value} for name, value in (configs or {}).items()]


def new_topic(name, count=1, factor=3, configs=None, replicas=()):
    return {
        "Name": name,
        "NumPartitions": count,
        "ReplicationFactor": factor,
        "Configs": pairs(configs),
        "Assignments": [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)],
    }


def records(*offsets_ms, key=b"key", value=b"value"):
    return [(PAST_MS + offset_ms, key, value) for offset_ms in offsets_ms or [0]]


def produce(c, label, topic, data, *indexes, **fields):
    return c.ask(label, "Produce", **{"Acks": -1, "TopicData": topics(topic, *indexes, Records=data), **TIMEOUT, **fields})


def fill(c, topic, *batches, index=0):
    for data in batches:
        response = c.call("Produce", Acks=-1, TopicData=topics(topic, index, Records=data), **TIMEOUT)
        assert response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0, response


def with_id(c, request):
    """Add the id to a result of topics(). An unknown topic gets an unknown id."""
    found = c.call("Metadata", Topics=[{"Name": request[0]["Name"]}], AllowAutoTopicCreation=False)["Topics"][0]["TopicId"]
    return [request[0] | {"TopicId": found if any(found) else b"?" * 16}]


def fetch(c, label, topic, offset=0, *indexes, partition=None, **fields):
    request = topics(topic, *indexes, **{"FetchOffset": offset, "PartitionMaxBytes": 1 << 20, **(partition or {})})
    return c.ask(label, "Fetch", Topics=with_id(c, request), **fields)


def list_offsets(c, label, topic, timestamp, *indexes, epoch=-1, **fields):
    return c.ask(
        label, "ListOffsets", ReplicaId=-1, Topics=topics(topic, *indexes, Timestamp=timestamp, CurrentLeaderEpoch=epoch), **fields
    )


def only(field, key, prefix):
    """Return a function that reduces a response's array @field to the items whose @key starts with @prefix."""
    return lambda response: response | {field: [item for item in response[field] if item[key].startswith(prefix)]}


# -- The connection and the cluster --


@script(
    "CreateAcls", "DeleteAcls", "AlterUserScramCredentials", "DescribeUserScramCredentials", "AlterClientQuotas", "DescribeClientQuotas"
)
def users(c):
    """ACLs without an authorizer, SCRAM credentials and quotas"""
    user = c.prefix + "ann"
    acl = {"Operation": 3, "PermissionType": 3}
    c.ask(
        "no authorizer",
        "CreateAcls",
        Creations=[acl | {"ResourceType": 2, "ResourceName": "t", "ResourcePatternType": 3, "Principal": "User:ann", "Host": "*"}],
    )
    c.ask("no authorizer", "DeleteAcls", Filters=[acl | {"ResourceTypeFilter": 1, "PatternTypeFilter": 1}])

    password = {"Name": user, "Mechanism": 1, "Iterations": 4096, "Salt": b"salt", "SaltedPassword": bytes(32)}
    named = {"Users": [{"Name": user}]}
    c.ask("missing", "DescribeUserScramCredentials", **named)
    c.ask("missing", "AlterUserScramCredentials", Deletions=[{"Name": user, "Mechanism": 1}])
    for label, change in {"too few iterations": {"Iterations": 1}, "unknown mechanism": {"Mechanism": 9}, "valid": {}}.items():
        c.ask(label, "AlterUserScramCredentials", Upsertions=[password | change])
    c.wait("the password is known", lambda: not c.call("DescribeUserScramCredentials", **named)["Results"][0]["ErrorCode"])
    c.ask("valid", "DescribeUserScramCredentials", **named)

    entity, components = [{"EntityType": "user", "EntityName": user}], [{"EntityType": "user", "MatchType": 0, "Match": user}]
    c.ask("none", "DescribeClientQuotas", Components=components)
    for label, key, value in ("unknown key", "speed", 1), ("negative", "consumer_byte_rate", -1), ("valid", "producer_byte_rate", 1e6):
        c.ask(label, "AlterClientQuotas", Entries=[{"Entity": entity, "Ops": [{"Key": key, "Value": value}]}])
    c.wait("the quota is known", lambda: c.call("DescribeClientQuotas", Components=components)["Entries"])
    c.ask("one user", "DescribeClientQuotas", Components=components)
    c.ask("remove", "AlterClientQuotas", Entries=[{"Entity": entity, "Ops": [{"Key": "producer_byte_rate", "Value": 0, "Remove": True}]}])


@script()
def client_quotas(c):
    """quotas of client ids"""
    user, client = c.prefix + "ann", c.prefix + "app"
    ops = [{"Key": key, "Value": 1e9} for key in ("producer_byte_rate", "consumer_byte_rate")]
    for entity in {"client-id": client}, {"user": user, "client-id": client + "2"}, {"user": user + "2", "client-id": None}:
        label = str(entity).replace(c.prefix, "")
        components = [{"EntityType": kind, "MatchType": int(not name), "Match": name} for kind, name in entity.items()]
        c.ask(
            label,
            "AlterClientQuotas",
            Entries=[{"Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()], "Ops": ops}],
        )
        c.wait(
            "the quota is known",
            lambda: [one for one in c.call("DescribeClientQuotas", Components=components)["Entries"] if one["Values"][1:]],
        )
        c.ask(label, "DescribeClientQuotas", Components=components, Strict=True)
        for is_strict in (False, True):
            c.ask(f"a part of {label}, strict {is_strict}", "DescribeClientQuotas", Components=components[:1], Strict=is_strict)


@script("ApiVersions", "SaslHandshake", "SaslAuthenticate", "DescribeAcls")
def connection(c):
    """version negotiation, SASL, ACLs and malformed requests"""
    software = {"ClientSoftwareName": "script", "ClientSoftwareVersion": "1.0"}
    c.ask("valid", "ApiVersions", lambda response: response["ErrorCode"], **software)
    c.ask("invalid software name", "ApiVersions", lambda response: response["ErrorCode"], **software | {"ClientSoftwareName": "a b!"})
    c.send("ApiVersions", version=99, **software)("future version", layout=0)
    c.ask("no SASL listener", "SaslHandshake", line=1, Mechanism="PLAIN")
    c.ask("no handshake", "SaslAuthenticate", line=2, AuthBytes=b"\0user\0password")
    c.ask("no authorizer", "DescribeAcls", ResourceTypeFilter=1, PatternTypeFilter=1, Operation=1, PermissionType=1)
    c.ask("future version", "Metadata", version=99)
    c.ask("removed version", "Fetch", version=3)
    c.ask("truncated", "Metadata", version=4, edit=lambda body: body[:-2])
    c.ask("trailing bytes", "Metadata", lambda response: response["Topics"], version=4, edit=lambda body: body + b"more")
    c.ask("array longer than the request", "DescribeGroups", version=0, edit=lambda body: struct.pack(">i", 1 << 30))
    c.ask("null group id", "Heartbeat", version=0, GroupId=None)
    c.ask("unknown tagged field", "Metadata", lambda response: response["Topics"], version=9, edit=lambda body: body[:-1] + b"\1\x63\2ab")


@script("Metadata", "DescribeCluster")
def metadata(c):
    """metadata and automatic topic creation"""
    topic, version = c.topic("a", 2), c.version("Metadata")

    def ask(label, *names, **fields):
        return c.ask(label, "Metadata", Topics=[{"Name": name} for name in names], **{"AllowAutoTopicCreation": False, **fields})

    found = ask("one topic", topic)
    ask("same topic twice", topic, topic)
    ask("authorized operations", topic, IncludeClusterAuthorizedOperations=True, IncludeTopicAuthorizedOperations=True)
    c.ask("all topics", "Metadata", only("Topics", "Name", c.prefix), Topics=None if version else [])
    ask("invalid names", "", ".", "a b", "x" * 250, AllowAutoTopicCreation=True)
    if version >= 4:
        ask("no topics")
        ask("unknown topic", c.prefix + "unknown", topic)
        ask("invalid names without creation", "", "a b")
    if version >= 10:
        c.ask("by id", "Metadata", Topics=[{"Name": None, "TopicId": found["Topics"][0]["TopicId"]}])
        c.ask("by unknown id", "Metadata", Topics=[{"Name": None, "TopicId": b"0123456789abcdef"}])
    c.call("Metadata", version=version, Topics=[{"Name": c.prefix + "automatic"}], AllowAutoTopicCreation=True)
    c.settle(c.prefix + "automatic", 1)
    ask("created automatically", c.prefix + "automatic")
    c.ask("brokers", "DescribeCluster")
    c.ask("authorized operations", "DescribeCluster", IncludeClusterAuthorizedOperations=True)
    c.ask("controllers", "DescribeCluster", EndpointType=2)
    c.ask("unknown endpoint type", "DescribeCluster", EndpointType=9)


@script()
def partition_pages(c):
    """describing partitions in pages"""
    first, second = c.topic("a", 3), c.topic("b", 2)

    def ask(label, *names, limit=2000, cursor=None):
        c.ask(
            label,
            "DescribeTopicPartitions",
            Topics=[{"Name": name} for name in names or (second, first, first)],
            ResponsePartitionLimit=limit,
            Cursor=cursor and dict(zip(("TopicName", "PartitionIndex"), cursor)),
        )

    for limit in (0, 2, 3, 4, 5):
        ask(f"limit {limit}", limit=limit)
    for label, cursor in {
        "first topic": (first, 2),
        "second topic": (second, 0),
        "other topic": ("other", 0),
        "negative": (first, -1),
    }.items():
        ask(f"cursor: {label}", second, first, cursor=cursor)
    ask("unknown topics", c.prefix + "unknown", "a b")
    c.ask("all topics", "DescribeTopicPartitions", only("Topics", "Name", c.prefix))


@script("DescribeQuorum", "UpdateFeatures", "ListConfigResources")
def cluster(c):
    """the quorum, features and resources of the cluster"""

    def leader(response):
        """The clusters have different voters."""
        log = response["Topics"][0]["Partitions"][0]
        own = [one for one in log["CurrentVoters"] if one["ReplicaId"] == log["LeaderId"]]
        return log | {
            "HighWatermark": log["HighWatermark"] > 0,
            "CurrentVoters": [one | {"ReplicaDirectoryId": b""} for one in own],
            "Observers": len(log["CurrentVoters"] + log["Observers"]),
        }

    for node in c.nodes:
        c.ask(f"node {node}", "DescribeQuorum", leader, node=node, Topics=[{"TopicName": "__cluster_metadata", "Partitions": [{}]}])
    c.ask("another topic", "DescribeQuorum", Topics=[{"TopicName": "other", "Partitions": [{}]}])
    c.ask("unknown broker", "UnregisterBroker", BrokerId=99)
    c.ask("fenced brokers", "DescribeCluster", IncludeFencedBrokers=True)
    for name, level in ("group.version", 1), ("group.version", 0), ("share.version", 9), ("no.such", 1):
        c.ask(f"{name}={level}", "UpdateFeatures", FeatureUpdates=[{"Feature": name, "MaxVersionLevel": level}])
    for name in "metadata", "transaction", "group", "share":
        c.ask(
            name,
            "ApiVersions",
            lambda response: only("FinalizedFeatures", "Name", name)(response)["FinalizedFeatures"],
            version=4,
            ClientSoftwareName="script",
            ClientSoftwareVersion="1.0",
        )
    c.topic("a")
    for types in [], [TOPIC], [16], [TOPIC, 3]:
        c.ask(f"types {types}", "ListConfigResources", only("ConfigResources", "ResourceName", c.prefix), ResourceTypes=types)
    c.ask("brokers", "ListConfigResources", ResourceTypes=[BROKER])


# -- Records --


@script("Produce")
def producing(c):
    """valid and invalid produce requests"""
    topic, one = c.topic("a", 2, {"max.message.bytes": "2000", "message.timestamp.after.max.ms": "3600000"}), batch(records())
    produce(c, "one record", topic, one)
    if c.version("Produce") < 3:
        return
    produce(c, "two partitions", topic, batch(records(0, 1, 2)), 0, 1)
    produce(c, "null key and value", topic, batch(records(key=None, value=None)))
    produce(c, "no timestamp", topic, batch([(-1, b"key", b"value")]))
    for codec in (1, 2, 3, 4):
        produce(c, f"codec {codec}", topic, batch(records(0, 1), Attributes=codec))
    produce(c, "acks=1", topic, one, Acks=1)
    c.send("Produce", Acks=0, TopicData=topics(topic, Records=one), **TIMEOUT)
    produce(c, "after acks=0", topic, one)
    fetch(c, "what was accepted", topic, version=12)
    produce(c, "acks=0 to an unknown topic", c.prefix + "unknown", one, Acks=0)
    produce(c, "acks=2", topic, one, Acks=2)
    produce(c, "unknown topic", c.prefix + "unknown", one)
    produce(c, "unknown partitions", topic, one, 1, 2, -1)
    produce(c, "invalid topic name", "a b", one)
    produce(c, "not the leader", topic, one, node=c.other())
    c.ask("no topics", "Produce", Acks=-1, **TIMEOUT)
    for label, data in {
        "empty records": b"",
        "truncated header": one[:40],
        "truncated batch": one[:-1],
        "two batches": one + one,
        "wrong checksum": batch(records(), Crc=1),
        "magic 1": batch(records(), Magic=1),
        "magic 3": batch(records(), Magic=3),
        "length 5": batch(records(), Length=5),
        "no records": batch([]),
        "count too high": batch(records(), Count=2, LastOffsetDelta=1),
        "count too low": batch(records(0, 1), Count=1, LastOffsetDelta=0),
        "wrong last offset delta": batch(records(0, 1), LastOffsetDelta=5),
        "too large": batch(records(value=bytes(2000))),
        "bytes after the records": batch(records(), lambda body: body + b"\0"),
        "codec 5": batch(records(), Attributes=5),
        "damaged gzip": batch(records(), lambda body: body[:12], Attributes=1),
        "control batch": batch(records(), Attributes=0x20),
        "transactional batch": batch(records(), Attributes=0x10, ProducerId=7, ProducerEpoch=0, BaseSequence=0),
        "no sequence": batch(records(), ProducerId=7, ProducerEpoch=0),
        "next week": batch(records(8 * 86400_000)),
    }.items():
        produce(c, label, topic, data)
    produce(c, "after the invalid batches", topic, one)
    produce(c, "base offset 5", topic, batch(records(), BaseOffset=5), 1)


@script()
def topic_settings(c):
    """topic configurations that affect produce requests"""
    topic = c.topic("compacted", 1, {"cleanup.policy": "compact"})
    produce(c, "tombstone", topic, batch(records(value=None)))
    for codec in (0, 1):
        produce(c, f"no key, codec {codec}", topic, batch(records() + records(key=None), Attributes=codec))
    topic = c.topic("stamped", 1, {"message.timestamp.type": "LogAppendTime"})
    for codec in (0, 1):
        produce(c, f"log append time, codec {codec}", topic, batch(records(0, 1), Attributes=codec))
    fetch(c, "log append time", topic)
    list_offsets(c, "log append time", topic, PAST_MS + 5)
    topic = c.topic("recent", 1, {"message.timestamp.before.max.ms": "60000"})
    produce(c, "timestamp too old", topic, batch(records()))
    topic = c.topic("plain")
    produce(c, "wrong max timestamp", topic, batch(records(0, 9), MaxTimestamp=PAST_MS))
    list_offsets(c, "after a wrong max timestamp", topic, PAST_MS + 5)
    produce(c, "no max timestamp", topic, batch(records(20, 29), MaxTimestamp=-1))
    list_offsets(c, "after no max timestamp", topic, PAST_MS + 25)
    produce(c, "log append time set by the client", topic, batch(records(), Attributes=8))
    c.group("any")  # Kafka creates its offsets topic on first use.
    produce(c, "internal topic", "__consumer_offsets", batch(records()), version=12)


@script("InitProducerId")
def idempotence(c):
    """idempotent producers"""
    topic = c.topic("a")
    c.wait("a producer id", lambda: c.call("InitProducerId", TransactionalId=None)["ErrorCode"] == 0)
    producer = c.ask("new", "InitProducerId", TransactionalId=None)["ProducerId"]
    c.ask("again", "InitProducerId", TransactionalId=None, ProducerId=producer, ProducerEpoch=0)
    c.ask("id without epoch", "InitProducerId", TransactionalId=None, ProducerId=producer)
    c.ask("empty transactional id", "InitProducerId", TransactionalId="", TransactionTimeoutMs=1000)
    for label, epoch, sequence, count in [
        ("first", 0, 0, 2),
        ("next", 0, 2, 1),
        ("retry", 0, 2, 1),
        ("older retry", 0, 0, 2),
        ("overlap", 0, 1, 2),
        ("gap", 0, 9, 1),
        *((f"sequence {n}", 0, n, 1) for n in range(3, 8)),
        ("oldest remembered retry", 0, 3, 1),
        ("forgotten retry", 0, 2, 1),
        ("new epoch with a gap", 1, 8, 1),
        ("new epoch", 1, 0, 1),
        ("old epoch", 0, 8, 1),
        ("retry in the old epoch", 0, 7, 1),
    ]:
        produce(c, label, topic, batch(records(*range(count)), ProducerId=producer, ProducerEpoch=epoch, BaseSequence=sequence), version=11)
    for label, sequence in (("unknown producer in mid-sequence", 2**31 - 2), ("sequence wraps", 1)):
        produce(c, label, topic, batch(records(0, 1, 2), ProducerId=producer + 10**6, ProducerEpoch=0, BaseSequence=sequence), version=11)
    fetch(c, "what was accepted", topic)


@script("Fetch")
def fetching(c):
    """fetch requests"""
    topic, three = c.topic("a", 3), batch(records(0, 1, 2))
    fill(c, topic, three, three, batch(records(3), Attributes=1))
    fill(c, topic, three, index=1)
    for offset in (0, 1, 3, 6, 7, 8, -1):
        fetch(c, f"offset {offset}", topic, offset)
    fetch(c, "three partitions", topic, 0, 0, 1, 2)
    fetch(c, "read committed", topic, IsolationLevel=1)
    for limit in (0, 1, len(three), 2 * len(three) - 1, 2 * len(three)):
        fetch(c, f"partition limit {limit}", topic, 0, 2, 0, 1, partition={"PartitionMaxBytes": limit})
        fetch(c, f"response limit {limit}", topic, 0, 1, 0, MaxBytes=limit)
    fetch(c, "less than min bytes", topic, MinBytes=10000, MaxWaitMs=50)
    fetch(c, "unknown partitions", topic, 0, 1, 3, -1)
    fetch(c, "unknown topic", c.prefix + "unknown")
    fetch(c, "current epoch", topic, partition={"CurrentLeaderEpoch": c.partitions(topic)[0]["LeaderEpoch"]})
    fetch(c, "future epoch", topic, partition={"CurrentLeaderEpoch": 2**30})
    fetch(c, "unknown session", topic, SessionId=12345, SessionEpoch=1)
    fetch(c, "unknown rack", topic, RackId="nowhere")
    fetch(c, "from a follower", topic, node=c.other(), MinBytes=3 * len(three) - 20, MaxWaitMs=30000)
    c.ask("no topics", "Fetch", MinBytes=1, MaxWaitMs=600_000)
    waiting = c.send("Fetch", line=1, Topics=with_id(c, topics(topic, 2, PartitionMaxBytes=1000)), MinBytes=1, MaxWaitMs=600_000)
    fill(c, topic, batch(records()), index=2)
    waiting("long poll")
    fill(c, topic, batch(records(), Attributes=4), index=2)
    fetch(c, "zstd", topic, 1, 2)
    fetch(c, "not a replica", c.topic("single", replicas=[1]), node=2)


@script("Fetch")
def fetch_sessions(c):
    """fetch sessions"""
    topic = c.topic("a", 3)
    session = fetch(c, "new session", topic, 0, 0, 1, 2, SessionEpoch=0).get("SessionId", 0)

    def poll(label, epoch, *forgotten, **fields):
        gone = [with_id(c, topics(topic))[0] | {"Partitions": forgotten}] if forgotten else []
        c.ask(label, "Fetch", SessionId=session, SessionEpoch=epoch, ForgottenTopicsData=gone, **fields)

    poll("nothing new", 1)
    fill(c, topic, batch(records()), index=1)
    poll("one partition has records", 2, MinBytes=1, MaxWaitMs=30000)
    poll("same position", 3)
    fetch(c, "new position", topic, 1, 1, SessionId=session, SessionEpoch=4)
    poll("old epoch", 4)
    fill(c, topic, batch(records()), index=2)
    poll("forgotten partition", 5, 2)
    poll("all forgotten", 6, 0, 1)
    poll("closed session", 7)
    session = fetch(c, "second session", topic, SessionEpoch=0).get("SessionId", 0)
    poll("session of another connection", 1, line=1)


@script("ListOffsets", "DeleteRecords")
def offsets(c):
    """listing offsets and deleting records"""
    topic = c.topic("a", 2)
    fill(c, topic, batch(records(10, 30, 20)), batch(records(40, 70, 50), Attributes=1), batch(records(60)))
    for timestamp in (-1, -2, -3, -4, -5, -6, -99, 0):
        list_offsets(c, f"timestamp {timestamp}", topic, timestamp, 0, 1)
    for offset_ms in (10, 15, 31, 50, 70, 71):
        list_offsets(c, f"at {offset_ms} ms", topic, PAST_MS + offset_ms)
    list_offsets(c, "read committed", topic, -1, IsolationLevel=1)
    list_offsets(c, "unknown partitions", topic, -1, 0, 2, -1)
    list_offsets(c, "same partition twice", topic, -1, 0, 0)
    list_offsets(c, "unknown topic", c.prefix + "unknown", -1)
    list_offsets(c, "future epoch", topic, -1, epoch=2**30)
    list_offsets(c, "not the leader", topic, -1, node=c.other())

    def delete(label, offset, *indexes, name=topic, **fields):
        c.ask(label, "DeleteRecords", Topics=topics(name, *indexes, Offset=offset), **TIMEOUT, **fields)

    for offset in (0, 1, 8, -2):
        delete(f"before offset {offset}", offset)
    delete("already deleted", 0)
    list_offsets(c, "earliest after a deletion", topic, -2)
    list_offsets(c, "deleted timestamp", topic, PAST_MS)
    fetch(c, "deleted offset", topic, 0, version=12)
    fetch(c, "rest of a batch", topic, 1, version=12)
    delete("everything", -1, 0, 1)
    produce(c, "after a deletion", topic, batch(records()), version=11)
    delete("unknown partition", 0, 2)
    delete("unknown topic", 0, name=c.prefix + "unknown")
    delete("not the leader", 0, node=c.other())
    if c.round == 0:
        delete("compacted topic", 0, name=c.topic("compacted", 1, {"cleanup.policy": "compact"}))


@script("OffsetForLeaderEpoch", "ElectLeaders")
def leaders(c):
    """leader epochs, elections and reassignment"""
    topic = c.topic("a", replicas=[1, 2])
    fill(c, topic, batch(records(0, 1)))
    old = c.partitions(topic)[0]["LeaderEpoch"]

    def reassign(label, replicas, name=topic, index=0):
        c.ask(label, "AlterPartitionReassignments", Topics=topics(name, index, Replicas=replicas))

    def elect(label, name=topic, index=0, **fields):
        c.ask(label, "ElectLeaders", TopicPartitions=[{"Topic": name, "Partitions": [index]}], **fields)

    elect("already the preferred leader")
    elect("unclean", ElectionType=1)
    elect("unknown partition", index=5)
    elect("unknown topic", c.prefix + "unknown")
    for label, replicas in {
        "unknown node": [1, 9],
        "same node twice": [1, 1],
        "no nodes": [],
        "nothing to cancel": None,
        "no change": [1, 2],
    }.items():
        reassign(label, replicas)
    reassign("unknown partition", [1, 2], index=5)
    reassign("unknown topic", [1, 2], c.prefix + "unknown")
    reassign("move", [3, 2])
    c.wait("the move ends", lambda: c.partitions(topic)[0]["ReplicaNodes"] == [3, 2])
    c.elect(topic, 1, 3)
    c.ask("finished", "ListPartitionReassignments", Topics=topics(topic))
    c.ask("unknown topic", "ListPartitionReassignments", Topics=topics(c.prefix + "unknown"))
    c.ask("all", "ListPartitionReassignments", only("Topics", "Name", c.prefix))
    produce(c, "to the old leader", topic, batch(records()), version=11)
    c.node, new = 3, c.partitions(topic)[0]["LeaderEpoch"]
    fill(c, topic, batch(records()))
    fetch(c, "old epoch", topic, partition={"CurrentLeaderEpoch": old}, version=12)
    list_offsets(c, "old epoch", topic, -1, epoch=old, version=8)

    def ask(label, epoch, current=-1, name=topic, **fields):
        c.ask(label, "OffsetForLeaderEpoch", Topics=topics(name, LeaderEpoch=epoch, CurrentLeaderEpoch=current), **fields)

    for label, epoch in {"old": old, "current": new, "future": new + 1, "undefined": -1}.items():
        ask(f"end of the {label} epoch", epoch)
        ask(f"client is in the {label} epoch", old, epoch)
    ask("unknown topic", 0, name=c.prefix + "unknown")
    ask("not the leader", old, node=2)


@script()
def replica_counts(c):
    """changing the replica count of one partition"""
    topic = c.topic("a", 2, replicas=[1, 2])
    fill(c, topic, batch(records()))
    c.ask("not allowed", "AlterPartitionReassignments", Topics=topics(topic, Replicas=[1]), AllowReplicationFactorChange=False)
    for replicas in [1, 2, 3], [1]:
        c.ask(f"to {replicas}", "AlterPartitionReassignments", Topics=topics(topic, Replicas=replicas))
        c.wait("the move ends", lambda: c.partitions(topic)[0]["ReplicaNodes"] == replicas)
        c.elect(topic, 2, 1)
        c.ask(f"on {replicas}", "Metadata", Topics=[{"Name": topic}])
        produce(c, f"on {replicas}", topic, batch(records()))


# -- Topics and configurations --


@script("CreateTopics", "DeleteTopics", "CreatePartitions")
def topic_administration(c):
    """creating, growing and deleting topics"""
    topic = c.prefix + "a"

    def brief(response):
        """The script `configurations` compares the defaults."""
        return [
            one | {"Configs": [item for item in one.get("Configs") or [] if item["Name"] == "retention.ms"]} for one in response["Topics"]
        ]

    def create(label, *requests, **fields):
        return c.ask(label, "CreateTopics", brief, Topics=requests, **fields)

    create("validate only", new_topic(topic, 2), validateOnly=True)
    create("valid", new_topic(topic, 2, 2, {"retention.ms": "3600000"}))
    create("exists", new_topic(topic))
    create("exists, validate only", new_topic(topic), validateOnly=True)
    create("defaults", new_topic(c.prefix + "b.c", -1, -1))
    create("period and underscore collide", new_topic(c.prefix + "b_c"))
    create("same name twice", new_topic(c.prefix + "twice"), new_topic(c.prefix + "twice"))
    create("invalid names", *(new_topic(name) for name in ("", ".", "..", "a b", "a/b", "é", "x" * 250)))
    create("longest name", new_topic(c.prefix.ljust(249, "x")))
    create("no topics")
    for number, (label, arguments) in enumerate(
        {
            "0 partitions": (0, 1),
            "-2 partitions": (-2, 1),
            "0 replicas": (1, 0),
            "4 replicas": (1, 4),
            "unknown configuration": (1, 1, {"no.such": "1"}),
            "invalid number": (1, 1, {"retention.ms": "soon"}),
            "null value": (1, 1, {"retention.ms": None}),
            "invalid policy": (1, 1, {"cleanup.policy": "never"}),
            "assignment and counts": (1, 1, None, [[1]]),
            "assignment to an unknown node": (-1, -1, None, [[9]]),
            "assignment to a node twice": (-1, -1, None, [[1, 1]]),
            "empty assignment": (-1, -1, None, [[]]),
            "uneven assignment": (-1, -1, None, [[1], [1, 2]]),
            "assignment": (-1, -1, None, [[2, 3], [3, 1]]),
        }.items()
    ):
        create(label, new_topic(f"{c.prefix}{number}", *arguments))
    create("assignment with a gap", new_topic(c.prefix + "gap", -1, -1) | {"Assignments": [{"PartitionIndex": 1, "BrokerIds": [1]}]})

    def grow(label, count, replicas=None, names=(topic,), **fields):
        assignments = replicas and [{"BrokerIds": ids} for ids in replicas]
        c.ask(
            label,
            "CreatePartitions",
            Topics=[{"Name": name, "Count": count, "Assignments": assignments} for name in names],
            **TIMEOUT,
            **fields,
        )

    c.settle(topic, 2)
    grow("validate only", 9, ValidateOnly=True)
    for count in (3, 2, 0, -1):
        grow(f"to {count}", count)
    grow("to the same count", 3)
    grow("unknown topic", 3, names=[c.prefix + "unknown"])
    grow("same topic twice", 5, names=[topic, topic])
    for label, replicas in {
        "too many assignments": [[1, 2], [1, 2]],
        "too few replicas": [[1]],
        "unknown node": [[1, 9]],
        "assignment": [[3, 1]],
    }.items():
        grow(label, 4, replicas)
    c.settle(topic, 4)
    c.ask("grown", "Metadata", Topics=[{"Name": topic}])

    def delete(label, *names):
        c.ask(label, "DeleteTopics", TopicNames=names, Topics=[{"Name": name} for name in names], **TIMEOUT)

    delete("same topic twice", topic, topic)
    delete("valid and unknown", topic, c.prefix + "unknown")
    delete("deleted", topic)
    delete("invalid name", "a b")
    delete("no topics")
    c.settle(topic, 0)
    created = create("after a deletion", new_topic(topic))["Topics"][0]
    if c.version("CreateTopics") >= 7:
        for label, request in {
            "name and id": {"Name": topic, "TopicId": created["TopicId"]},
            "neither name nor id": {},
            "by id": {"TopicId": created["TopicId"]},
            "by unknown id": {"TopicId": b"0123456789abcdef"},
        }.items():
            c.ask(label, "DeleteTopics", Topics=[request], **TIMEOUT)


@script("DescribeConfigs", "AlterConfigs", "IncrementalAlterConfigs")
def configurations(c):
    """describing and changing configurations"""
    topic, watched = c.topic("a", 1, {"retention.ms": "3600000"}), ["retention.ms", "retention.bytes", "cleanup.policy"]

    def resource(name=topic, kind=TOPIC, **fields):
        return [{"ResourceType": kind, "ResourceName": name, **fields}]

    def describe(label, keys=watched, name=topic, kind=TOPIC, **fields):
        c.ask(label, "DescribeConfigs", Resources=resource(name, kind, ConfigurationKeys=keys), **fields)

    def describe_when(label, key, value):
        request = resource(ConfigurationKeys=[key])
        c.wait(f"{key} is {value}", lambda: c.call("DescribeConfigs", Resources=request)["Results"][0]["Configs"][0]["Value"] == value)
        describe(label)

    def alter(label, configs, name=topic, kind=TOPIC, **fields):
        c.ask(label, "AlterConfigs", Resources=resource(name, kind, Configs=pairs(configs)), **fields)

    def change(label, *changes, name=topic, **fields):
        configs = [{"ConfigOperation": operation, "Name": key, "Value": value} for operation, key, value in changes]
        c.ask(label, "IncrementalAlterConfigs", Resources=resource(name, Configs=configs), **fields)

    describe("all keys", None)
    describe("synonyms", IncludeSynonyms=True, IncludeDocumentation=True)
    describe("unknown key", ["no.such"])
    describe("unknown topic", name=c.prefix + "unknown")
    describe("invalid topic name", name="a b")
    describe("this broker", ["broker.id", "node.id", "num.partitions", "auto.create.topics.enable", "message.max.bytes"], "1", BROKER)
    describe("broker defaults", None, "", BROKER)
    describe("broker that is not a number", name="one", kind=BROKER)
    describe("unknown resource type", kind=99)
    alter("validate only", {"retention.bytes": "1"}, ValidateOnly=True)
    alter("unknown topic", {}, c.prefix + "unknown")
    alter("unknown resource type", {}, kind=99)
    for key, value in [
        ("no.such", "1"),
        ("retention.ms", "soon"),
        ("retention.ms", "-2"),
        ("retention.ms", None),
        ("segment.bytes", "1"),
        ("min.insync.replicas", "0"),
        ("compression.type", "zip"),
        ("min.cleanable.dirty.ratio", "1.5"),
        ("message.timestamp.type", "Never"),
        ("preallocate", "perhaps"),
        ("max.message.bytes", "3000000000"),
    ]:
        alter(f"{key}={value}", {key: value}, ValidateOnly=True)
        change(f"{key}={value}", (SET, key, value), ValidateOnly=True)
    alter("replace", {"retention.bytes": "1000000000"})
    describe_when("replaced", "retention.bytes", "1000000000")
    change("unknown topic", (SET, "retention.ms", "1"), name=c.prefix + "unknown")
    change("same key twice", (SET, "retention.ms", "1"), (SET, "retention.ms", "2"))
    change("unknown operation", (9, "retention.ms", "1"))
    change("append to a number", (APPEND, "retention.ms", "1"))
    change("delete an unknown key", (DELETE, "no.such", None))
    change(
        "set, delete and append",
        (SET, "retention.ms", "604800000"),
        (DELETE, "retention.bytes", None),
        (APPEND, "cleanup.policy", "compact"),
    )
    describe_when("changed", "retention.bytes", "-1")
    change("subtract", (SUBTRACT, "cleanup.policy", "delete"))
    describe_when("subtracted", "cleanup.policy", "compact")


@script("DescribeLogDirs")
def log_directories(c):
    """log directories"""
    topic = c.topic("a", 2, replicas=[1, 2])
    fill(c, topic, batch(records()))
    c.ask(
        "all topics",
        "DescribeLogDirs",
        lambda response: [only("Topics", "Name", c.prefix)(one) for one in response["Results"]],
        Topics=None,
    )
    c.ask("no topics", "DescribeLogDirs", Topics=[])
    c.ask(
        "one partition and unknown ones",
        "DescribeLogDirs",
        Topics=[{"Topic": topic, "Partitions": [1, 7]}, {"Topic": "unknown", "Partitions": [0]}],
    )
    c.ask("not a replica", "DescribeLogDirs", node=3, Topics=[{"Topic": topic, "Partitions": [0]}])
    for node in (1, 3):
        own = c.call("DescribeLogDirs", node=node, Topics=[{"Topic": topic, "Partitions": [0]}])["Results"][0]["LogDir"]
        for label, path in ("same directory", own), ("unknown directory", "/nowhere"):
            c.ask(
                f"{label} on node {node}",
                "AlterReplicaLogDirs",
                node=node,
                Dirs=[{"Path": path, "Topics": [{"Name": topic, "Partitions": [0, 7]}]}],
            )


# -- Groups --


def subscription(topic):
    """Return version 0 of the member metadata of the protocol type "consumer"."""
    return struct.pack(">hih", 0, 1, len(topic)) + topic.encode() + struct.pack(">i", -1)


class Member:
    """A member of a group, with a connection of its own. Its requests return the function that awaits the response."""

    def __init__(self, c, group, line, instance=None, kind="custom", protocols=None):
        self.c, self.line, self.generation = c, line, -1
        self.fields = {"GroupId": group, "MemberId": "", "GroupInstanceId": instance}
        self.joining = {
            "SessionTimeoutMs": 120_000,
            "RebalanceTimeoutMs": 120_000,
            "ProtocolType": kind,
            "Protocols": [{"Name": name, "Metadata": data} for name, data in (protocols or {"first": b"%d" % line}).items()],
        }

    @property
    def id(self):
        return self.fields["MemberId"]

    def send(self, api, **fields):
        generation = {"GenerationId": self.generation, "GenerationIdOrMemberEpoch": self.generation}
        return self.c.send(api, line=self.line, **self.fields | generation | fields)

    def try_join(self, **fields):
        return self.send("JoinGroup", **self.joining | fields)

    def join(self, **fields):
        if not self.id and not self.fields["GroupInstanceId"] and self.c.version("JoinGroup") >= 4:
            self.fields["MemberId"] = self.try_join()(f"member id for connection {self.line}")["MemberId"]
        receive = self.try_join(**fields)

        def finish(label):
            response = receive(label)
            self.fields["MemberId"], self.generation = response["MemberId"], response["GenerationId"]

        return finish

    def sync(self, *members, **fields):
        assignments = [{"MemberId": member.id, "Assignment": b"share %d" % member.line} for member in members]
        return self.send(
            "SyncGroup", **{"ProtocolType": self.joining["ProtocolType"], "ProtocolName": "first", "Assignments": assignments, **fields}
        )

    def leave(self, **fields):
        return self.send("LeaveGroup", Members=[self.fields | fields], **fields)

    def commit(self, topic, **fields):
        return self.send("OffsetCommit", Topics=topics(topic, CommittedOffset=1), **fields)

    def await_rebalance(self):
        self.c.wait("a rebalance", lambda: self.send("Heartbeat")()["ErrorCode"] == 27)


def describe_group(c, label, group):
    c.ask(label, "DescribeGroups", Groups=[group])
    c.ask(label, "ListGroups", only("Groups", "GroupId", group))


@script("FindCoordinator")
def coordinators(c):
    """finding a coordinator, and asking the wrong node"""
    topic, group = c.topic("a"), c.group("g")
    c.ask("group", "FindCoordinator", Key=group, CoordinatorKeys=[group, group + "2"])
    c.ask("empty group id", "FindCoordinator", Key="", CoordinatorKeys=[""])
    c.ask("no keys", "FindCoordinator")
    c.ask("unknown key type", "FindCoordinator", Key=group, CoordinatorKeys=[group], KeyType=9)
    c.node, member = c.other(), Member(c, group, 1)
    for receive in (member.try_join, member.sync, member.leave, lambda: member.send("Heartbeat"), lambda: member.commit(topic)):
        receive()("not the coordinator")
    c.ask("not the coordinator", "OffsetFetch", GroupId=group, Topics=topics(topic), Groups=[{"GroupId": group, "Topics": topics(topic)}])
    c.ask("not the coordinator", "OffsetDelete", GroupId=group, Topics=topics(topic))
    c.ask("not the coordinator", "DescribeGroups", Groups=[group])
    c.ask("not the coordinator", "DeleteGroups", GroupsNames=[group])


@script("JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "DescribeGroups", "ListGroups", "DeleteGroups")
def membership(c):
    """joining, rebalancing and leaving a group"""
    topic, group = c.topic("a"), c.group("g")
    one, two = Member(c, group, 1, protocols={"other": b"x", "first": b"1"}), Member(c, group, 2)

    def probe(state, member):
        member.send("Heartbeat")(state)
        member.commit(topic)(state)
        for label, fields in {
            "unknown member": {"MemberId": "nobody"},
            "wrong generation": {"GenerationId": 77, "GenerationIdOrMemberEpoch": 77},
        }.items():
            member.send("Heartbeat", **fields)(f"{state}, {label}")
            member.sync(**fields)(f"{state}, {label}")
            member.commit(topic, **fields)(f"{state}, {label}")
        member.try_join(MemberId="nobody")(f"{state}, unknown member")
        member.leave(MemberId="nobody")(f"{state}, unknown member")
        describe_group(c, state, member.fields["GroupId"])

    probe("unknown group", Member(c, c.group("unknown"), 3))
    c.group("g")
    for label, fields in {
        "empty group id": {"GroupId": ""},
        "short session": {"SessionTimeoutMs": 1},
        "long session": {"SessionTimeoutMs": 2**30},
        "no protocols": {"Protocols": []},
        "no protocol type": {"ProtocolType": ""},
    }.items():
        one.try_join(**fields)(label)
    one.join()("first member")
    probe("completing", one)
    one.try_join()("completing, same request again")
    one.sync(one, ProtocolName="other")("first member")
    probe("stable", one)
    one.sync(ProtocolName="other")("stable, same request again")
    one.sync(ProtocolName="wrong")("wrong protocol")
    one.commit(topic, MemberId="", GenerationIdOrMemberEpoch=-1)("not a member")
    c.ask("authorized operations", "DescribeGroups", Groups=[group], IncludeAuthorizedOperations=True)
    for label, fields in {
        "state": {"StatesFilter": ["stable"]},
        "other state": {"StatesFilter": ["Empty", "nonsense"]},
        "type": {"TypesFilter": ["Classic"]},
        "other type": {"TypesFilter": ["consumer"]},
    }.items():
        c.ask(f"filter by {label}", "ListGroups", only("Groups", "GroupId", group), **fields)
    c.ask("has members", "DeleteGroups", GroupsNames=[group])
    c.ask("has members of another protocol type", "OffsetDelete", GroupId=group, Topics=topics(topic))
    two.try_join(ProtocolType="connect")("other protocol type")
    two.try_join(Protocols=[{"Name": "third"}])("no common protocol")
    joining = two.join()
    one.await_rebalance()
    one.sync(ProtocolName="other")("preparing")
    one.commit(topic)("preparing")
    c.ask("preparing", "ListGroups", only("Groups", "GroupId", group))
    one.join()("leader of two")
    joining("follower")
    syncing = two.sync()
    one.sync(two)("leader without an assignment")
    syncing("follower")
    two.join()("stable, follower joins again")
    describe_group(c, "two members", group)
    one.leave()("leader")
    two.send("Heartbeat")("after the leader left")
    two.join()("new leader")
    two.leave()("last member")
    probe("empty", two)
    c.ask("empty", "DeleteGroups", GroupsNames=[group])
    c.ask("deleted", "DeleteGroups", GroupsNames=[group])
    describe_group(c, "deleted", group)
    nameless = Member(c, c.group(""), 4)
    for receive in (nameless.sync, nameless.leave, lambda: nameless.send("Heartbeat")):
        receive()("empty group id")


@script("JoinGroup")
def static_membership(c):
    """static members"""
    if c.version("JoinGroup") < 5:
        return
    topic, group = c.topic("a"), c.group("g")
    old, new = (Member(c, group, line, "instance", "consumer", {"first": subscription("t")}) for line in (1, 2))
    old.join()("first")
    old.sync(old)("first")
    new.join()("replacement")
    new.sync()("replacement")
    for receive in (old.try_join, old.sync, old.leave, lambda: old.send("Heartbeat"), lambda: old.commit(topic, version=9)):
        receive()("fenced")
    new.send("Heartbeat", GroupInstanceId="other")("unknown instance")
    new.send("Heartbeat", GroupInstanceId=None)("no instance")
    c.ask(
        "static member",
        "DescribeGroups",
        lambda response: [one | {"MemberId": ""} for one in response["Groups"][0]["Members"]],
        Groups=[group],
    )
    new.leave(MemberId="", GroupInstanceId="other")("unknown instance")
    new.leave(MemberId="")("by instance")
    describe_group(c, "removed", group)


@script("OffsetCommit", "OffsetFetch")
def committed_offsets(c):
    """committing, fetching and deleting offsets"""
    topic, other, unknown, group = c.topic("a", 3), c.topic("b"), c.prefix + "unknown", c.group("g")

    def commit(label, name, *indexes, **fields):
        c.ask(label, "OffsetCommit", GroupId=group, Topics=topics(name, *indexes, **{"CommittedOffset": 5, **fields}))

    def read(label, request=None, **fields):
        if request is not None or c.version("OffsetFetch") >= 2:
            c.ask(label, "OffsetFetch", GroupId=group, Topics=request, Groups=[{"GroupId": group, "Topics": request}], **fields)

    def delete(label, request):
        c.ask(label, "OffsetDelete", GroupId=group, Topics=request)

    read("unknown group", topics(topic))
    read("everything of an unknown group")
    delete("unknown group", topics(topic))
    commit("valid", topic, 0, CommittedLeaderEpoch=4, CommittedMetadata="é")
    commit("null metadata", topic, 1, CommittedMetadata=None)
    commit("negative offset", other, CommittedOffset=-7)
    commit("unknown partitions", topic, 3, -1)
    commit("unknown topic", unknown)
    commit("metadata too large", topic, 2, CommittedMetadata="x" * 4097)
    c.ask("no topics", "OffsetCommit", GroupId=group)
    read("some", topics(topic, 0, 1, 2, 3) + topics(unknown), RequireStable=True)
    read("no topics", [])
    read("everything")
    describe_group(c, "only offsets", group)
    commit("longest metadata", topic, 2, CommittedMetadata="x" * 4096)
    delete("valid and unknown", topics(topic, 0, 9) + topics(unknown))
    read("after a deletion")
    member = Member(c, group, 1, None, "consumer", {"first": subscription(topic)})
    member.join()("consumer")
    member.sync()("consumer")
    delete("subscribed and not subscribed", topics(topic, 1) + topics(other))
    member.leave()("consumer")
    c.call("DeleteTopics", Topics=[{"Name": topic}], **TIMEOUT)
    c.wait(
        "the offsets of a deleted topic are gone",
        lambda: not c.call("OffsetFetch", Groups=[{"GroupId": group, "Topics": None}])["Groups"][0]["Topics"],
    )
    group = c.group("")
    commit("empty group id", other)
    read("empty group id", topics(other))
    c.ask("empty group id", "DescribeGroups", Groups=[""])
    c.ask("empty group id", "DeleteGroups", GroupsNames=[""])


# -- Transactions --


class Transactor:
    """A transactional producer of partition 0 of a new topic."""

    def __init__(self, c):
        self.c, self.topic, self.name, self.sequence = c, c.topic("a"), c.prefix + "payments", 0
        self.leader, self.fields = c.node, {"TransactionalId": self.name}

        def is_served():
            self.node = max(c.call("FindCoordinator", KeyType=1, CoordinatorKeys=[self.name])["Coordinators"][0]["NodeId"], 1)
            return self.adopt(c.call("InitProducerId", node=self.node, TransactionalId=self.name, TransactionTimeoutMs=60000))

        c.wait("a transaction coordinator", is_served)

    def adopt(self, response):
        if response.get("ProducerId", -1) >= 0:
            self.fields |= {key: response[key] for key in ("ProducerId", "ProducerEpoch")}
            self.sequence = 0
        return response["ErrorCode"] == 0

    def ask(self, label, api, **fields):
        fields = {"node": self.node} | self.fields | fields
        return self.c.ask(label, api, **fields, **{f"V3AndBelow{key}": value for key, value in fields.items()})

    def add(self, label, *indexes, **fields):
        fields["Topics"] = [{"Name": self.topic, "Partitions": indexes or [0]}]
        self.ask(label, "AddPartitionsToTxn", Transactions=[self.fields | fields], **fields)

    def produce(self, label, version, **header):
        header = {"Attributes": 0x10, "BaseSequence": self.sequence} | self.fields | header
        response = produce(
            self.c,
            label,
            self.topic,
            TransactionalId=header.pop("TransactionalId"),
            data=batch(records(), **header),
            node=self.leader,
            version=version,
        )
        self.sequence += response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0

    def end(self, label, commits):
        response = self.ask(label, "EndTxn", Committed=commits)
        self.c.wait(
            "the markers",
            lambda: (
                "Prepare"
                not in self.c.call("DescribeTransactions", node=self.node, TransactionalIds=[self.name])["TransactionStates"][0][
                    "TransactionState"
                ]
            ),
        )
        self.ask(f"{label} again", "EndTxn", Committed=commits)
        self.ask(f"opposite of {label}", "EndTxn", Committed=not commits)
        self.adopt(response)

    def inspect(self, label):
        fetch(self.c, label, self.topic, node=self.leader, IsolationLevel=1)
        for timestamp in (-1, 0):
            list_offsets(self.c, f"{label}, time {timestamp}", self.topic, timestamp, node=self.leader, IsolationLevel=1)
        self.ask(label, "DescribeTransactions", TransactionalIds=[self.name])
        self.ask(label, "ListTransactions", StateFilters=["Ongoing", "Sleeping"], ProducerIdFilters=[self.fields["ProducerId"]])
        self.ask(label, "DescribeProducers", node=self.leader, Topics=topics(self.topic, 0, 1))


@script("EndTxn")
def transactions(c):
    """transactions in both protocol versions"""
    t, version = Transactor(c), c.version("EndTxn") + 7  # Produce 12 goes with EndTxn 5.
    for timeout_ms in (0, 2**31 - 1):
        t.ask(f"timeout {timeout_ms}", "InitProducerId", TransactionTimeoutMs=timeout_ms)
    t.ask("nothing to commit", "EndTxn", Committed=True)
    t.add("unknown partition", 0, 1)
    for label, wrong in (("wrong producer id", {"ProducerId": 10**9}), ("wrong epoch", {"ProducerEpoch": 9})):
        t.add(label, **wrong)
        t.produce(label, version, **wrong)
        t.ask(label, "EndTxn", **wrong)
    t.ask("not the coordinator", "EndTxn", node=t.node % 3 + 1)
    t.inspect("no transaction")
    if c.version("AddPartitionsToTxn") >= 4:
        t.add("verify only", VerifyOnly=True)
    for pattern in (".*-pay(ment)?s", "payments", "(", ""):
        t.ask(f"pattern {pattern}", "ListTransactions", ProducerIdFilters=[t.fields["ProducerId"]], TransactionalIdPattern=pattern)
    for label, commits in (("commit", True), ("abort", False)):
        t.produce(f"not added before the {label}", version)
        t.add(label)
        t.produce(label, version)
        t.produce(f"plain batch before the {label}", version, Attributes=0)
        t.inspect(f"transaction before the {label}")
        t.end(label, commits)
        t.inspect(f"transaction after the {label}")
    t.adopt(t.ask("new epoch", "InitProducerId", TransactionTimeoutMs=60000))
    t.ask("fenced", "EndTxn", ProducerEpoch=0)
    t.add("for the operator")
    t.produce("for the operator", version)
    for label, wrong in (("old epoch", {"ProducerEpoch": 0}), ("abort", {})):
        marker = t.fields | {"Topics": topics(t.topic), "CoordinatorEpoch": 10**9} | wrong
        c.ask(label, "WriteTxnMarkers", node=t.leader, Markers=[marker])
    fetch(c, "transaction that an operator aborted", t.topic, node=t.leader, IsolationLevel=1)


@script("TxnOffsetCommit")
def transactional_offsets(c):
    """offsets in transactions"""
    t, group = Transactor(c), c.group("g")

    def send(label, offset=1, **fields):
        t.ask(label, "TxnOffsetCommit", node=c.node, GroupId=group, Topics=topics(t.topic, 0, 1, CommittedOffset=offset), **fields)

    def read(label):
        for is_stable in (False, True):
            for wanted in (None, topics(t.topic)):
                c.ask(
                    f"{label}, stable {is_stable}, all {not wanted}",
                    "OffsetFetch",
                    version=7,
                    GroupId=group,
                    Topics=wanted,
                    RequireStable=is_stable,
                )

    send("unknown group", GenerationIdOrMemberEpoch=3, MemberId="nobody")
    send("not added")
    t.ask("wrong epoch", "AddOffsetsToTxn", GroupId=group, ProducerEpoch=9)
    for label, commits in (("commit", True), ("abort", False)):
        t.ask(label, "AddOffsetsToTxn", GroupId=group)
        send(f"wrong epoch before the {label}", ProducerEpoch=9)
        send(label, 5 + commits)
        read(f"before the {label}")
        t.end(label, commits)
        read(f"after the {label}")
    t.ask("for members", "AddOffsetsToTxn", GroupId=group)
    member = Member(c, group, 1)
    member.join()("member")
    send("during a rebalance", MemberId=member.id, GenerationIdOrMemberEpoch=member.generation)
    send("wrong generation", MemberId=member.id, GenerationIdOrMemberEpoch=9)
    send("unknown member", MemberId="nobody", GenerationIdOrMemberEpoch=member.generation)
    send("no member")
