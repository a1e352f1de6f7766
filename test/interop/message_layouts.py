#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compare src/protocol/kafka/messages.def with the JSON schemas in Apache Kafka's client library. Prints TAP.

    message_layouts.py PROGRAM

PROGRAM is the built kafka_pages. For every message and version, the fields must agree in order, type, name and
nullability. A number in a request that older versions lack must also have Kafka's default.
"""

import json
import re
import subprocess
import sys
import zipfile

import apache_kafka
import interop

# One struct serves all requests that list partitions by topic, and Kafka has several names for each of its fields.
SYNONYMS = {
    "topic": "name",
    "topic_name": "name",
    "partitions": "partition_indexes",
    "results_by_topic": "topics",
    "results_by_partition": "partition_indexes",
    "partition_error_code": "error_code",
}
# Kafka 4 no longer describes these versions, which a node only rejects.
REMOVED = {(name, version) for name in ("ProduceRequest", "ProduceResponse") for version in range(3)}


def covers(versions, version):
    match = re.fullmatch(r"(\d+)(\+|-(\d+))?", versions)
    return bool(match) and int(match[1]) <= version and (match[2] == "+" or version <= int(match[3] or match[1]))


def their_fields(fields, version, common, depth=1):
    """Yield (depth, name, type, is nullable, default) for each field of @version that is not tagged."""
    for field in fields:
        if not covers(field["versions"], version) or covers(field.get("taggedVersions", ""), version):
            continue
        field = common.get(field["type"].removeprefix("[]"), {}) | field
        name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", field["name"].replace("V3AndBelow", "")).lower()
        kind = field["type"].replace("records", "bytes").replace("float64", "int64").replace("uint16", "int16")
        kind = re.sub(r"\w+", "struct", kind) if "fields" in field else kind
        default = str(field.get("default", 0)).lower()
        default = {"true": 1, "false": 0, "null": 0, "": 0}[default] if not re.search(r"\d", default) else int(default, 0)
        yield depth, name, kind, covers(field.get("nullableVersions", ""), version), default
        yield from their_fields(field.get("fields", []), version, common, depth + 1)


def our_layouts(program):
    """Yield (name, key, version, is flexible, fields) for each message and version."""
    for block in re.split(r"\n(?=\S)", subprocess.check_output([program, "layouts"], text=True).strip()):
        (name, key, version, is_flexible), *rows = (line.split() for line in block.splitlines())
        fields = [(int(depth), field, kind, nullable == "1", int(default)) for depth, field, kind, nullable, default in rows]
        yield name, int(key), int(version), is_flexible == "1", fields


def normalized(fields, message, oldest):
    for depth, name, kind, is_nullable, default in fields:
        # Some clients cannot parse null records, so a node never sends them.
        is_nullable = is_nullable and (message, name) != ("FetchResponse", "records")
        needs_default = message.endswith("Request") and kind.startswith(("int", "bool")) and (depth, name) not in oldest
        yield depth, SYNONYMS.get(name, name), kind, is_nullable, default if needs_default else None


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    apache_kafka.install()
    jar = zipfile.ZipFile(next(apache_kafka.LIBS.glob("kafka-clients-*.jar")))
    problems, oldest = {}, {}
    for name, key, version, is_flexible, fields in our_layouts(sys.argv[1]):
        if (name, version) in REMOVED:
            continue
        schema = json.loads(re.sub(r"(?m)^\s*//.*", "", jar.read(f"common/message/{name}.json").decode()))
        oldest.setdefault(name, {field[:2] for field in fields})
        common = {one["name"]: one for one in schema.get("commonStructs", [])}
        ours = [key, True, is_flexible, *normalized(fields, name, oldest[name])]
        theirs = [
            schema["apiKey"],
            covers(schema["validVersions"], version),
            covers(schema["flexibleVersions"], version),
            *normalized(their_fields(schema["fields"], version, common), name, oldest[name]),
        ]
        problems[name] = problems.get(name, "") + ("" if ours == theirs else f"v{version}: {ours}\nKafka: {theirs}\n")
    report = interop.Report([])
    for name, problem in problems.items():
        report.result(f"{name} matches Kafka's schema", problem)
    print(f"1..{report.count}")
    sys.exit(report.has_failed or not problems)


if __name__ == "__main__":
    main()
