# SPDX-License-Identifier: Apache-2.0
"""Tests that each way to copy records to another cluster keeps their meaning, with random schemas and values.

A Protobuf record names its message type by position. A client that registers a descriptor counts the entries of maps, and one
that registers text does not. The records here are encoded as those clients would, without any code of Pyralog.
"""

import json
import random
import struct
import tempfile
import unittest
import urllib.request

import harness
from migration import Migration
from test_backup import run
from test_forward import ONE_SHARD, wait_for, write

TOPIC = "mixed"
SCHEMA_COUNT = 8


def varint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def zigzag(number):
    return varint(number << 1 ^ number >> 63)


def call(cluster, method, path, body=None):
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    request = urllib.request.Request(f"{registry_url(cluster)}{path}", body and json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, timeout=120) as response:
        return json.load(response)


def registry_url(cluster):
    return f"http://{cluster.nodes[1].http}"


def register(cluster, body):
    return call(cluster, "POST", f"/subjects/{TOPIC}-value/versions", body)["id"]


class Message:
    """A random message with the @parts "map", "group" and "message". The name of its field 1 tells it from all others."""

    def __init__(self, rng, name, parts):
        self.name, self.is_signed, self.parts = name, rng.random() < 0.5, []
        for number, kind in enumerate(parts):
            inner_parts = rng.choices(["map", "group", "message"], k=rng.randrange(4) if name.count("x") < 2 else 0)
            self.parts.append(Message(rng, f"{name}x{number}", inner_parts) if kind == "message" else kind)

    def text(self):
        lines = [f"optional {'sint64' if self.is_signed else 'uint64'} {self.name.lower()} = 1;"]
        for number, part in enumerate(self.parts, 2):
            others = {"map": f"map<int32, int32> map{number} = {number};", "group": f"optional group Group{number} = {number} {{}}"}
            lines.append(others.get(part) or part.text())
        return f"message {self.name} {{ {' '.join(lines)} }}"

    def records(self, rng, position, counts_maps):
        """Yield the position, the data and the JSON of a value of this message, and of each nested one."""
        number = rng.randrange(1, 1000)
        indexes = b"\0" if position == [0] else b"".join(map(zigzag, [len(position), *position]))
        yield indexes, b"\x08" + (zigzag(number) if self.is_signed else varint(number)), {self.name.lower(): number}
        for index, part in enumerate(part for part in self.parts if counts_maps or part != "map"):
            if isinstance(part, Message):
                yield from part.records(rng, [*position, index], counts_maps)


class SchemaCopies(unittest.TestCase):
    @classmethod
    def start(cls, enter, settings=None):
        cluster = enter(harness.Cluster(1, ONE_SHARD | (settings or {}), with_proxy=False))
        cluster.start()
        return cluster

    @classmethod
    def setUpClass(cls):
        rng = random.Random(harness.seed(1))
        cls.store = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.source = cls.start(cls.enterClassContext, {"storage.remote.url": cls.store, "storage.remote.upload_interval_ms": 100})
        cls.compiler = cls.start(cls.enterClassContext)
        cls.other_forms, cls.expected = [], []
        for cluster in cls.source, cls.compiler:
            call(cluster, "PUT", "/config", {"compatibility": "NONE"})
        run(cls.source, "topic", "create", "--config=remote.storage.enable=true", TOPIC)
        for number in range(SCHEMA_COUNT):
            cls.write_protobuf(rng, number, is_descriptor=number % 2 == 0)
        for number in range(SCHEMA_COUNT // 2):
            cls.write_avro(rng, number)
        cls.backup = cls.enterClassContext(tempfile.TemporaryDirectory())
        run(cls.source, "backup", "create", cls.backup)

    @classmethod
    def write_protobuf(cls, rng, number, is_descriptor):
        parts = ["map", "group", "message", "message"]
        messages = [Message(rng, f"M{number}n{index}", rng.sample(parts, 4) if index else parts) for index in range(rng.randint(1, 3))]
        text = f'syntax = "proto2"; {rng.choice(["", "package a.b;"])} ' + " ".join(message.text() for message in messages)
        as_text = {"schemaType": "PROTOBUF", "schema": text}
        descriptor = call(cls.compiler, "GET", f"/schemas/ids/{register(cls.compiler, as_text)}?format=serialized")["schema"]
        as_descriptor = as_text | {"schema": descriptor}
        framing = struct.pack(">bi", 0, register(cls.source, as_descriptor if is_descriptor else as_text))
        cls.other_forms.append(as_text if is_descriptor else as_descriptor)
        records = [record for index, message in enumerate(messages) for record in message.records(rng, [index], is_descriptor)]
        write(cls.source, TOPIC, [framing + indexes + data for indexes, data, _ in records])
        indexes, data, value = rng.choice(records)
        write(cls.source, TOPIC, [data], headers=[("__value_schema_id", framing + indexes)])
        cls.expected += [*(record[2] for record in records), value]

    @classmethod
    def write_avro(cls, rng, number):
        symbols = rng.sample("ABCD", 4)
        branches = rng.sample(["null", "long", "boolean"], 3)
        count, symbol = rng.randrange(-1000, 1000), rng.randrange(4)
        choices = [
            ("count", "long", zigzag(count), count),
            ("symbol", {"type": "enum", "name": "E", "symbols": symbols}, zigzag(symbol), symbols[symbol]),
            ("nothing", branches, zigzag(branches.index("null")), None),
        ]
        fields = rng.sample(choices, 3)
        schema = {"type": "record", "name": f"R{number}", "fields": [{"name": name, "type": kind} for name, kind, _, _ in fields]}
        framing = struct.pack(">bi", 0, register(cls.source, {"schema": json.dumps(schema)}))
        write(cls.source, TOPIC, [framing + b"".join(data for _, _, data, _ in fields)])
        cls.expected.append({name: value for name, _, _, value in fields})

    def check_values(self, cluster, *options):
        values = [json.loads(line) for line in run(cluster, "consume", *options, TOPIC).splitlines()]
        without_empty_maps = [{name: field for name, field in value.items() if field != {}} for value in values]
        without_unset = [{name: field for name, field in value.items() if not name.startswith("group")} for value in without_empty_maps]
        self.assertEqual(without_unset, self.expected)

    def start_target(self, schemas=()):
        target = self.start(self.enterContext)
        call(target, "PUT", "/config", {"compatibility": "NONE"})
        for schema in schemas:
            register(target, schema)
        return target

    def migrations(self):
        words = "migrate", f"--from={self.source.kafka_bootstrap}", "--cutover"
        return words, (*words, f"--from-registry={registry_url(self.source)}")

    def test_source(self):
        """schema copies: the source decodes its records, also when it is used as an external registry"""
        self.check_values(self.source)
        self.check_values(self.source, f"--schema-registry={registry_url(self.source)}")

    def test_forward(self):
        """schema copies: forward keeps each value, also if the center has half of the schemas in their other form"""
        center = self.start_target(self.other_forms[SCHEMA_COUNT // 2 :])
        options = f"--to={center.kafka_bootstrap}", f"--to-registry={registry_url(center)}"
        with Migration(self.source.command("forward", *options)) as forwarder:
            forwarder.await_progress(
                "all are sent", lambda line: (line.get("lag") == 0 and line["records"] > 0) or line.get("stopped_partitions")
            )
            self.assertNotIn("is stopped", forwarder.errors())
            forwarder.process.terminate()  # A migration would wait for the member of a killed forwarder's group.
            forwarder.finish()
        self.check_values(center)

    @harness.nightly
    def test_migrate_and_restore(self):
        """schema copies: both ways to migrate a registry keep each value, and so does a backup"""
        for words in *self.migrations(), ("backup", "restore", self.backup):
            with self.subTest(words):
                target = self.start(self.enterContext)
                run(target, *words)
                self.check_values(target)

    def test_other_form(self):
        """schema copies: migrate and restore refuse a cluster that has the same schema and id with other positions"""
        target = self.start_target(self.other_forms[:1])
        for words in ("backup", "restore", self.backup), *self.migrations():
            with self.subTest(words):
                done = target.type(*words)
                self.assertNotEqual(done.returncode, 0)
                self.assertRegex(done.stderr, "(differs from the source's schema with that|another schema with the source's) id")

    def test_tiered(self):
        """schema copies: attached records get their values back with the schemas of a backup"""
        target = self.start(self.enterContext, {"storage.remote.url": self.store})
        saved = f"offsets 0 to {len(self.expected) - 1} were saved"
        wait_for("the upload", lambda: saved in target.type("cluster", "attach", self.store).stdout)
        run(target, "cluster", "attach", "--yes", self.store)
        run(target, "backup", "restore", "--keep-attached", self.backup)
        self.check_values(target)
