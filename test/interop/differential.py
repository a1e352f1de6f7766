#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Send the same requests to three Apache Kafka brokers and to Pyralog, and compare the responses field by field.

The requests are in differential_scripts.py. Values that must differ, such as ids, ports and times, are normalized first.
Every other difference fails the test unless differences.txt lists it. Set PYRALOG_INTEROP_KAFKA to the bootstrap address
of a running apache_kafka.py with three brokers to save the time that they need to start.
"""

import contextlib
import fnmatch
import re
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import apache_kafka
import interop
import differential_members  # noqa: F401 (it registers its scripts)
import differential_scripts
import differential_share  # noqa: F401 (it registers its scripts)
import harness
import kafka_wire

# The order of an array of structs has no meaning. Its items are matched by the first of these fields that they have.
KEYS = (
    "Name",
    "Topic",
    "ResourceName",
    "GroupId",
    "Key",
    "MemberId",
    "Index",
    "Partition",
    "PartitionIndex",
    "PartitionId",
    "ApiKey",
    "BatchIndex",
    "BaseOffset",
    "TopicId",
    "EntityType",
)
TEXTS = ("ErrorMessage", "BatchIndexErrorMessage", "Documentation")
# For these numbers, only the sign is compared: a negative value means "none".
CHOSEN_BY_SERVER = (
    "NodeId",
    "BrokerId",
    "LeaderId",
    "ControllerId",
    "Port",
    "LeaderEpoch",
    "ProducerId",
    "PartitionSize",
    "TotalBytes",
    "UsableBytes",
    "CoordinatorEpoch",
    "ReplicaId",
    "LogEndOffset",
)
NODE_LISTS = ("ReplicaNodes", "IsrNodes")
COORDINATOR_ERRORS = (14, 15, 16)
# Features that Pyralog lacks, and the APIs of Kafka's share coordinator, which only brokers send.
OMITTED_APIS = "DelegationToken|Telemetry|StreamsGroup|RaftVoter|UnregisterController|ShareGroupState"
HOUR_MS = 3_600_000
DIFFERENCES_SHOWN_MAX = 200
FAILURE = ("script", "exception")


class Side:
    """Runs scripts against one cluster, and records the normalized responses in self.seen."""

    def __init__(self, bootstrap):
        self.connections, self.asked, self.round, self.names = {}, set(), 0, {}
        with contextlib.closing(kafka_wire.Connection(bootstrap.split(",")[0])) as first:
            self.nodes = {one["NodeId"]: f"{one['Host']}:{one['Port']}" for one in first.call("Metadata", 1)["Brokers"]}
            names = {schema["apiKey"]: name[:-7] for name, schema in kafka_wire.schemas().items() if schema["type"] == "request"}
            self.versions = {
                names[one["ApiKey"]]: range(one["MinVersion"], one["MaxVersion"] + 1) for one in first.call("ApiVersions", 0)["ApiKeys"]
            }

    def play(self, script, number):
        """Run round @number of @script, and return self.seen. The names of its topics and groups start with self.prefix."""
        self.round, self.prefix, self.seen, self.aliases, self.node = number, f"{time.time_ns():x}-", {}, {"": ""}, 1
        try:
            script(self)
            names = [one["Name"] for one in self.call("Metadata", Topics=None)["Topics"] if one["Name"].startswith(self.prefix)]
            self.call("DeleteTopics", Topics=[{"Name": name} for name in names], TimeoutMs=30000)
        except Exception:
            self.seen[FAILURE] = {"": traceback.format_exc(-3)}
        while self.connections:
            self.connections.popitem()[1].close()
        return self.seen

    def version(self, api):
        """Return the version of @api for this round. Round 0 uses the lowest, and each later round the next."""
        return self.versions[api][min(self.round, len(self.versions[api]) - 1)]

    def send(self, api, node=None, version=None, line=0, edit=lambda body: body, **fields):
        """Send a request to @node or self.node, on connection number @line. Return a function that awaits the response."""
        key, version = (node or self.node, line), self.version(api) if version is None else version
        if key not in self.connections:
            self.connections[key] = kafka_wire.Connection(self.nodes[key[0]])
        ticket = self.connections[key].send(api, version, fields, edit)

        def receive(label=None, keep=lambda response: response, layout=version):
            try:
                response = self.connections[key].receive((api, layout, ticket[2]))
            except (ConnectionError, TimeoutError) as error:
                self.connections.pop(key).close()
                response, state = None, "silent" if isinstance(error, TimeoutError) else "closed"
            if label:
                assert (api, label) not in self.seen, label
                self.asked.add((api, version))
                self.seen[api, label] = {"Version": version} | dict(self.flatten("", "", keep(response)) if response else [("", state)])
            return response

        return receive

    def ask(self, label, api, keep=lambda response: response, **fields):
        """Send a request, and record and return its response. @keep selects the part of the response to compare."""
        return self.send(api, **fields)(label, keep)

    def call(self, api, **fields):
        """Send a request in the highest version, and return its response without recording it."""
        return self.send(api, **{"version": self.versions[api][-1], **fields})()

    def flatten(self, path, name, value):
        """Yield (path, normalized value) for each field in @value."""
        if name == "Records" and value is not None:
            value = kafka_wire.batches_in(value)
        if isinstance(value, dict):
            for key, item in value.items():
                yield from self.flatten(f"{path}.{key}".lstrip("."), key, item) if key not in TEXTS else ()
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            key, used = next((key for key in KEYS if key in value[0]), None), []
            for item in value:
                used.append(str(self.normalize(key, item[key])) if key else "")
                yield from self.flatten(f"{path}({used[-1]}{'+' * (used.count(used[-1]) - 1)})", "", item)
        else:
            yield path, self.normalize(name, value)

    def normalize(self, name, value):
        if name in ("MemberId", "Leader"):
            return self.aliases.setdefault(value, f"member{len(self.aliases)}")
        if name in CHOSEN_BY_SERVER:
            return "some" if value >= 0 else value
        if name == "SessionId":
            return "some" if value else "none"
        if name == "TopicId" and value in self.names:
            return self.names[value]
        if name in ("TopicId", "ClusterId", "LogDir", "ReplicaDirectoryId"):
            return "some" if value and any(value) else "none"
        if name in NODE_LISTS:
            return f"{len(set(value) & set(self.nodes))}-of-{len(value)}"
        if isinstance(value, int) and abs(value - time.time() * 1000) < HOUR_MS:
            return "now"
        if isinstance(value, list):
            return [self.normalize(name, item) for item in value]
        if isinstance(value, str):
            return value.replace(self.prefix, "")[:60]
        return value.replace(self.prefix.encode(), b"").hex() if isinstance(value, bytes) else value

    # A change takes a moment to reach all brokers. The following functions wait for that.

    def wait(self, what, condition):
        return harness.wait_for(what, condition, 30)

    def partitions(self, topic, node=None):
        """Return the metadata of the partitions of @topic, in order."""
        found = self.call("Metadata", node=node, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)["Topics"][0]
        return sorted(found["Partitions"], key=lambda one: one["PartitionIndex"])

    def settle(self, topic, count):
        """Wait until all nodes agree that @topic has @count partitions, all in sync, and their leaders serve them."""

        def is_settled():
            first, *others = (self.partitions(topic, node) for node in self.nodes)
            return (
                len(first) == count
                and all(other == first for other in others)
                and all(
                    one["LeaderId"] > 0 and len(one["IsrNodes"]) == len(one["ReplicaNodes"]) and self.end(topic, one) >= 0 for one in first
                )
            )

        self.wait(f"{topic} has {count} partitions", is_settled)

    def end(self, topic, partition):
        request = differential_scripts.topics(topic, partition["PartitionIndex"], Timestamp=-1)
        return self.call("ListOffsets", node=partition["LeaderId"], ReplicaId=-1, Topics=request)["Topics"][0]["Partitions"][0]["Offset"]

    def elect(self, topic, count, node):
        """Wait until @node, the preferred leader of all @count partitions of @topic, leads them."""

        def leads():
            if {one["LeaderId"] for one in self.partitions(topic)} == {node}:
                return True
            self.call("ElectLeaders", TopicPartitions=[{"Topic": topic, "Partitions": range(count)}])
            return False

        self.wait(f"node {node} leads {topic}", leads)
        self.settle(topic, count)

    def topic(self, name, count=1, configs=None, replicas=(1, 2, 3)):
        """Create a topic whose partitions all have the same leader, make that leader self.node, and return the full name."""
        name = self.prefix + name
        created = self.call("CreateTopics", Topics=[differential_scripts.new_topic(name, -1, -1, configs, [replicas] * count)])
        assert created["Topics"][0]["ErrorCode"] == 0, created
        differential_scripts.IDS[name] = created["Topics"][0]["TopicId"]
        self.names[differential_scripts.IDS[name]] = name.removeprefix(self.prefix)
        self.settle(name, count)
        self.elect(name, count, replicas[0])
        self.node = replicas[0]
        return name

    def group(self, name):
        """Make the coordinator of a group self.node, and return the group's full name."""
        name = name and self.prefix + name

        def is_served():
            self.node = max(self.call("FindCoordinator", CoordinatorKeys=[name])["Coordinators"][0]["NodeId"], 1)
            return self.call("OffsetFetch", Groups=[{"GroupId": name}])["Groups"][0]["ErrorCode"] not in COORDINATOR_ERRORS

        self.wait(f"group {name} has a coordinator", is_served)
        return name

    def other(self):
        """Return a node that is not self.node."""
        return self.node % len(self.nodes) + 1


def differences(theirs, ours):
    """Yield a line for each field in which the recorded responses differ."""
    for api, label in {**theirs, **ours}:
        if (api, label) == FAILURE:
            yield f"the script fails against {'Kafka' if (api, label) in theirs else 'Pyralog'}: {(ours | theirs)[api, label]['']}"
        elif (api, label) in theirs and (api, label) in ours:
            left, right = theirs[api, label], ours[api, label]
            paths = [""] if "" in left or "" in right else {**left, **right}
            found = {}
            for path in paths:
                if left.get(path, "absent") != right.get(path, "absent"):
                    # An array item that only one side has counts as one difference.
                    items = [path[: match.end()] for match in re.finditer(r"\)(?=\.)", path)]
                    lone = next(
                        (item for item in items if not all(any(key.startswith(item) for key in side) for side in (left, right))), None
                    )
                    values = [
                        "present" if lone and path in side else side.get(path, "absent" if path else "answered") for side in (left, right)
                    ]
                    found[lone or path] = values
            for path, values in found.items():
                yield f"{api} v{left['Version']}, {label}: {path or 'connection'} is {values[1]}, not {values[0]}"


def intended_differences():
    """Return the patterns in differences.txt."""
    return [line.strip() for line in (interop.HERE / "differences.txt").read_text().splitlines() if line.startswith("    ")]


def compare(kafka, pyralog, report):
    patterns, used = intended_differences(), set()
    if not report.patterns:
        report.result(
            "every API has Kafka's versions",
            "\n".join(
                f"{api}: {pyralog.versions.get(api)}, not {versions}"
                for api, versions in kafka.versions.items()
                if pyralog.versions.get(api) != versions and not re.search(OMITTED_APIS, api)
            ),
        )
    kafka.versions = pyralog.versions
    for script in differential_scripts.SCRIPTS:
        name = script.__doc__.splitlines()[0]
        if not report.wants(name) and not report.wants(script.__name__):
            continue
        unexpected = {}
        for number in range(max(len(pyralog.versions[api]) for api in script.apis) if script.apis else 1):
            with ThreadPoolExecutor() as pool:
                theirs, ours = pool.map(lambda side: side.play(script, number if script.apis else 99), (kafka, pyralog))
            for line in differences(theirs, ours):
                matching = {pattern for pattern in patterns if fnmatch.fnmatchcase(line, pattern)}
                used |= matching
                if not matching:
                    unexpected.setdefault(re.sub(r" v\d+,", ",", line), []).append(line)
            if FAILURE in theirs or FAILURE in ours:
                break
        lines = [f"{same[0]} ({len(same)} times)" for same in unexpected.values()]
        report.result(f"same responses as Kafka: {name}", "\n".join(lines[:DIFFERENCES_SHOWN_MAX]))
    if not report.patterns:
        missing = [
            f"{api} v{version}" for api, versions in pyralog.versions.items() for version in versions if (api, version) not in pyralog.asked
        ]
        report.result("every advertised version of every API was compared", ", ".join(missing))
        report.result("every difference in differences.txt still occurs", "\n".join(sorted(set(patterns) - used)))


def run(target, report):
    with apache_kafka.reference(3) as bootstrap:
        compare(Side(bootstrap), Side(target.bootstrap), report)


if __name__ == "__main__":
    interop.main(run, apache_kafka.install)
