# SPDX-License-Identifier: Apache-2.0
"""The scripts of differential.py for share sessions, share offsets and group settings; see differential_scripts.py."""

import base64

from differential_scripts import fill, pairs, records, script, topics, with_id
from kafka_wire import batch, batches_in, only_record_in

GROUP = 32  # A resource type.
ACCEPT, RELEASE, REJECT, RENEW = range(1, 5)


def reset(name, *indexes, offset=0):
    return [topics(name, *indexes, StartOffset=offset)[0] | {"TopicName": name}]


def sessions(c, name, settings=None):
    """Create a share group on a topic with two batches of three records. Return a function that sends a member's request."""
    topic = c.topic(name)
    fill(c, topic, batch(records(0, 1, 2)), batch(records(3, 4, 5)))
    leader, group, epochs = c.node, c.group(name), {}
    c.wait("the group exists", lambda: c.call("AlterShareGroupOffsets", GroupId=group, Topics=reset(topic))["ErrorCode"] == 0)
    if settings:
        resource = {"ResourceType": GROUP, "ResourceName": group}
        assert c.call("IncrementalAlterConfigs", Resources=[resource | {"Configs": pairs(settings)}])["Responses"][0]["ErrorCode"] == 0
        c.wait(
            "the leader has the settings",
            lambda: (
                settings.items()
                <= {
                    one["Name"]: one["Value"]
                    for one in c.call("DescribeConfigs", node=leader, Resources=[resource])["Results"][0]["Configs"]
                }.items()
            ),
        )

    def ask(label, api, *acks, member=1, epoch=None, index=0, **fields):
        if epoch is None:
            epoch = epochs[member] = epochs.get(member, -1) + 1
        rows = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, *types in acks]
        return c.ask(
            label,
            api,
            **{
                "node": leader,
                "line": member,
                "GroupId": group,
                "MemberId": base64.urlsafe_b64encode(bytes([member] * 16))[:22],
                "ShareSessionEpoch": epoch,
                "MaxWaitMs": 20000,
                "MinBytes": 1,
                "MaxRecords": 2,
                "BatchSize": 2,
                "Topics": with_id(c, topics(topic, index, AcknowledgementBatches=rows)),
                **fields,
            },
        )

    return ask


@script("ShareFetch", "ShareAcknowledge")
def share_sessions(c):
    """share sessions and acknowledgements"""
    ask = sessions(c, "jobs")
    ask("no session", "ShareFetch", epoch=1)
    ask("no session", "ShareAcknowledge", epoch=1)
    ask("opening", "ShareAcknowledge", epoch=0)
    ask("opening with acknowledgements", "ShareFetch", (0, 0, ACCEPT), epoch=0)
    ask("first batch", "ShareFetch")
    ask("wrong epoch", "ShareFetch", epoch=9)
    ask("second batch", "ShareFetch", member=2)
    ask("another member's records", "ShareAcknowledge", (3, 5, ACCEPT))
    ask("reversed range", "ShareAcknowledge", (2, 0, ACCEPT))
    ask("too few types", "ShareAcknowledge", (0, 2, ACCEPT, ACCEPT))
    ask("unknown type", "ShareAcknowledge", (0, 2, 9))
    ask("renewal without its flag", "ShareAcknowledge", (0, 2, RENEW))
    ask("renewal", "ShareAcknowledge", (0, 2, RENEW), IsRenewAck=True)
    ask("unknown partition", "ShareAcknowledge", (0, 2, ACCEPT), index=7)
    ask("each type", "ShareAcknowledge", (0, 2, ACCEPT, RELEASE, REJECT))
    ask("repeated below the start", "ShareAcknowledge", (0, 0, ACCEPT))
    ask("repeated above the start", "ShareAcknowledge", (2, 2, ACCEPT))
    ask("released record", "ShareFetch")
    ask("nothing left", "ShareFetch", (1, 1, ACCEPT), MaxWaitMs=100)
    ask("closing", "ShareAcknowledge", (3, 3, ACCEPT), member=2, epoch=-1)
    ask("one of the closed session's records", "ShareFetch", ShareAcquireMode=1, MaxRecords=1)


def records_in(fetch_response):
    batches = batches_in(fetch_response["Responses"][0]["Partitions"][0]["Records"])
    return {"DeadLetters": [only_record_in(one["Body"]) for one in batches]}


@script()
def dead_letters(c):
    """dead letters"""
    c.prefix = "dlq." + c.prefix  # Kafka requires this prefix by default.
    for name, copies in ("plain", "false"), ("copied", "true"):
        target = c.topic(f"{name}-failed", configs={"errors.deadletterqueue.group.enable": "true"})
        ask = sessions(
            c,
            name,
            {
                "errors.deadletterqueue.topic.name": target,
                "errors.deadletterqueue.copy.record.enable": copies,
                "share.delivery.count.limit": "2",
            },
        )

        def read(label, offset):
            c.wait("the dead letter is written", lambda: c.end(target, c.partitions(target)[0]) > offset)
            c.ask(
                f"{name}: {label}",
                "Fetch",
                node=1,
                Topics=topics(target, FetchOffset=offset, PartitionMaxBytes=1 << 20),
                keep=records_in,
            )

        ask(f"{name}: first delivery", "ShareFetch")
        ask(f"{name}: rejection", "ShareAcknowledge", (0, 2, REJECT, RELEASE, ACCEPT))
        read("rejected", 0)
        ask(f"{name}: last delivery", "ShareFetch", ShareAcquireMode=1, MaxRecords=1)
        ask(f"{name}: last release", "ShareAcknowledge", (1, 1, RELEASE))
        read("delivered too often", 1)


@script("DescribeShareGroupOffsets")
def share_offsets(c):
    """share group offsets"""
    topic, missing = c.topic("queue", 2), c.prefix + "missing"
    fill(c, topic, batch(records(0, 1, 2)))
    group = c.group("queue")
    named = [{"TopicName": topic, "Partitions": [0, 1]}]
    c.ask("no group", "DeleteShareGroupOffsets", GroupId=group, Topics=named)
    c.ask("no group", "DescribeShareGroupOffsets", Groups=[{"GroupId": group, "Topics": None}])
    c.ask("new group", "AlterShareGroupOffsets", GroupId=group, Topics=reset(topic, 0, 7, offset=1))
    c.ask("unknown topic", "AlterShareGroupOffsets", GroupId=group, Topics=reset(missing))
    for label, wanted in {"all": None, "named": named, "unknown topic": [{"TopicName": missing, "Partitions": [0]}]}.items():
        c.ask(label, "DescribeShareGroupOffsets", Groups=[{"GroupId": group, "Topics": wanted}])
    for label, name in {"topic": topic, "topic again": topic, "unknown topic": missing}.items():
        c.ask(label, "DeleteShareGroupOffsets", GroupId=group, Topics=[{"TopicName": name}])


@script()
def group_settings(c):
    """group settings"""
    group, key = {"ResourceType": GROUP, "ResourceName": c.prefix + "settings"}, "share.auto.offset.reset"
    for label, values in {
        "group": {key: "by_duration:PT1H"},
        "group's invalid value": {key: "none"},
        "group's unknown key": {"x": "1"},
    }.items():
        c.ask(label, "IncrementalAlterConfigs", Resources=[group | {"Configs": pairs(values)}])
    wanted = [group | {"ConfigurationKeys": [key, "share.isolation.level", "share.record.lock.duration.ms", "consumer.session.timeout.ms"]}]
    c.wait("the setting is visible", lambda: "PT1H" in str(c.call("DescribeConfigs", Resources=wanted)))
    c.ask("group", "DescribeConfigs", Resources=wanted)
