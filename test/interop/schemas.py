#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Judge the parsers, comparisons and codecs of schemas with Avro's Java library, protoc, and Protobuf's Python library.

$PYRALOG_SEED chooses other schemas and records.
"""

import base64
import copy
import decimal
import difflib
import importlib
import itertools
import json
import os
import random
import re
import struct
import subprocess
import urllib.parse
from pathlib import Path

import apache_kafka
import interop
import registry

AVRO = "org.apache.avro:avro:1.12.2"
PAIR_COUNT, SCHEMA_COUNT, RECORDS_PER_SCHEMA = 3000, 400, 10
SEED = int(os.environ.get("PYRALOG_SEED", 61))
LOGICAL = [
    {"type": "int", "logicalType": "date"},
    {"type": "int", "logicalType": "time-millis"},
    {"type": "long", "logicalType": "timestamp-micros"},
    {"type": "bytes", "logicalType": "decimal", "precision": 40, "scale": 4},
]
DEFAULTS = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 1.5, "double": 2.5, "string": "a", "bytes": "\u00ff"}
# In JSON, these messages look like any other, and not as Protobuf's own mapping has them.
SHOWN_PLAINLY = {f"google.protobuf.{name}" for name in ("Any", "FieldMask", "Struct", "Value", "ListValue", "NullValue")}
packages = None


def install():
    global packages
    packages = registry.install_python()
    apache_kafka.install()  # For Jackson.
    return interop.cached(AVRO.replace(":", "-"), lambda directory: registry.fetch_artifact(AVRO, directory))


# -- Avro --


def ask_avro(questions):
    jars = f"{install()}/*:{apache_kafka.HOME / apache_kafka.RELEASE}/*"
    done = subprocess.run(
        ["java", "-cp", jars, interop.HERE / "schemas" / "AvroJudge.java"],
        input="\n".join(map(json.dumps, questions)),
        capture_output=True,
        encoding="utf-8",
        check=False,
        timeout=600,
    )
    assert done.returncode == 0, done.stderr
    return [json.loads(line, parse_float=decimal.Decimal) for line in done.stdout.split("\n")[:-1]]


def kind_of(schema):
    return schema if isinstance(schema, str) else "union" if isinstance(schema, list) else schema.get("name", schema["type"])


def make_type(rng, depth, records=()):
    """Return a random type. It may refer to the @records that it is in."""
    name = {"name": f"N{rng.randrange(10**6)}"} | rng.choice([{}, {"namespace": "a.b"}])
    choice = rng.randrange(5 if depth > 3 else 11) if depth else 10
    if choice < 3:
        return rng.choice([*DEFAULTS, *copy.deepcopy(LOGICAL)])
    if choice == 3:
        return {"type": "enum", **name, "symbols": rng.sample("ABCD", rng.randint(1, 3))}
    if choice == 4:
        return {"type": "fixed", **name, "size": rng.randint(1, 3)}
    if choice < 7:
        return {"type": ["array", "map"][choice - 5], ["items", "values"][choice - 5]: make_type(rng, depth + 1, records)}
    if choice < 9:
        branches = {kind_of(one): one for one in (make_type(rng, depth + 1, records) for _ in range(rng.randint(1, 3)))}
        return [one for kind, one in branches.items() if kind != "union"] or ["null", *records[-1:]]
    name["namespace"] = "a"
    return {
        "type": "record",
        **name,
        "fields": [make_field(rng, field, depth, (*records, f"a.{name['name']}")) for field in rng.sample("abcde", rng.randint(0, 4))],
    }


def make_field(rng, name, depth, records=()):
    field = {"name": name, "type": make_type(rng, depth + 1, records)}
    return field | ({"default": DEFAULTS[field["type"]]} if isinstance(field["type"], str) and rng.random() < 0.5 else {})


def places(holder, key):
    """Yield the holder and the key of the type holder[key], and of each type within it."""
    yield holder, key
    node = holder[key]
    if isinstance(node, list):
        inner = [(node, index) for index in range(len(node))]
    else:
        inner = (
            []
            if isinstance(node, str)
            else [(field, "type") for field in node.get("fields", [])] + [(node, name) for name in ("items", "values") if name in node]
        )
    for place in inner:
        yield from places(*place)


def mutate(rng, schema):
    """Return @schema with one or two of the changes that people make."""
    root = [copy.deepcopy(schema)]
    for _ in range(rng.randint(1, 2)):
        holder, key = rng.choice(list(places(root, 0)))
        node, alias = holder[key], rng.random() < 0.6
        if isinstance(node, str) or rng.random() < 0.15:
            holder[key] = rng.choice([*DEFAULTS, ["null", node], ["null", node], make_type(rng, 3)])
            if key == "type" and holder[key] in ("float", "double") and isinstance(holder.get("default"), str):
                del holder["default"]  # Of all invalid defaults, Avro's parser fails only on this one.
        elif isinstance(node, list):
            holder[key] = rng.choice([node[1:] or node[0], node[::-1], [*node, "double"]])
        elif "name" in node and rng.random() < 0.3:
            node |= {"name": node["name"] + "x"} | ({"aliases": [node["name"]]} if alias else {})
        elif "symbols" in node:
            node["symbols"] = rng.sample("ABCD", rng.randint(1, 4))
            node |= {"default": node["symbols"][0]} if alias else {}
        elif "size" in node:
            node["size"] += 1
        elif node.get("fields") and rng.random() < 0.6:
            field = node["fields"].pop(rng.randrange(len(node["fields"])))
            node["fields"] += [field | {"name": "renamed"} | ({"aliases": [field["name"]]} if alias else {})] * rng.randint(0, 1)
        elif "fields" in node:
            node["fields"].append(make_field(rng, "added", 3))
    return root[0]


def verdict_of(status, response):
    """Return whether a verbose compatibility check found the schema compatible, or None if it is invalid.

    Like Confluent's registry, a verbose check reports an invalid schema as a message, and not as an error.
    """
    if status == 422 or any(message.startswith("Invalid schema") for message in response["messages"]):
        return None
    return response["is_compatible"]


def avro_pairs(api, _):
    """Avro's library and the registry agree on which generated schemas are valid, and which pairs are compatible"""
    rng = random.Random(SEED)
    pairs = [(schema, mutate(rng, schema)) for schema in (make_type(rng, 0) for _ in range(PAIR_COUNT // 5)) for _ in range(5)]
    verdicts, wrong = ask_avro({"schema": writer, "reader": reader} for writer, reader in pairs), []
    for number, ((writer, reader), expected) in enumerate(zip(pairs, verdicts, strict=True)):
        api.call("POST", f"/subjects/pair{number // 5}/versions", {"schema": json.dumps(writer)})
        status, found = api.send("POST", f"/compatibility/subjects/pair{number // 5}/versions?verbose=true", {"schema": json.dumps(reader)})
        if verdict_of(status, found) != expected:
            wrong.append(
                (len(str(reader)), f"writer {json.dumps(writer)}\nreader {json.dumps(reader)}\nAvro: {expected}; Pyralog: {found}")
            )
    print(f"# {verdicts.count(True)} pairs are compatible, {verdicts.count(False)} are not, and {verdicts.count(None)} are invalid")
    assert min(verdicts.count(True), verdicts.count(False)) > PAIR_COUNT // 5
    assert not wrong, f"{len(wrong)} differences, such as:\n" + "\n\n".join(text for _, text in sorted(wrong)[:3])


def same_json(found, expected):
    """Return whether two values are equal. A float may be printed with other digits."""
    if isinstance(expected, dict):
        return isinstance(found, dict) and found.keys() == expected.keys() and all(same_json(found[key], expected[key]) for key in found)
    if isinstance(expected, list):
        return isinstance(found, list) and len(found) == len(expected) and all(map(same_json, found, expected))
    if found == expected or not (isinstance(found, decimal.Decimal) and isinstance(expected, decimal.Decimal)):
        return found == expected
    is_float = max(len(one.normalize().as_tuple().digits) for one in (found, expected)) <= 9 and abs(expected) < 10**38 * 3.5
    return len({struct.pack("f" if is_float else "d", one) for one in (found, expected)}) == 1 and len(expected.as_tuple().digits) <= 18


def is_ambiguous(schema):
    """Return whether @schema has a union of two records that share a field name, whose JSON may have to name the branch."""
    unions = [holder[key] for holder, key in places([schema], 0) if isinstance(holder[key], list)]
    return any(
        first & second
        for union in unions
        for first, second in itertools.combinations(
            [{field["name"] for field in one["fields"]} for one in union if isinstance(one, dict) and "fields" in one], 2
        )
    )


def avro_records(api, _):
    """records that Avro's library wrote are shown with the same values, and it reads what Pyralog encodes from that JSON"""
    rng = random.Random(SEED)
    schemas = [make_type(rng, 0) for _ in range(SCHEMA_COUNT)]
    samples = iter(ask_avro({"schema": schema, "seed": rng.randrange(2**32)} for schema in schemas for _ in range(RECORDS_PER_SCHEMA)))
    questions, texts, wrong = [], [], []
    api.create_topic("avro")
    for number, schema in enumerate(schemas):
        schema_id = api.call("POST", f"/subjects/records{number}/versions", {"schema": json.dumps(schema)})["id"]
        written = [next(samples) for _ in range(RECORDS_PER_SCHEMA)]
        shown = api.decode("avro", schema_id, [base64.b64decode(one["binary"]) for one in written])
        wrong += [
            f"{json.dumps(schema)}\nAvro wrote {one['json']}\nPyralog shows {text}"
            for text, one in zip(shown, written)
            if not same_json([json.loads(text, parse_float=decimal.Decimal)], one["json"])
        ]
        if not is_ambiguous(schema):
            questions += [
                {"schema": schema, "binary": base64.b64encode(data).decode()} for data in api.encode("avro", shown, value_schema=schema_id)
            ]
            texts += shown
    print(f"# decoded {SCHEMA_COUNT * RECORDS_PER_SCHEMA} records, and encoded {len(texts)}")
    wrong += [
        f"{json.dumps(question['schema'])}\nPyralog encoded {text}\nAvro reads {one['json']}"
        for question, text, one in zip(questions, texts, ask_avro(questions), strict=True)
        if not same_json([json.loads(text, parse_float=decimal.Decimal)], one["json"])
    ]
    assert not wrong, f"{len(wrong)} differences, such as:\n" + "\n\n".join(sorted(wrong, key=len)[:4])


# -- Protobuf --


def protobuf(name):
    return importlib.import_module(f"google.protobuf.{name}")


def protoc(directory, *names):
    """Return the descriptors of the files @names and of their imports, or None if they are invalid."""
    paths = [f"-I{path}" for path in (directory, interop.HERE / "schemas", packages)]
    status, _ = interop.execute("protoc", *paths, "--include_imports", f"-o{directory}/out", *names)
    return protobuf("descriptor_pb2").FileDescriptorSet.FromString((directory / "out").read_bytes()).file if status == 0 else None


def meaning(file):
    """Return @file as text, without what the registry does not keep."""
    file = copy.deepcopy(file)
    file.ClearField("name")
    for message in (messages := list(file.message_type)):  # The printed text declares a map after the nested messages.
        message.nested_type.sort(key=lambda nested: nested.options.map_entry)
        messages += message.nested_type
    text = protobuf("text_format").MessageToString(file, print_unknown_fields=True)
    # Custom options are printed in the order of their numbers.
    text = re.sub(r"(?ms)^( *)options \{\n.*?^\1\}$", lambda options: "\n".join(sorted(options[0].splitlines())), text)
    return [line for line in text.splitlines() if not line.strip().startswith(("json_name:", "options {", "}"))]


def check_same_meaning(found, expected):
    assert not (lines := list(difflib.unified_diff(meaning(expected), meaning(found)))), "\n".join([expected.name, *lines[:40]])


def register_files(api, directory):
    """Register all .proto files at hand. Yield the descriptor and the id of each."""
    names = ["every_type.proto", *sorted(str(path.relative_to(packages)) for path in packages.glob("google/**/*.proto"))]
    for file in protoc(directory, *names):
        if file.name.startswith("google/protobuf/"):
            yield file, None
            continue
        source = interop.HERE / "schemas" / file.name if file.name == names[0] else packages / file.name
        references = [{"name": name, "subject": name, "version": 1} for name in file.dependency if not name.startswith("google/protobuf/")]
        yield (
            file,
            api.call(
                "POST",
                f"/subjects/{urllib.parse.quote(file.name, safe='')}/versions",
                {"schemaType": "PROTOBUF", "schema": source.read_text(), "references": references},
            )["id"],
        )


def protobuf_files(api, directory):
    """protoc finds the same descriptor in Google's files, in the text that the registry prints, and in its serialized form"""
    files = [(file, schema_id) for file, schema_id in register_files(api, directory) if schema_id]
    for file, schema_id in files:
        (directory / "printed.proto").write_text(api.call("GET", f"/schemas/ids/{schema_id}")["schema"])
        printed = protoc(directory, "printed.proto")
        assert printed, file.name
        check_same_meaning(printed[-1], file)
        stored = api.call("GET", f"/schemas/ids/{schema_id}?format=serialized")
        check_same_meaning(type(file).FromString(base64.b64decode(stored["schema"])), file)
        again = stored | {"schema": base64.b64encode(file.SerializeToString()).decode()}
        assert api.call("POST", f"/subjects/{urllib.parse.quote(file.name, safe='')}", again)["id"] == schema_id, file.name
    print(f"# {len(files)} files")
    assert len(files) > 40


def protobuf_errors(api, directory):
    """protoc and the registry refuse the same damaged files"""
    rng, words = random.Random(SEED), (interop.HERE / "schemas" / "every_type.proto").read_text().split("\n", 2)[2].split(" ")
    for _ in range(300):
        damaged = list(words)
        damaged[rng.randrange(len(words))] = rng.choice(words)
        (directory / "damaged.proto").write_text(text := " ".join(damaged))
        status, found = api.send("POST", "/compatibility/subjects/none/versions", {"schemaType": "PROTOBUF", "schema": text})
        assert status == (200 if protoc(directory, "damaged.proto") else 422), f"{text}\n{found}"


def make_scalar(rng, field):
    bits = {field.CPPTYPE_INT32: 32, field.CPPTYPE_INT64: 64, field.CPPTYPE_UINT32: -32, field.CPPTYPE_UINT64: -64}.get(field.cpp_type)
    if bits:
        return (rng.getrandbits(abs(bits)) - (bits > 0) * 2 ** (abs(bits) - 1)) >> rng.choice([0, 20])
    if field.enum_type:
        return rng.choice(field.enum_type.values).number
    return {
        field.TYPE_BOOL: rng.random() < 0.5,
        field.TYPE_STRING: rng.choice(["", 'a"\n\0', "é😀"]),
        field.TYPE_BYTES: rng.randbytes(rng.randrange(5)),
    }.get(field.type, rng.choice([0.1, -1e30, float("inf"), rng.random()]))


def fill_message(rng, message, depth=0):
    message.SetInParent()
    if message.DESCRIPTOR.full_name in ("google.protobuf.Timestamp", "google.protobuf.Duration"):
        message.FromNanoseconds(rng.randrange(-(10**18), 10**18) // 10 ** rng.randrange(18) * 10 ** rng.choice([0, 3]) % 10**19 - 10**9)
        return
    for field in message.DESCRIPTOR.fields:
        is_map = field.message_type and field.message_type.GetOptions().map_entry
        item = field.message_type.fields_by_name["value"] if is_map else field
        is_plain = (item.message_type or item.enum_type or item).full_name in SHOWN_PLAINLY
        if is_plain or item.type == item.TYPE_GROUP or (depth > 2 and item.message_type):  # Groups are not decoded.
            continue
        for _ in range(1 if field.is_required else rng.randrange(3)):
            holder = getattr(message, field.name)
            key = make_scalar(rng, field.message_type.fields_by_name["key"]) if is_map else None
            if item.message_type:
                fill_message(rng, holder[key] if is_map else holder.add() if field.is_repeated else holder, depth + 1)
            elif is_map:
                holder[key] = make_scalar(rng, item)
            elif field.is_repeated:
                holder.append(make_scalar(rng, item))
            else:
                setattr(message, field.name, make_scalar(rng, item))


def protobuf_records(api, directory):
    """Protobuf's library parses the JSON that Pyralog shows, and what Pyralog encodes from it, to the same message"""
    rng, pool, count = random.Random(SEED), protobuf("descriptor_pool").DescriptorPool(), 0
    api.create_topic("protobuf")
    for file, schema_id in register_files(api, directory):
        pool.Add(file)
        for index, declared in enumerate(file.message_type if schema_id else []):
            name = f"{file.package}.{declared.name}"
            kind = protobuf("message_factory").GetMessageClass(pool.FindMessageTypeByName(name))
            messages = [kind() for _ in range(200 if file.name == "every_type.proto" else RECORDS_PER_SCHEMA)]
            for message in messages:
                fill_message(rng, message)
            shown = api.decode("protobuf", schema_id, [bytes([2, 2 * index]) + message.SerializeToString() for message in messages])
            encoded = api.encode("protobuf", shown, value_schema=schema_id, value_message=name)
            for message, text, data in zip(messages, shown, encoded, strict=True):
                assert protobuf("json_format").Parse(text, kind()) == message, f"{name}: {text}\n{message}"
                assert data.startswith(bytes([2, 2 * index] if index else [0])), data
                assert kind.FromString(data[2 if index else 1 :]) == message, f"{name}: {text}\n{data.hex()}"
            count += len(messages)
    print(f"# {count} records")


def run(target, report):
    report.functions(
        [avro_pairs, avro_records, protobuf_files, protobuf_errors, protobuf_records],
        registry.Registry(target.cluster.nodes[1].http),
        Path(target.directory),
    )


if __name__ == "__main__":
    interop.main(run, install, nodes=1)
