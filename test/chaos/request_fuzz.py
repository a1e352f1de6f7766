#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Sends well-formed but extreme requests of every kind to real nodes.

    test/chaos/request_fuzz.py --build=build/dev --rounds=50 --nodes=3 --seed=7

The kinds, fields and limits come from docs/reference/formats/wire.md, so a new request is fuzzed as soon as it is documented.
Most fields get a plausible value, such as an existing log or the group's current generation, so that a request gets past the
first check. The others get a boundary value of their type.

After each round, and again after a restart, the fuzzer checks that
  - every node is still running, has closed no connection, and has responded to every request in time;
  - every partition can be read to its end, and all its batches can be decoded;
  - the served table can still be read;
  - the topics named kept-N contain every acknowledged record. No request that may delete records is sent for these topics.

The seed fixes the random choices but not the timing, so a failure may take several runs to reproduce.
"""

import argparse
import collections
import contextlib
import ctypes
import gzip
import os
import queue
import random
import struct
import sys
import threading
import time
import zlib
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness
import wire

TABLES = wire.TABLES
# A failed LOGIN closes its connection. test/fuzz/fuzz_login.c and test/sim/scenarios/node/test_access.c fuzz that request.
KINDS = [
    kind
    for kind in TABLES.kinds.values()
    if kind.number >= TABLES.kinds["CLIENT_HELLO"].number and kind.number % 2 == 0 and kind.name != "LOGIN"
]
WEIGHTS = {
    "PRODUCE": 10,
    "FETCH": 3,
    "GROUP_JOIN": 4,
    "GROUP_SYNC": 3,
    "OFFSETS_COMMIT": 3,
    "TOPIC_CREATE": 2,
    "TOPIC_ALTER": 2,
    "TABLE_WRITE": 8,
    "TABLE_READ": 2,
    "TABLE_SCAN": 4,
}
DESTRUCTIVE = {"TOPIC_DELETE", "TOPIC_ALTER", "LOG_TRIM", "FORCE_RECONFIGURE", "PARTITION_RECREATE", "PARTITION_SALVAGE", "RAISE_TOKEN"}
REQUESTS_PER_ROUND = 300
WAIT_S_MAX = 60  # A node caps every timeout at this.
SLACK_S = 60  # How much later than its timeout a response may arrive on a slow machine.
PARTITIONS_MAX = 8  # Larger valid counts would only make the run slow.
TOPIC_PARTITIONS_MAX = 10000
GZIP, CONTROL = 1, 0x20
TOPIC_SETTINGS = [
    ("segment.bytes", (1, 4096, 65536)),
    ("retention.ms", (-1, 1, 2**63 - 1)),
    ("cleanup.policy", ("delete", "compact")),
    ("pyralog.sync", ("always", "batch")),
    ("pyralog.write.quorum", (1, 2, 9)),
    ("pyralog.table", ("true", "false")),
]
TABLE_INDEXES = "t:text,n:number,b:bytes:1:2"
RANGES = {
    "u8": (0, 255),
    "u32": (0, 2**32 - 1),
    "u64": (0, 2**64 - 1),
    "i32": (-(2**31), 2**31 - 1),
    "i64": (-(2**63), 2**63 - 1),
    "node": (-(2**31), 2**31 - 1),
    "error": (0, 2**32 - 1),
    "flag": (0, 1),
}
BOUNDARIES = sorted(
    {
        sign * 2**bits + step
        for sign in (1, -1)
        for step in (-2, -1, 0, 1)
        for bits in (0, 1, 2, 3, 10, 12, 15, 16, 24, 31, 32, 44, 62, 63, 64)
    }
)
GROUP_PARTITIONS = (13, 11, 3)  # The partitions of `__offsets` for group-0 to group-2, and for SIMPLE_GROUPS.
SIMPLE_GROUPS = ("simple-12", "simple-1", "simple-0")
ODD_TEXTS = ["", "\0", ".", "..", "../x", "%s%n", "__offsets", "__metadata", "__offsets-0", "\udcff\udcfe", "a\nb", '"\\', "-1", "4095"]

Pending = collections.namedtuple("Pending", "kind fields values sent wait_s")


class Failure(Exception):
    """A node misbehaved."""


def use_fast_checksum():
    """Compute checksums with ISA-L if it is installed, because Python needs seconds for a large frame."""
    with contextlib.suppress(OSError):
        function = ctypes.CDLL("libisal.so.2").crc32_iscsi
        function.argtypes, function.restype = (ctypes.c_char_p, ctypes.c_int, ctypes.c_uint32), ctypes.c_uint32
        wire.crc32c = lambda data: function(bytes(data), len(data), 0xFFFFFFFF) ^ 0xFFFFFFFF


def error_of(fields):
    return TABLES.errors[fields.get("error", 0)]


def log_of(fields):
    return fields.get("query", fields).get("log")


def decode_batches(data):
    """Yield (end offset, [(offset, value)]) for each batch in @data. Raises WireError if a record is malformed."""
    reader = wire.Reader(data)
    while reader.at < len(data):
        first, size = struct.unpack(">qi", reader.take(12))
        batch = reader.take(size)
        attributes, last, *_, count = struct.unpack_from(">hiqqqhii", batch, 9)
        if attributes & 7 > GZIP:  # The cleaner or the topic's compression setting chose a codec that Python lacks.
            yield first + last + 1, []
            continue
        records, found = wire.Reader(gzip.decompress(batch[49:]) if attributes & GZIP else batch[49:]), []
        for _ in range(count):
            record = wire.Reader(records.take(wire.get_varint(records)))
            record.take(1)
            _, offset, _, value = wire.get_varint(record), wire.get_varint(record), wire.get_bytes(record), wire.get_bytes(record)
            found.append((first + offset, value))
        if records.at != len(records.data) or any(not first <= offset <= first + last for offset, _ in found):
            raise wire.WireError(f"the batch at offset {first} has trailing bytes or a wrong offset")
        yield first + last + 1, [] if attributes & CONTROL else found


class Generator:
    """Builds requests from the schema and from what earlier responses have revealed."""

    def __init__(self, rng, nodes):
        self.rng, self.nodes = rng, nodes
        self.topics = {}  # The latest metadata, by name.
        self.ends = collections.Counter()  # By log.
        self.generations = collections.Counter()  # By group.
        self.member = None  # The fields of a join that has just succeeded, for the requests that follow it.
        self.producers, self.sequences = [], collections.Counter()
        self.serial = 0
        self.risk = self.budget = 0  # For the current request: the share of extreme fields, and the bytes left.
        self.topic = self.partition = self.group = None

    def request(self, kind):
        """Return the fields, the payload, and the record values (None if the batch is invalid) of a new request."""
        rng = self.rng
        self.risk = rng.choice((0, 0, 0.05, 0.15, 0.5))
        self.budget = 20 << 20 if rng.random() < 0.1 else 1 << 20
        self.group = int(self.member["group"][-1]) if self.member else rng.randrange(3)
        names = [name for name in sorted(self.topics) if not (kind.name in DESTRUCTIVE and name.startswith(("kept", "table")))]
        tables = [name for name in names if wire.settings_of(self.topics[name]).get("pyralog.table") == "true"]
        self.topic = self.topics[rng.choice(tables if kind.name.startswith("TABLE") and tables and rng.random() < 0.9 else names)]
        self.partition = rng.choice(self.topic["partitions"])
        if kind.name.startswith(("GROUP", "OFFSETS", "SHARE_STATE", "SHARE_RESET")) and rng.random() < 0.95:
            self.partition = self.topics["__offsets"]["partitions"][GROUP_PARTITIONS[self.group]]
        fields = self.body(kind.body, kind.name)
        if PARTITIONS_MAX < fields.get("partition_count", 0) <= TOPIC_PARTITIONS_MAX:
            fields["partition_count"] = PARTITIONS_MAX
        return (fields, *self.batch(fields.get("log"))) if kind.has_payload else (fields, b"", None)

    def body(self, name, kind):
        return {field.name: self.value(field, kind) for field in TABLES.bodies[name]}

    def value(self, field, kind):
        rng = self.rng
        is_extreme = rng.random() < self.risk
        self.budget -= 16
        if field.type == "one":
            return self.body(field.body, kind)
        if field.type == "rows":
            return self.rows(field, kind, is_extreme or rng.random() < 0.05)
        # A node closes the connection of a client whose versions it does not support.
        if not is_extreme or (kind == "CLIENT_HELLO" and field.name.startswith("version")):
            return self.plausible(field, kind)
        if field.type == "id":
            return rng.choice((bytes(16), b"\xff" * 16, rng.randbytes(16), self.partition["log"][:12] + b"\xff" * 4))
        if field.type == "text":
            long = "x" * min(rng.choice((field.most, field.most - 1, field.most // 2)), max(self.budget, 0))
            text = rng.choice((long, long, rng.choice(ODD_TEXTS), self.plausible(field, kind) + "\0x"))[: field.most]
            self.budget -= len(text)
            return text
        low, high = RANGES[field.type]
        return rng.choice((low, high, rng.choice([value for value in BOUNDARIES if low <= value <= high])))

    def rows(self, field, kind, is_extreme):
        rng = self.rng
        if field.body == "replica_node" and not is_extreme:
            count = min(len(self.partition["replicas"]), len(self.nodes))
            return [{"node": node} for node in rng.sample(self.nodes, count)]
        if field.body == "config_change" and kind.startswith("TOPIC") and not is_extreme:
            return wire.config_rows({name: rng.choice(values) for name, values in rng.sample(TOPIC_SETTINGS, 2)})
        count = rng.choice((0, field.most, field.most // 3, 50)) if is_extreme else rng.randint(1, 3)
        if field.body.startswith("table_seen") and rng.random() < 0.8:  # Most read sets would fail the write.
            count = 0
        rows = [self.body(field.body, kind) for _ in range(min(count, field.most, rng.choice((1, 20))))]
        row_bytes = max((len(wire.put_fields(field.body, row, TABLES.version)) for row in rows), default=1)
        rows = (rows * min(count, field.most))[: min(count, field.most, max(self.budget // row_bytes, len(rows)))]
        self.budget -= len(rows) * row_bytes
        if rows and "partition" in rows[0] and rng.random() < 0.5:
            rows = [{**row, "partition": index} for index, row in enumerate(rows)]
        return rows

    def plausible(self, field, kind):
        """Return a value that a real client might send. A field that is not listed here gets zero or a small value."""
        rng, end = self.rng, self.ends[self.partition["log"]]
        scratch = f"scratch-{rng.randrange(4)}"
        choices = {
            "log": [self.partition["log"]],
            "topic": [self.topic["topic"]],
            "request": [rng.randbytes(16)],
            "name": {"GROUP_JOIN": ["range", "range", "sticky"], "METADATA": [self.topic["name"], scratch]}.get(kind, [scratch]),
            "acks": [2, 2, 2, 1, 0],
            "timeout_ms": [1000],
            "wait_ms": [0, 10, 300],
            "token": [-1, -1, -1, 1],
            "level": [0, 1, 2],
            "expected_end": [-1] * 8 + [end],
            "offset": [end, rng.randint(0, end)],
            "bytes_max": [1, 4096, 1 << 20],
            "at": [0, 1, 2],
            "timestamp_ms": [0, int(time.time() * 1000)],
            "node": self.nodes,
            "moves": [self.partition["moves"]],
            "group": [f"group-{self.group}"],
            "member": ["a", "b", "c"],
            "instance": ["", "", "", "i", "j"],
            "type": ["consumer"],
            "generation": [self.generations[f"group-{self.group}"]],
            "session_ms": [1000],
            "rebalance_ms": [0, 50],
            "is_new": [1, 1, 0],
            "is_back": [1, 1, 0],
            "partition": range(4),
            "partition_count": range(4),
            "subject": [""],
            "producer": [-1],
            "version_min": [1],
            "version_max": [TABLES.version],
        }
        if kind.startswith("TABLE"):
            producer, epoch = self.producers[-1] if self.producers else (-1, 0)
            keys = ["", "k", "key1", "key2", "key\udcff", "7", "-1e9"]
            choices.update(
                key=keys,
                prefix=["", "", "k"],
                first=keys,
                end=keys + [""] * 7,
                after=keys,
                index=["", "", "t", "n", "b"],
                value=["", "12345678", '{"t":"k","n":7}', '{"t":7,"n":-1e999}', '{"t":"'],
                kind=[0, 0, 0, 1, 2, 3],
                condition=[0] * 9 + [1, 2, 3],
                version=[-1, end - 1],
                version_end=[end],
                version_min=[0, end],
                ttl_ms=[0, 0, 0, 1, 500],
                amount=[1, -(2**62)],
                producer=[producer],
                epoch=[epoch],
                resume_position=[0],
                sequence=[self.sequences[self.partition["log"], producer]] * 5 + [0],
            )
        if kind == "SHARE_STATE":
            choices.update(partition=[partition["log"] for partition in self.topic["partitions"]])
        if self.member:
            choices.update(member=[self.member["member"]], instance=[self.member["instance"]])
        elif kind == "OFFSETS_COMMIT":
            choices.update(member=[""], group=[SIMPLE_GROUPS[self.group]])
        choices = choices.get(field.name, [None])
        value = rng.choice(choices)
        if value is not None and isinstance(value, str) == (field.type == "text"):
            return value
        return {"text": rng.choice(("", "text")), "id": bytes(16)}.get(field.type, int(rng.random() < 0.1))

    def batch(self, log):
        """Return a batch with a valid checksum, and its values if it is certain to be valid."""
        rng = self.rng
        self.serial += 1
        is_gzip = rng.random() < 0.3
        padding = rng.choice((3 << 20, 100000) if is_gzip else (100000,)) if rng.random() < 0.03 else rng.choice((0, 100))
        values = [b"%d.%d" % (self.serial, index) + bytes(padding * (index == 0)) for index in range(rng.choice((1, 2, 30)))]
        records = wire.encode_records([(rng.choice((b"k", b"", b"key%d" % rng.randrange(9))), value) for value in values])
        count, timestamp_ms, attributes, producer = len(values), int(time.time() * 1000), 0, (-1, -1, -1)
        if self.producers and rng.random() < 0.4:
            identity = rng.choice(self.producers)
            producer = (*identity, self.sequences[log, identity[0]])
            self.sequences[log, identity[0]] += count
        damage = rng.randrange(7) if rng.random() < 2 * self.risk else None
        if damage == 0:
            at = rng.randrange(min(len(records), 40))
            records = records[:at] + rng.randbytes(1) + records[at + 1 :]
        elif damage == 1:
            count = rng.choice((count - 1, count + 1, 2**31 - 1))
        elif damage == 2:
            attributes = rng.choice((1, 2, 3, 4, 5, 8, 0x10, 0x20, 0x40, 0x80))
        elif damage == 3:
            timestamp_ms = rng.choice((-(2**63), -2, -1, 0, 2**62, 2**63 - 1))
        elif damage == 4:
            producer = (rng.choice((-(2**63), -2, 0, 2**63 - 1)), rng.choice((-1, 0, 32767)), rng.choice((-1, 0, 2**31 - 2, 2**31 - 1)))
        if is_gzip:
            records, attributes = gzip.compress(records, 1, mtime=0), attributes | GZIP
        if damage == 5:
            records = rng.choice((records[:-1], records + b"\0", records * 2, b"", rng.randbytes(50)))
        batch = wire.seal(records, count, timestamp_ms, producer, attributes)
        if damage == 6:  # The base offset and the epoch are outside the checksum.
            batch = struct.pack(">q", rng.choice((1, -1, 2**63 - 40, 2**63 - 1))) + batch[8:12] + rng.randbytes(4) + batch[16:]
        # A made-up producer can be taken for a duplicate, which is acknowledged with the offset of another batch.
        return batch, None if damage in (0, 4) else values


class Fuzzer:
    """Sends requests over one connection to each node, and checks the responses."""

    def __init__(self, cluster, seed):
        self.cluster, self.rng = cluster, random.Random(seed)
        self.generator = Generator(self.rng, list(cluster.nodes))
        self.clients, self.inbox, self.pending, self.correlation = {}, None, {}, 1 << 32
        self.sending = {}  # A lock for each client.
        self.joined = None  # The latest join that succeeded.
        self.routes = {}  # The node that probably leads each log.
        self.acknowledged = collections.defaultdict(dict)  # {log: {offset: checksum of the value}}
        self.read = collections.defaultdict(dict)  # The same, for the records that were fetched.
        self.positions = collections.Counter()
        self.outcomes = collections.defaultdict(collections.Counter)
        self.recent = collections.deque(maxlen=8)

    def connect(self):
        self.inbox, self.pending = queue.Queue(), {}
        for number in self.cluster.nodes:
            client = self.clients[number] = self.cluster.connect(number, timeout_s=SLACK_S)
            client.socket.settimeout(None)
            self.sending[client] = threading.Lock()
            threading.Thread(target=self.receive, args=(number, client, self.inbox), daemon=True).start()
            threading.Thread(target=self.keep_alive, args=(client,), daemon=True).start()

    def keep_alive(self, client):
        with contextlib.suppress(OSError):
            while True:
                time.sleep(0.5)
                with self.sending[client]:
                    client.socket.sendall(bytes(4))

    @staticmethod
    def receive(number, client, inbox):
        try:
            while True:
                inbox.put(client.response())
        except (OSError, wire.WireError) as error:
            inbox.put(Failure(f"the connection to node {number} failed: {error}"))

    def send(self, number, kind, fields, payload=b"", values=None):
        self.correlation += 1
        wait_s = min(max(fields.get("wait_ms", 0), fields.get("query", fields).get("timeout_ms", 0)) / 1000, WAIT_S_MAX)
        if fields.get("acks") != 0:
            self.pending[self.correlation] = Pending(kind, fields, values, time.monotonic(), wait_s)
        frame = wire.encode(kind, fields, payload, TABLES.version, 0, self.correlation)
        with self.sending[self.clients[number]]:
            self.clients[number].socket.sendall(frame)
        return self.correlation

    def wait(self, correlation, seconds):
        """Handle responses for up to @seconds, and return the one for @correlation if it arrives."""
        end = time.monotonic() + seconds
        with contextlib.suppress(queue.Empty):
            while correlation in self.pending:
                message = self.inbox.get(timeout=max(end - time.monotonic(), 0))
                if isinstance(message, Failure):
                    raise message
                if request := self.pending.pop(message.correlation, None):
                    self.learn(request, message)
                elif message.kind != "PRODUCE_RESPONSE" or not message.fields["error"]:  # With acks=0, only errors are sent.
                    raise Failure(f"unexpected response: {wire.text_of(message)[:500]}")
                if message.correlation == correlation:
                    return message
        return None

    def learn(self, request, message):
        generator, fields, log = self.generator, message.fields, log_of(request.fields)
        self.outcomes[request.kind][error_of(fields)] += 1
        if TABLES.kinds[message.kind].number != TABLES.kinds[request.kind].number + 1:
            raise Failure(f"{request.kind} got the response {message.kind}")
        if fields.get("sequence_next", -1) >= 0:
            generator.ends[log] = max(generator.ends[log], fields["offset_end"])
            key = (log, request.fields["producer"])
            generator.sequences[key] = max(generator.sequences[key], fields["sequence_next"])
        if fields.get("error"):
            if not fields["message"]:
                raise Failure(f"{request.kind} failed with {error_of(fields)} and no message")
            if error_of(fields) in ("PYR_ERR_NOT_LEADER", "PYR_ERR_NOT_FOUND"):
                self.routes[log] = fields.get("leader") or fields.get("controller") or self.rng.choice(generator.nodes)
        elif request.kind == "PRODUCE" and fields["offset"] >= 0:
            generator.ends[log] = fields["offset_end"]
            for index, value in enumerate(request.values or () if request.fields["acks"] == 2 else ()):
                self.acknowledged[log][fields["offset"] + index] = zlib.crc32(value)
        elif request.kind == "PRODUCER_ID" and request.fields.get("producer") == -1:
            generator.producers = generator.producers[-3:] + [(fields["producer"], fields["epoch"])]
        elif request.kind == "GROUP_JOIN" and fields["generation"] > 0:
            generator.generations[request.fields["group"]] = fields["generation"]
            if request.fields["group"][:-1] == "group-":
                self.joined = request.fields

    def call(self, kind, accepted=(), **fields):
        """Retry a request until it succeeds or fails with one of the @accepted errors."""
        end = time.monotonic() + SLACK_S
        while True:
            message = self.wait(self.send(self.routes.get(log_of(fields), 1), kind, fields), WAIT_S_MAX + SLACK_S)
            if message and error_of(message.fields) in ("PYR_OK", *accepted):
                return message
            if time.monotonic() > end:
                raise Failure(f"{kind} {fields} keeps failing: {message and message.fields}")
            time.sleep(harness.POLL_S)

    def refresh(self):
        self.generator.topics = {topic["name"]: topic for topic in self.call("METADATA").fields["topics"]}
        return self.generator.topics

    def prepare(self):
        self.connect()
        names = ("kept-0", "kept-1", "scratch-0", "table-0", "__offsets")
        for name in names:
            table = {"pyralog.table": "true", "pyralog.table.indexes": TABLE_INDEXES} if name.startswith("table") else {}
            self.call(
                "TOPIC_CREATE",
                ("PYR_ERR_EXISTS",),
                name=name,
                partition_count=3,
                timeout_ms=SLACK_S * 1000,
                configs=wire.config_rows({"segment.bytes": 65536, **table}),
            )
        harness.wait_for("the topics exist", lambda: set(names) <= set(self.refresh()))
        self.call("PRODUCER_ID", producer=-1)

    def fuzz(self, kind):
        rng = self.rng
        fields, payload, values = self.generator.request(kind)
        number = self.routes.get(log_of(fields), 1) if rng.random() < 0.9 else rng.choice(self.generator.nodes)
        text = repr({name: (len(value), value[:2]) if isinstance(value, list) else value for name, value in fields.items()})
        self.recent.append(f"to node {number}: {kind.name} {text[:600]}")
        # A burst must not request so much data that the node rightly disconnects the client for reading too slowly.
        is_small = (
            self.generator.risk == 0
            and not payload
            and kind.name not in ("FETCH", "METADATA", "OFFSETS_FETCH", "GROUP_DESCRIBE", "TABLE_READ", "TABLE_SCAN")
        )
        for _ in range(20 if is_small and rng.random() < 0.02 else 1):
            correlation = self.send(number, kind.name, fields, payload, values)
        self.wait(correlation, 0.01)

    def run_round(self):
        for index, kind in enumerate(self.rng.choices(KINDS, [WEIGHTS.get(kind.name, 1) for kind in KINDS], k=REQUESTS_PER_ROUND)):
            if index % 50 == 0:
                self.refresh()
            self.fuzz(kind)
            self.generator.member, self.joined = self.joined, None
            for name in ("GROUP_SYNC", "GROUP_HEARTBEAT", "OFFSETS_COMMIT") if self.generator.member else ():
                self.fuzz(TABLES.kinds[name])
            self.generator.member = None

    def check_responses(self, wait_s_max):
        """Wait for the responses to all requests that have a timeout of at most @wait_s_max, or that are overdue."""
        for correlation, request in list(self.pending.items()):
            left_s = request.sent + request.wait_s + SLACK_S - time.monotonic()
            if request.wait_s <= wait_s_max or left_s < 0:
                self.wait(correlation, max(left_s, 1))
                if correlation in self.pending:
                    raise Failure(f"no response to {request.kind} {repr(request.fields)[:600]}")

    def check_partition(self, name, log):
        """Read the records that are new since the last check."""
        is_kept = name.startswith("kept")
        # Other topics may have been deleted or trimmed, or be waiting for a reassignment that can never finish.
        accepted = () if is_kept else ("PYR_ERR_NOT_FOUND", "PYR_ERR_NOT_LEADER", "PYR_ERR_OUT_OF_RANGE")
        while True:
            message = self.call("FETCH", accepted, log=log, offset=self.positions[log], bytes_max=1 << 20, level=1)
            if error_of(message.fields) == "PYR_ERR_OUT_OF_RANGE" and message.fields["offset_start"] > self.positions[log]:
                self.positions[log] = message.fields["offset_start"]
                continue
            before = self.positions[log]
            for self.positions[log], records in decode_batches(message.payload):
                self.read[log].update((offset, zlib.crc32(value or b"")) for offset, value in records)
            if self.positions[log] <= before:
                return

    def check(self, wait_s_max=1):
        self.check_responses(wait_s_max)
        for node in self.cluster.nodes.values():
            node.must_run()
            node.status()
        for name, topic in self.refresh().items():
            for partition in topic["partitions"] if name != "__offsets" else ():
                log = partition["log"]
                acknowledged = dict(self.acknowledged[log]) if name.startswith("kept") else {}
                self.check_partition(name, log)
                if lost := [offset for offset, crc in acknowledged.items() if self.read[log].get(offset) != crc]:
                    raise Failure(f"{name}-{partition['number']} lacks the acknowledged records at offsets {lost[:10]}")
        for partition in self.generator.topics["table-0"]["partitions"]:
            self.call("TABLE_SCAN", query={"log": partition["log"], "level": 1, "timeout_ms": 1000}, rows_max=1)
        for number in GROUP_PARTITIONS:
            self.call("GROUP_LIST", log=self.generator.topics["__offsets"]["partitions"][number]["log"])

    def restart(self):
        """Restart all nodes, which replays everything that the requests have stored."""
        self.cluster.stop()
        self.cluster.launch()
        for node in self.cluster.nodes.values():
            harness.wait_for(f"node {node.number} is ready", node.is_ready)
        self.read.clear()
        self.positions.clear()
        self.connect()


def run(options):
    with harness.Cluster(options.nodes, {"storage.shards": 1}, with_proxy=False, keep=options.keep) as cluster:
        cluster.start()
        fuzzer = Fuzzer(cluster, options.seed)
        try:
            fuzzer.prepare()
            for _ in range(options.rounds):
                fuzzer.run_round()
                fuzzer.check()
            fuzzer.check(WAIT_S_MAX if options.wait_all else 1)
            fuzzer.restart()
            fuzzer.check()
        except (Failure, OSError, wire.WireError, harness.ClusterError) as error:
            time.sleep(0.5)  # Let a crashing node finish its last words.
            statuses = {number: node.process and node.process.poll() for number, node in cluster.nodes.items()}
            print(
                f"seed {options.seed} failed: {error}\nexit statuses: {statuses}\nlast requests:",
                *fuzzer.recent,
                cluster.log_tail(),
                sep="\n",
            )
            return 1
    for kind, outcomes in sorted(fuzzer.outcomes.items()) if options.verbose else ():
        print(
            f"{kind:18}", ", ".join(f"{count} {error.removeprefix('PYR_').removeprefix('ERR_')}" for error, count in outcomes.most_common())
        )
    print(
        f"seed {options.seed}: {sum(sum(counts.values()) for counts in fuzzer.outcomes.values())} responses, "
        f"{sum(map(len, fuzzer.acknowledged.values()))} records acknowledged: no violation"
    )
    return 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", metavar="DIR", help="the build directory (default: the most recent build)")
    parser.add_argument("--rounds", type=int, default=20, help=f"number of rounds of {REQUESTS_PER_ROUND} requests (default: 20)")
    parser.add_argument("--nodes", type=int, default=1, help="number of nodes (default: 1)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="random seed (default: a new one)")
    parser.add_argument("--wait-all", action="store_true", help="at the end, also wait for the long polls, which takes a minute")
    parser.add_argument("--keep", metavar="DIR", help="keep the nodes' files in this new directory")
    parser.add_argument("--verbose", action="store_true", help="print how often each kind of request got each result")
    options = parser.parse_args()
    if options.build:
        os.environ["PYRALOG_BUILD"] = str(Path(options.build).resolve())
    use_fast_checksum()
    return run(options)


if __name__ == "__main__":
    sys.exit(main())
