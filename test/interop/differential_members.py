# SPDX-License-Identifier: Apache-2.0
"""The scripts of differential.py for KIP-848 groups and the members of share groups; see differential_scripts.py."""

from differential_scripts import script


def without_counters(value):
    """Each broker has its own heartbeat intervals, and its own number of epochs for a change."""
    if isinstance(value, list):
        return [without_counters(one) for one in value]
    if not isinstance(value, dict):
        return value
    if "SubscribedTopicNames" in value:  # Each name starts with the prefix of its run.
        value = value | {"SubscribedTopicNames": " ".join(value["SubscribedTopicNames"])}
    return {key: min(one, 1) if key.endswith(("Epoch", "IntervalMs")) else without_counters(one) for key, one in value.items()}


def life_of_a_member(c, kind, refusals, **join):
    topic = c.topic(kind)
    join |= {
        "GroupId": c.group(kind),
        "MemberId": "one",
        "RebalanceTimeoutMs": 60000,
        "SubscribedTopicNames": [topic],
        "TopicPartitions": [],
    }

    def beat(label, **fields):
        return c.ask(label, f"{kind}GroupHeartbeat", without_counters, **join | fields)

    def describe(label):
        c.ask(label, f"{kind}GroupDescribe", without_counters, GroupIds=[join["GroupId"]])

    def assigned():
        response = c.call(f"{kind}GroupHeartbeat", **join)
        return (response["Assignment"] or {}).get("TopicPartitions") and response["MemberEpoch"]

    describe("unknown group")
    beat("unknown group", MemberEpoch=1)
    if kind == "Share":
        beat("joining a new group")
    epoch = c.wait("the member has the partition", assigned)
    beat("joining again")
    # Pyralog repeats an assignment until the member confirms it.
    current = c.call(f"{kind}GroupHeartbeat", **join)
    c.call(f"{kind}GroupHeartbeat", **join | {"MemberEpoch": current["MemberEpoch"]} | (current["Assignment"] or {}))
    beat("no change", MemberEpoch=epoch, SubscribedTopicNames=None, TopicPartitions=None)
    for label, fields in (
        {
            "no group id": {"GroupId": ""},
            "empty rack": {"RackId": ""},
            "epoch -3": {"MemberEpoch": -3},
            "no topics": {"SubscribedTopicNames": None},
            "future epoch": {"MemberEpoch": 99},
            "unknown member": {"MemberId": "two", "InstanceId": None, "MemberEpoch": 1},
        }
        | refusals
    ).items():
        beat(label, **fields)
    describe("one member")
    beat("leaving", MemberEpoch=-1)
    describe("no members")


@script("ConsumerGroupHeartbeat", "ConsumerGroupDescribe")
def consumer_members(c):
    """members of a KIP-848 group"""
    life_of_a_member(
        c,
        "Consumer",
        {
            "unknown assignor": {"ServerAssignor": "x"},
            "bad regex": {"SubscribedTopicRegex": "(", "InstanceId": None, "version": 1},
            "instance in use": {"MemberId": "two"},
            "fenced instance": {"MemberId": "two", "MemberEpoch": 1},
            "no timeout": {"RebalanceTimeoutMs": -1},
        },
        InstanceId="static",
    )


@script("ShareGroupHeartbeat", "ShareGroupDescribe")
def share_members(c):
    """members of a share group"""
    life_of_a_member(c, "Share", {"no member id": {"MemberId": ""}})
