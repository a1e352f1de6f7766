#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks or regenerates the files generated from the configuration key table. Prints TAP.

    docgen.py check PROGRAM     check that docs/reference/configuration.md and configs/schema.json are current
    docgen.py write PROGRAM     regenerate both

PROGRAM is a build's config_pages. The check also verifies that the schema (config/docgen.c) and the parser
(config/read.c) agree on configs/*.json and on a list of valid and invalid inputs.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent.parent
PAGE = ROOT / "docs" / "reference" / "configuration.md"
SCHEMA = ROOT / "configs" / "schema.json"
# The page starts with these keys.
COMMON_KEYS = [
    "node.node_id",
    "node.data_dir",
    "node.cluster_nodes",
    "network.client_address",
    "network.advertised_address",
    "network.kafka_address",
    "network.kafka_advertised_address",
    "network.allow_insecure",
    "limits.memory",
    "topics.defaults.retention_ms",
]

# Inputs that both the schema and the parser must reject.
BAD = [
    {"tsl": {}},
    {"storage": {"shrads": 1}},
    {"storage": 5},
    {"storage": {"wal": []}},
    [],
    1,
    {"storage": {"shards": -1}},
    {"storage": {"shards": 65}},
    {"storage": {"shards": "1"}},
    {"storage": {"shards": 1.5}},
    {"storage": {"shards": None}},
    {"storage": {"shards": True}},
    {"storage": {"must_exist": 1}},
    {"storage": {"backend": "aio"}},
    {"storage": {"wal": {"file_bytes": 65537}}},
    {"storage": {"wal": {"file_bytes": "1Mb"}}},
    {"storage": {"wal": {"file_bytes": "1Mi"}}},
    {"storage": {"scrub": {"bytes_per_s": 5}}},
    {"topics": {"defaults": {"sync_interval_ms": 0}}},
    {"topics": {"defaults": {"sync_interval_ms": "5"}}},
    {"topics": {"defaults": {"retention_ms": "1w"}}},
    {"node": {"cluster_nodes": [0]}},
    {"node": {"cluster_nodes": [1024]}},
    {"node": {"cluster_nodes": ["1"]}},
    {"node": {"cluster_nodes": 1}},
    {"node": {"cluster_nodes": [{"id": 1}]}},
    {"node": {"cluster_nodes": [[1]]}},
    {"node": {"cluster_nodes": [{"id": 1, "address": ""}]}},
    {"node": {"cluster_nodes": [{"id": 1, "address": "a:1", "rack": "b"}]}},
    {"node": {"data_dir": ""}},
    {"node": {"rack": "a" * 65}},
    {"log": {"level": 1}},
]
GOOD = [
    {"node": {"node_id": 2, "cluster_nodes": [1, 2, 3], "rack": ""}},
    {"node": {"cluster_nodes": [{"id": 1, "address": "[::1]:9193"}, {"address": "b:1", "id": 2}]}},
    {},
    {"storage": {"shards": 64, "must_exist": True, "backend": "uring"}},
    {"storage": {"scrub": {"bytes_per_s": 0, "interval_ms": "24h"}, "wal": {"file_bytes": 69632}}},
    {"topics": {"defaults": {"retention_bytes": 9223372036854775807, "retention_ms": "0"}}},
]


def is_of_type(value, name):
    kinds = {"object": dict, "array": list, "string": str, "boolean": bool}
    if name == "integer":
        return isinstance(value, int) and not isinstance(value, bool)
    return isinstance(value, kinds[name])


def fits(value, schema):
    """Return whether @value satisfies @schema. Raises on an unsupported schema keyword."""
    for word, rule in schema.items():
        if word in ("$schema", "title", "description"):
            continue
        if word == "type" and not is_of_type(value, rule):
            return False
        if word == "enum" and value not in rule:
            return False
        if word == "const" and (isinstance(value, bool) or value != rule):
            return False
        if word == "anyOf" and not any(fits(value, one) for one in rule):
            return False
        if (word == "minimum" and value < rule) or (word == "maximum" and value > rule):
            return False
        if word == "multipleOf" and value % rule != 0:
            return False
        if word in ("minLength", "minItems") and len(value) < rule:
            return False
        if word in ("maxLength", "maxItems") and len(value) > rule:
            return False
        if word == "items" and not all(fits(one, rule) for one in value):
            return False
        if word == "required" and any(name not in value for name in rule):
            return False
        if word == "pattern" and not re.search(rule, value):
            return False
        if word == "properties":
            if not all(fits(value[name], rule[name]) for name in value if name in rule):
                return False
        if word == "additionalProperties" and any(n not in schema["properties"] for n in value):
            return False
        if word not in (
            "type",
            "enum",
            "const",
            "anyOf",
            "minimum",
            "maximum",
            "multipleOf",
            "pattern",
            "properties",
            "additionalProperties",
            "minLength",
            "maxLength",
            "minItems",
            "maxItems",
            "items",
            "required",
        ):
            raise ValueError(f"the checker does not know '{word}'")
    return True


def paths(schema, before=""):
    """Return the paths of all keys of @schema."""
    found = []
    for name, rule in schema["properties"].items():
        path = f"{before}{name}"
        found += paths(rule, path + ".") if "properties" in rule else [path]
    return found


def run(program, *words):
    done = subprocess.run([program, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
    return done.returncode, done.stdout


def reject_duplicates(pairs):
    if len({name for name, _ in pairs}) != len(pairs):
        raise ValueError("duplicate key")
    return dict(pairs)


def common_table(table):
    """Return the rows of COMMON_KEYS in @table, without their scopes and allowed values."""
    lines = ["| key | default | description |", "|---|---|---|"]
    for key in COMMON_KEYS:
        row = re.search(rf"^\| `{re.escape(key)}` \| .*", table, re.M)
        if not row:
            raise ValueError(f"the key {key} does not exist; replace it in COMMON_KEYS")
        _name, _scope, default, _allowed, description = row[0].split(" | ", 4)
        lines.append(f"| `{key}` | {default} | {description}")
    return "\n".join(lines) + "\n"


def page_with(table):
    text = PAGE.read_text()
    for name, content in (("common keys", common_table(table)), ("keys", table)):
        begin, end = f"<!-- {name}: begin -->\n", f"<!-- {name}: end -->\n"
        head, rest = text.split(begin)
        text = head + begin + content + end + rest.split(end)[1]
    return text


def parser_accepts(program, value, directory):
    path = Path(directory) / "c.json"
    path.write_text(json.dumps(value))
    status, output = run(program, "check", path)
    return status == 0, output


def cases(program, table, schema_text):
    schema = json.loads(schema_text, object_pairs_hook=reject_duplicates)
    again = "; run test/unit/config/docgen.py write PROGRAM"
    yield "page_is_current", PAGE.read_text() == page_with(table) or f"{PAGE} is stale{again}"
    yield "schema_is_current", SCHEMA.read_text() == schema_text or f"{SCHEMA} is stale{again}"
    keys = re.findall(r"^\| `([a-z_.]+)`", table, re.M)
    former = re.findall(r"The name `([a-z_.]+)` works too", table)
    differing = set(paths(schema)) ^ {*keys, *former, "deployment"}  # A deployment is a section, and has a page of its own.
    yield "schema_names_each_key", (len(keys) > 0 and not differing) or str(sorted(differing))
    shipped = [path for path in sorted(SCHEMA.parent.glob("*.json")) if path != SCHEMA]
    yield "files_are_shipped", len(shipped) > 0 or "none"
    for path in shipped:
        text = re.sub(r"^\s*//.*$", "", path.read_text(), flags=re.M)
        name = f"shipped_{path.name}"
        yield f"{name}_fits_the_schema", fits(json.loads(text), schema) or "it does not"
        status, output = run(program, "check", path)
        yield f"{name}_is_read", status == 0 or output
    with tempfile.TemporaryDirectory() as directory:
        for value in GOOD + BAD:
            is_good = value in GOOD and value != []
            taken, output = parser_accepts(program, value, directory)
            both = fits(value, schema) == is_good and taken == is_good
            yield (
                f"{'good' if is_good else 'bad'}_{json.dumps(value)[:60]}",
                both or (f"schema {fits(value, schema)}, reader {taken}: {output}"),
            )


def main():
    if len(sys.argv) != 3 or sys.argv[1] not in ("check", "write"):
        print(__doc__)
        return 2
    program = str(Path(sys.argv[2]).resolve())
    table, schema = run(program, "markdown")[1], run(program, "schema")[1]
    if sys.argv[1] == "write":
        PAGE.write_text(page_with(table))
        SCHEMA.write_text(schema)
        return 0
    results = list(cases(program, table, schema))
    print(f"1..{len(results)}")
    for number, (name, problem) in enumerate(results, 1):
        is_good = problem is True
        if not is_good:
            print("\n".join(f"# {line}" for line in str(problem).splitlines()))
        print(f"{'ok' if is_good else 'not ok'} {number} - {name}".replace("#", "?"))
    return 0 if all(problem is True for _, problem in results) else 1


if __name__ == "__main__":
    sys.exit(main())
