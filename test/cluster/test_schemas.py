# SPDX-License-Identifier: Apache-2.0
"""Tests the schema registry, and the decoding and encoding of records, on real nodes.

test/interop/schemas.py compares both with other implementations.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import struct
import subprocess
import unittest
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
from test_http_api import check_response

PAYMENT = {
    "type": "record",
    "name": "Payment",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "country", "type": "string"},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    ],
}
WITH_NOTE = PAYMENT | {"fields": [*PAYMENT["fields"], {"name": "note", "type": ["null", "string"], "default": None}]}
MONEY = 'syntax = "proto3"; package shop; message Money { string currency = 1; int64 cents = 2; }'
BILL = """syntax = "proto3"; package shop; import "money.proto"; import "google/protobuf/timestamp.proto";
message Other { bool flag = 1; } message Bill { Money amount = 1; google.protobuf.Timestamp due = 2; repeated uint64 items = 3; }"""
MONEY_REFERENCE = [{"name": "money.proto", "subject": "money", "version": 1}]
NAMES = (f"R{number}" for number in itertools.count())


def record(*fields, name=None):
    """Return an Avro record whose @fields are pairs of a name and a type. Without @name, it differs from every other."""
    return {"type": "record", "name": name or next(NAMES), "fields": [{"name": field, "type": kind} for field, kind in fields]}


def payment(number, country="DE", more=""):
    return f'{{"id":{number},"country":"{country}","total":12.50,"at":"2027-01-02T03:04:05.678Z"{more}}}'


class WithRegistry(unittest.TestCase):
    NODES, SETTINGS, IS_SECURE = 1, {"limits.memory": "256MiB"}, False

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(cls.NODES, cls.SETTINGS, with_proxy=False, is_secure=cls.IS_SECURE))
        cls.cluster.start()

    def send(self, method, path, body=None, node=1, user="admin", cluster=None, source="127.0.0.1"):
        """Return the status and the JSON of a response."""
        cluster = cluster or self.cluster
        address, headers = str(cluster.nodes[node].http), {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        if cluster.security:
            headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:{harness.PASSWORD}".encode()).decode()
            connection = http.client.HTTPSConnection(address, timeout=60, source_address=(source, 0), context=cluster.security.context)
        else:
            connection = http.client.HTTPConnection(address, timeout=60, source_address=(source, 0))
        with contextlib.closing(connection):
            connection.request(method, path, body if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            value = json.load(response)
        if path.startswith("/api/v1"):
            check_response(method, path.removeprefix("/api/v1"), response.status, value)
        return response.status, value

    def ok(self, method, path, body=None, **where):
        status, value = self.send(method, path, body, **where)
        self.assertEqual(status, 200, value)
        return value

    def refused(self, code, method, path, body=None, **where):
        status, value = self.send(method, path, body, **where)
        self.assertEqual((status, value.get("error_code") if isinstance(value, dict) else value), (int(str(code)[:3]), code), value)
        return value["message"]

    def register(self, subject, schema, code=None, node=1, user="admin", **fields):
        """Return the id of @schema, or the message with which it is refused with @code."""
        request = "POST", f"/subjects/{subject}/versions", {"schema": schema if isinstance(schema, str) else json.dumps(schema), **fields}
        return self.refused(code, *request, node=node, user=user) if code else self.ok(*request, node=node, user=user)["id"]

    def run_ok(self, *words, lines="", cluster=None):
        done = (cluster or self.cluster).type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def run_failing(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return done.stdout + done.stderr


class Registry(WithRegistry):
    def test_versions(self):
        """registry: a schema keeps its id in any spelling and subject, and a refusal names the field and the rule"""
        self.refused(40401, "GET", "/subjects/pay/versions")
        first = self.register("pay", PAYMENT)
        self.assertEqual(self.register("pay", json.dumps(PAYMENT, indent=2, sort_keys=True)), first)
        self.assertEqual(self.register("a%2Fb", PAYMENT), first)
        second = self.register("pay", WITH_NOTE)
        self.assertEqual(self.register("pay", PAYMENT), first)
        self.assertEqual(self.ok("GET", "/subjects/pay/versions"), [1, 2])
        latest = self.ok("GET", "/subjects/pay/versions/latest")
        self.assertEqual((latest["id"], latest["version"], json.loads(latest["schema"])), (second, 2, WITH_NOTE))
        self.assertEqual(self.ok("GET", f"/schemas/guids/{latest['guid']}")["schema"], latest["schema"])
        self.assertEqual(self.ok("GET", f"/schemas/ids/{first}/schema"), PAYMENT)
        self.assertEqual(self.ok("GET", f"/schemas/ids/{first}/subjects"), ["a/b", "pay"])
        self.assertEqual(self.ok("POST", "/subjects/pay", {"schema": json.dumps(PAYMENT, indent=1)})["version"], 1)
        self.assertEqual([one["version"] for one in self.ok("GET", "/schemas?subjectPrefix=pa&latestOnly=true")], [2])
        self.assertRegex(self.register("pay", record(("tip", "int"), name="Payment"), 409), "tip.*READER_FIELD_MISSING_DEFAULT_VALUE")
        self.assertIn("'Lost' is not defined", self.register("pay", record(("x", "Lost")), 42201))
        self.refused(40403, "POST", "/subjects/pay", {"schema": '"int"'})
        self.refused(40403, "GET", "/schemas/ids/99999")
        self.refused(40402, "GET", "/subjects/pay/versions/3")
        self.refused(42202, "GET", "/subjects/pay/versions/0")
        self.assertIn("no contexts", self.register(":.test:pay", PAYMENT, 42208))
        self.refused(404, "GET", "/associations/resources/-/pay")
        self.assertEqual(self.ok("GET", "/config/"), {"compatibilityLevel": "BACKWARD"})
        self.refused(405, "PUT", "/subjects/pay", {})
        self.refused(40402, "POST", "/compatibility/subjects/none/versions/1", {"schema": '"int"'})
        self.assertFalse(self.ok("POST", "/compatibility/subjects/pay/versions?verbose=true", {"schema": "{"})["is_compatible"])

    def test_levels(self):
        """registry: each compatibility level compares in its direction, with the latest version or with all"""
        narrow, wide, other = (record(("n", kind), name="N") for kind in ("int", "long", "string"))
        for level, verdicts in {"BACKWARD": "+-", "FORWARD": "-+", "FULL": "--", "NONE": "++"}.items():
            for verdict, (old, new) in zip(verdicts, [(narrow, wide), (wide, narrow)], strict=True):
                subject = next(NAMES)
                self.assertEqual(self.ok("PUT", f"/config/{subject}", {"compatibility": level}), {"compatibility": level})
                self.register(subject, old)
                self.register(subject, new, None if verdict == "+" else 409)
        self.ok("PUT", "/config/all", {"compatibility": "NONE"})
        for schema in other, narrow:
            self.register("all", schema)
        self.ok("PUT", "/config/all", {"compatibility": "BACKWARD_TRANSITIVE"})
        self.assertIn("version 1", self.register("all", wide, 409))
        self.assertTrue(self.ok("POST", "/compatibility/subjects/all/versions/2", {"schema": json.dumps(wide)})["is_compatible"])
        self.ok("DELETE", "/config/all")
        self.refused(40408, "GET", "/config/all")
        self.assertEqual(self.ok("GET", "/config/all?defaultToGlobal=true"), {"compatibilityLevel": "BACKWARD"})
        self.register("all", wide)
        self.refused(42203, "PUT", "/config", {"compatibility": "SIDEWAYS"})
        self.refused(42205, "PUT", "/config/all", {"alias": "other"})

    def test_list_during_deletions(self):
        """registry: a list of schemas leaves out those that are deleted for good while it is made"""
        subjects = [f"vanishing{number:02}" for number in range(40)]
        for subject in subjects:
            self.register(subject, {"type": "fixed", "name": subject, "size": 1})
            self.ok("DELETE", f"/subjects/{subject}")

        with ThreadPoolExecutor(1) as pool:
            deletions = [pool.submit(self.ok, "DELETE", f"/subjects/{subject}?permanent=true") for subject in reversed(subjects)]
            while self.ok("GET", "/schemas?deleted=true&subjectPrefix=vanishing"):
                self.assertEqual([one.exception() for one in deletions if one.done() and one.exception()], [])

    def test_deletion(self):
        """registry: deletion is soft and then permanent, spares what is referred to, and never frees an id"""
        inner = record(("n", "int"))
        outer = record(("inner", inner["name"]))
        inner_id = self.register("inner", inner)
        outer_id = self.register("outer", outer, references=[{"name": inner["name"], "subject": "inner", "version": -1}])
        self.assertEqual(self.ok("GET", "/subjects/inner/versions/1/referencedby"), [outer_id])
        self.refused(42206, "DELETE", "/subjects/inner")
        self.refused(40405, "DELETE", "/subjects/outer?permanent=true")
        self.assertEqual(self.ok("DELETE", "/subjects/outer"), [1])
        self.refused(40404, "DELETE", "/subjects/outer")
        self.assertEqual(self.ok("DELETE", "/subjects/inner/versions/latest"), 1)
        self.assertNotIn("inner", self.ok("GET", "/subjects"))
        self.assertIn("inner", self.ok("GET", "/subjects?deleted=true"))
        self.ok("GET", f"/schemas/ids/{outer_id}")
        self.refused(42206, "DELETE", "/subjects/inner?permanent=true")
        self.assertEqual(self.ok("POST", "/subjects/inner/versions", {"schema": json.dumps(inner)})["version"], 2)
        self.ok("DELETE", "/subjects/outer?permanent=true")
        self.ok("DELETE", "/subjects/inner/versions/1?permanent=true")
        self.ok("GET", f"/schemas/ids/{inner_id}")
        for query in "", "?permanent=true":
            self.ok("DELETE", "/subjects/inner" + query)
        self.refused(40403, "GET", f"/schemas/ids/{inner_id}")
        self.assertGreater(self.register("inner", inner), outer_id)
        self.assertIn("internal", self.run_failing("topic", "delete", "__schemas"))
        self.assertNotIn("__schemas", self.run_ok("topic", "list"))
        self.ok("PUT", "/mode/reuse", {"mode": "IMPORT"})
        self.assertIn("deleted permanently", self.register("reuse", record(), 42205, id=outer_id))  # REG-1
        self.assertNotRegex(self.run_ok("kv", "scan", "--keys-only", "__schemas"), f"outer|/0*({inner_id}|{outer_id})(/|\n)")

    def test_ignored_attributes(self):
        """registry: a Java client finds an Avro schema, although its parser discards the name and doc of an unnamed type"""
        written = {"type": "array", "name": "tags", "items": {"type": "string", "doc": "A tag."}, "own": 1}
        parsed = {"type": "array", "items": "string", "own": 1}
        first = self.register("tags", written)
        for spelling in json.dumps(parsed), json.dumps(written, indent=1):
            self.assertEqual(self.ok("POST", "/subjects/tags", {"schema": spelling})["id"], first)
        self.assertEqual(self.ok("GET", f"/schemas/ids/{first}/schema"), parsed)
        self.assertNotEqual(self.register("tags", parsed | {"own": 2}), first)

    def test_settings_after_deletion(self):
        """registry: a subject keeps its level and mode until it is deleted permanently"""
        self.register("kept", record())
        self.ok("PUT", "/config/kept", {"compatibility": "FULL"})
        self.ok("PUT", "/mode/kept", {"mode": "READWRITE"})
        self.ok("DELETE", "/subjects/kept")
        self.assertEqual(self.ok("GET", "/config/kept"), {"compatibilityLevel": "FULL"})
        self.assertEqual(self.ok("GET", "/mode/kept"), {"mode": "READWRITE"})
        self.ok("DELETE", "/subjects/kept?permanent=true")
        self.refused(40408, "GET", "/config/kept")
        self.refused(40409, "GET", "/mode/kept")

        self.ok("PUT", "/config/kept", {"compatibility": "NONE"})
        self.register("kept", record())
        self.register("kept", record())
        self.ok("DELETE", "/subjects/kept")
        self.ok("DELETE", "/subjects/kept/versions/1?permanent=true")
        self.assertEqual(self.ok("GET", "/config/kept"), {"compatibilityLevel": "NONE"})
        self.ok("DELETE", "/subjects/kept/versions/2?permanent=true")
        self.refused(40408, "GET", "/config/kept")

    def test_modes(self):
        """registry: an import keeps ids, versions and GUIDs, and a read-only subject still serves its producers"""
        old, guid = record(), "01234567-89ab-cdef-0123-456789abcdef"
        self.register("old", old, 42205, id=5000)
        self.ok("PUT", "/mode/old", {"mode": "IMPORT"})
        for _ in range(2):
            self.assertEqual(self.register("old", old, id=5000, version=7, guid=guid), 5000)
        self.assertIn("another schema has this id", self.register("old", record(), 42205, id=5000))
        self.register("old", record(), 42205)
        self.assertEqual(self.register("old", record(), id=4000, version=1), 4000)
        self.assertEqual(self.ok("GET", f"/schemas/guids/{guid}")["id"], 5000)
        self.assertEqual(self.register("new", record()), 5001)
        self.refused(42205, "PUT", "/mode/new", {"mode": "IMPORT"})
        self.ok("PUT", "/mode/old", {"mode": "READONLY"})
        self.assertEqual(self.register("old", json.dumps(old, indent=1)), 5000)
        self.assertIn("read-only", self.register("old", old | {"doc": "new"}, 42205))
        self.refused(42205, "DELETE", "/subjects/old")

    def test_hostile(self):
        """registry: a schema that is too large, too deep or too slow is refused, and a $ref is never downloaded"""
        self.register("bad", json.dumps({"type": "int", "doc": "x" * (1 << 20)}), 42209)
        self.assertIn("nested", self.register("bad", '{"type":"array","items":' * 5000 + '"int"' + "}" * 5000, 42201))
        self.register("bad", "message A { " * 20000 + "}" * 20000, 42201, schemaType="PROTOBUF")
        self.assertIn(
            "reference", self.register("bad", {"$ref": f"http://{self.cluster.nodes[1].http}/subjects"}, 42201, schemaType="JSON")
        )
        self.register("bad", "", 42201)
        self.refused(400, "POST", "/subjects/bad/versions", [])
        self.register("good", record())

    def test_options(self):
        """registry: Protobuf options that need no import in Confluent's registry are kept, and the text can be registered again"""
        text = """syntax = "proto3"; message Row { int32 small = 1 [(confluent.field_meta) = {params: [{key: "connect.type", value: "int16"}]}];
                  string card = 2 [debug_redact = true]; }"""
        number = self.register("row", text, schemaType="PROTOBUF")
        printed = self.ok("GET", f"/schemas/ids/{number}")["schema"]
        self.assertRegex(printed, r"(?s)int16.*debug_redact = true")
        self.assertEqual(self.register("row-again", printed, schemaType="PROTOBUF"), number)

    def test_stopping(self):
        """registry: a node that stops during a check tells the client to retry, and does not call the schema too large"""

        def find_worker():
            for task in Path(f"/proc/{node.process.pid}/task").iterdir():
                with contextlib.suppress(OSError):
                    for pid in map(int, (task / "children").read_text().split()):
                        harness.freeze(pid)
                        if "http-worker" in Path(f"/proc/{pid}/cmdline").read_text():
                            return True
                        os.kill(pid, signal.SIGCONT)
            return False

        def register():
            with contextlib.suppress(OSError, http.client.HTTPException):
                while (
                    status := self.send("POST", f"/subjects/{next(NAMES)}/versions", {"schema": json.dumps(record())}, cluster=other)[0]
                ) == 200:
                    pass
                return status
            return 503

        with harness.Cluster(1, with_proxy=False) as other, ThreadPoolExecutor(1) as pool:
            other.start()
            node, result = other.nodes[1], pool.submit(register)
            harness.wait_for("a worker is paused", find_worker)
            other.stop()
            self.assertGreaterEqual(result.result(), 500)

    def test_commands(self):
        """schema: the commands register, list, print, check, configure and delete"""
        file = self.cluster.directory / "user.avsc"
        file.write_text(json.dumps(record(("name", "string"), name="User")))
        self.assertRegex(self.run_ok("schema", "register", "user", file), r"^schema \d+ is version 1 of 'user'\n$")
        self.assertRegex(self.run_ok("schema", "list"), r"(?m)^user +1 +\d+ +AVRO +live")
        self.assertEqual(self.run_ok("schema", "get", "user"), json.dumps(json.loads(file.read_text()), indent=2) + "\n")
        self.assertIn("is compatible", self.run_ok("schema", "check", "user", file))
        broken = json.dumps(record(("name", "int"), name="User"))
        self.assertRegex(self.run_failing("schema", "check", "--type=avro", "user", "-", lines=broken), "not compatible.*\n.*name")
        self.assertIn("--type", self.run_failing("schema", "register", "user", "-", lines=broken))
        self.assertEqual(
            self.run_ok("schema", "config", "--compatibility=none", "--mode=readonly", "user"), "compatibility: NONE\nmode: READONLY\n"
        )
        self.assertEqual(self.run_ok("schema", "config", "--reset", "user"), "compatibility: BACKWARD\nmode: READWRITE\n")
        self.assertIn("deleted 1 version", self.run_ok("schema", "delete", "user"))
        self.assertIn("not found", self.run_failing("schema", "list", "user"))
        self.assertTrue(json.loads(self.run_ok("schema", "list", "--deleted", "--json", "user"))["versions"][0]["is_deleted"])


class Records(WithRegistry):
    def page(self, topic, query="", **where):
        return self.ok("GET", f"/api/v1/topics/{topic}/partitions/0/records{query}", **where)["records"]

    def test_avro(self):
        """decoding: consume, HTTP and SQL show evolved Avro as JSON with exact numbers, and other records with the reason"""
        first = self.register("payments-value", PAYMENT)
        self.register("payments-key", '"string"')
        self.run_ok("topic", "create", "--partitions=1", "payments")
        lines = [payment(2**63 - 1), payment(2, "FR"), payment(3, more=',"note":"hi"')]
        self.run_ok("produce", "--value-schema=latest", "--key-schema=latest", '--key="k"', "payments", lines="\n".join(lines[:2]))
        second = self.register("payments-value", WITH_NOTE)
        self.ok("POST", "/api/v1/topics/payments/records", {"value_schema": second, "records": [{"value": lines[2]}]})
        self.assertEqual(self.run_ok("consume", "payments").splitlines(), lines)
        self.assertEqual(self.run_ok("consume", "-c1", "-f", "%k", "payments"), '"k"')
        self.assertEqual(
            [(one["value"], one["value_schema_id"]) for one in self.page("payments")], list(zip(lines, [first, first, second], strict=True))
        )
        self.assertEqual(base64.b64decode(self.page("payments", "?raw=true")[1]["value"])[:9], struct.pack(">bi", 0, first) + b"\x04\x04FR")

        statement = "SELECT country, sum(total), max(id), max(note) FROM payments GROUP BY 1"
        rows = [["DE", 25.0, 2**63 - 1, "hi"], ["FR", 12.5, 2, None]]
        self.assertEqual([list(json.loads(line).values()) for line in self.run_ok("sql", "--json", statement).splitlines()], rows)
        self.assertEqual(self.ok("POST", "/api/v1/sql", {"statement": statement})["rows"], rows)
        joined = "SELECT a.country || b.country FROM payments a, payments b WHERE a.offset = 0 AND b.offset > a.offset"
        self.assertEqual(self.ok("POST", "/api/v1/sql", {"statement": joined})["rows"], [["DEFR"], ["DEDE"]])

        self.assertRegex(
            self.run_failing("produce", "--value-schema=latest", "payments", lines=payment(4) + '\n{"id":"x"}'), "line 2.*country"
        )
        for value in struct.pack(">bi", 0, 999) + b"abc", struct.pack(">bi", 0, first) + b"\x02":
            self.ok("POST", "/api/v1/topics/payments/records", {"value": base64.b64encode(value).decode(), "value_encoding": "base64"})
        unknown, cut = [json.loads(line) for line in self.run_ok("consume", "--json", "--from=4", "payments").splitlines()]
        self.assertEqual((unknown["value_encoding"], unknown["value_error"]), ("base64", "schema 999: it is not in the schema registry"))
        self.assertRegex(cut["value_error"], f"schema {first}: .*country")
        self.assertIn("offset 4 cannot be decoded: schema 999", self.run_failing("sql", statement))
        self.assertIn("a value is printed as bytes", self.cluster.type("consume", "--from=5", "-f", "%s", "payments").stderr)
        without_values = self.cluster.type("consume", "--from=4", "-f", "%o%%s ", "payments")
        self.assertEqual((without_values.stdout, without_values.stderr), ("4%s 5%s ", ""))

    def test_protobuf(self):
        """decoding: Protobuf with imports works as text and as a descriptor, in topics and in tables"""
        self.register("money", MONEY, schemaType="PROTOBUF")
        bill = self.register("bills-value", BILL, schemaType="PROTOBUF", references=MONEY_REFERENCE)
        descriptor = self.ok("GET", f"/schemas/ids/{bill}?format=serialized")["schema"]
        self.assertEqual(self.register("bills-value", descriptor, schemaType="PROTOBUF", references=MONEY_REFERENCE), bill)
        self.assertIn(
            "items", self.register("bills-value", BILL.replace("uint64", "string"), 409, schemaType="PROTOBUF", references=MONEY_REFERENCE)
        )
        self.run_ok("kv", "create", "bills")
        value = '{"amount":{"currency":"EUR","cents":-5},"due":"2027-01-02T03:04:05Z","items":[18446744073709551615]}'
        self.ok("PUT", "/api/v1/tables/bills/keys/a", {"value": value, "value_schema": "latest", "value_message": "Bill"})
        self.run_ok("produce", "--value-schema=latest", "--value-message=shop.Bill", "--key=b", "bills", lines=value)
        self.assertEqual(self.run_ok("kv", "scan", "bills"), f"a\t{value}\nb\t{value}\n")
        self.assertEqual(self.ok("GET", "/api/v1/tables/bills/keys/b")["value"], value)
        self.assertEqual(json.loads(self.run_ok("kv", "export", "bills").splitlines()[0])["value_encoding"], "base64")
        self.run_ok("kv", "add-index", "--index=cents:number:amount.cents", "bills")
        self.assertEqual(
            self.ok("POST", "/api/v1/sql", {"statement": 'SELECT count(*) FROM bills WHERE "amount.cents" = -5'})["rows"], [[2]]
        )

    def test_old_layouts(self):
        """decoding: a schema that an older version compiled is compiled again, and stays readable if its text is now refused"""
        self.register("site", record(("name", "string"), name="Site"))
        fixed = self.register("fixed", record(("right", "Site")), references=[{"name": "Site", "subject": "site", "version": 1}])
        refused = self.register("refused", record(("wrong", "string")))
        self.run_ok("topic", "create", "--partitions=1", "old")
        lines = ['{"right":{"name":"a"}}', '{"wrong":"b"}']
        keys = "/api/v1/tables/__schemas/keys"
        for number, line in zip((fixed, refused), lines, strict=True):
            self.run_ok("produce", f"--value-schema={number}", "old", lines=line)
            self.ok("DELETE", f"{keys}/layout/{number:010}/compiler")  # Version 0.3.0 did not write this key.
        wrong = self.ok("GET", f"{keys}/layout/{refused:010}")
        self.ok("PUT", f"{keys}/layout/{fixed:010}", {name: wrong[name] for name in wrong if name.startswith("value")})
        self.ok("PUT", f"{keys}/schema/{refused:010}", {"value": json.dumps({"schemaType": "AVRO", "schema": "{"})})
        harness.wait_for(
            "both are compiled",
            lambda: (
                self.run_ok("consume", "old")
                and all(self.send("GET", f"{keys}/layout/{number:010}/compiler")[0] == 200 for number in (fixed, refused))
            ),
        )
        self.assertEqual(self.run_ok("consume", "old").splitlines(), lines)
        harness.wait_for("a warning", lambda: f"schema {refused} stays as" in self.cluster.nodes[1].log.read_text())

    def test_nested_positions(self):
        """decoding: a nested Protobuf message that follows a map or a group keeps its position when its schema is compiled again"""
        text = """syntax = "proto2"; package sent_as_text;
            message Outer { map<int32, int32> counts = 1; optional group Old = 2 {} message Inner { optional string name = 1; } }"""
        from_text = self.register("nested-text", text, schemaType="PROTOBUF")
        descriptor = base64.b64decode(self.ok("GET", f"/schemas/ids/{from_text}?format=serialized")["schema"])
        descriptor = base64.b64encode(descriptor.replace(b"sent_as_text", b"as_binary_fd")).decode()
        numbers = from_text, self.register("nested-descriptor", descriptor, schemaType="PROTOBUF")
        self.run_ok("topic", "create", "--partitions=1", "nested")
        line = '{"name":"a"}'
        keys = [f"/api/v1/tables/__schemas/keys/layout/{number:010}/compiler" for number in numbers]
        for number, key in zip(numbers, keys, strict=True):
            self.run_ok("produce", f"--value-schema={number}", "--value-message=Outer.Inner", "nested", lines=line)
            self.ok("DELETE", key)  # As after an upgrade, the next lookup now compiles the schema again.
        harness.wait_for(
            "both are compiled", lambda: self.run_ok("consume", "nested") and all(self.send("GET", key)[0] == 200 for key in keys)
        )
        self.assertEqual(self.run_ok("consume", "nested").splitlines(), [line, line])

    def test_external(self):
        """decoding: commands, HTTP and the confined SQL worker can use another registry"""
        url = f"http://{self.cluster.nodes[1].http}"
        self.register("place", record(("city", "string"), name="Place"))
        self.register("trips-value", record(("to", "Place")), references=[{"name": "Place", "subject": "place", "version": 1}])
        value = '{"to":{"city":"Rome"}}'
        with harness.Cluster(1, {"schemas.registry_url": url}, with_proxy=False) as other:
            other.start()
            self.run_ok("topic", "create", "--partitions=1", "trips", cluster=other)
            self.run_ok("produce", f"--schema-registry={url}", "--value-schema=latest", "trips", lines=value, cluster=other)
            self.ok("POST", "/api/v1/topics/trips/records", {"value": value, "value_schema": "latest"}, cluster=other)
            self.assertEqual(self.run_ok("consume", f"--schema-registry={url}", "trips", cluster=other), f"{value}\n" * 2)
            self.assertEqual([one["value"] for one in self.page("trips", cluster=other)], [value] * 2)
            statement = 'SELECT DISTINCT "to.city" FROM trips'
            self.assertEqual(self.ok("POST", "/api/v1/sql", {"statement": statement}, cluster=other)["rows"], [["Rome"]])
            self.assertIn("Rome", self.run_ok("sql", f"--schema-registry={url}", statement, cluster=other))

    def test_external_access(self):
        """encoding: a user who may not write to a topic learns nothing about the schemas of another registry"""
        self.register("salaries", record(("secret_field", "int")))
        with harness.Cluster(
            1, {"schemas.registry_url": f"http://{self.cluster.nodes[1].http}"}, with_proxy=False, is_secure=True
        ) as other:
            other.start()
            other.security.add_users(other)
            self.run_ok("user", "create", "bob", f"--new-password-file={other.security.password_file}", cluster=other)
            self.run_ok("acl", "add", "bob", "--operation=read", "--topic=pay", cluster=other)
            self.run_ok("kv", "create", "pay", cluster=other)
            for method, path, body in [
                ("POST", "topics/pay/records", {"value": "{}"}),
                ("PUT", "tables/pay/keys/k", {"value": "{}"}),
                ("POST", "tables/pay/batch", {"changes": [{"key": "k", "value": "{}"}]}),
            ]:
                request = method, f"/api/v1/{path}", body | {"value_schema": "salaries"}
                self.assertIn("secret_field", str(self.send(*request, cluster=other)))
                self.assertRegex(str(self.send(*request, cluster=other, user="bob")), "403.*'write' on topic 'pay'")

    def test_migration(self):
        """migrate: --from-registry keeps ids, references, deletions and levels, and gives out no id until the cutover"""
        with harness.Cluster(1, with_proxy=False) as source, harness.Cluster(1, with_proxy=False) as target:
            for cluster in source, target:
                cluster.start()

            def register(subject, schema, **fields):
                return self.ok("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema), **fields}, cluster=source)["id"]

            register("z", record(("city", "string"), name="Place"))
            register("moves-value", record(("to", "Place"), name="Move"), references=[{"name": "Place", "subject": "z", "version": 1}])
            register("gone", record())
            self.ok("DELETE", "/subjects/gone", cluster=source)
            self.ok("PUT", "/config/z", {"compatibility": "FULL"}, cluster=source)
            self.run_ok("topic", "create", "moves", cluster=source)
            self.run_ok("produce", "--value-schema=latest", "moves", lines='{"to":{"city":"Rome"}}', cluster=source)
            words = "migrate", f"--from={source.kafka_bootstrap}", f"--from-registry=http://{source.nodes[1].http}"
            with subprocess.Popen(target.command(*words), stdout=subprocess.DEVNULL) as follower:
                try:
                    harness.wait_for("the first copy", lambda: "moves-value" in self.ok("GET", "/subjects", cluster=target))
                    last = register("later", record())
                    harness.wait_for("the next copy", lambda: "later" in self.ok("GET", "/subjects", cluster=target))
                finally:
                    follower.kill()
            new = {"schema": json.dumps(record())}
            self.refused(42205, "POST", "/subjects/new/versions", new, cluster=target)
            self.run_ok(*words, "--cutover", cluster=target)
            for path in "/schemas?deleted=true", "/subjects", "/config/z", "/mode":
                self.assertEqual(self.ok("GET", path, cluster=target), self.ok("GET", path, cluster=source))
            self.assertEqual(self.run_ok("consume", "moves", cluster=target), '{"to":{"city":"Rome"}}\n')
            self.assertEqual(self.ok("POST", "/subjects/new/versions", new, cluster=target)["id"], last + 1)

    @harness.margin
    def test_amplification(self):
        """decoding: records of a few bytes that stand for megabytes of JSON keep a node within its memory"""
        with harness.Cluster(1, {"limits.memory": "128MiB"}, with_proxy=False) as small, ThreadPoolExecutor(24) as pool:
            small.start()
            self.ok("POST", "/subjects/nulls/versions", {"schema": '{"type":"array","items":"null"}'}, cluster=small)
            self.run_ok("topic", "create", "--partitions=1", "nulls", cluster=small)
            many = b"\0\0\0\0\1\x80\xa8\xc3\x01\0"
            self.ok(
                "POST",
                "/api/v1/topics/nulls/records",
                {
                    "records": [
                        {"value": base64.b64encode(value).decode(), "value_encoding": "base64"} for value in (many, many + bytes(8000))
                    ]
                },
                cluster=small,
            )
            self.assertIn("exceeds", self.page("nulls", "?limit=1", cluster=small)[0]["value_error"])
            statuses = set(pool.map(lambda _: self.send("GET", "/api/v1/topics/nulls/partitions/0/records", cluster=small)[0], range(72)))
            wide = {"schema": "{", "metadata": [0] * 200000}
            statuses |= set(pool.map(lambda _: self.send("POST", "/subjects/nulls", wide, cluster=small)[0], range(24)))
            self.assertLessEqual(statuses, {200, 413, 422, 429, 503})
            peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{small.nodes[1].process.pid}/status").read_text())[1])
            self.assertLess(peak_kib, 128 << 10)

    def test_validation(self):
        """validation: a topic refuses records without a schema of its subject, and accepts one as soon as it is registered"""
        self.run_ok("topic", "create", "--partitions=1", "--config=confluent.value.schema.validation=true", "strict")
        schema = record(("n", "int"))
        number = self.register("elsewhere", schema)
        self.assertIn("no registered schema", self.run_failing("produce", "strict", lines="plain"))
        self.run_failing("produce", f"--value-schema={number}", "strict", lines='{"n":1}')
        self.register("strict-value", schema)
        self.run_ok("produce", f"--value-schema={number}", "strict", lines='{"n":2}')
        refused = subprocess.run(
            ["kcat", "-P", "-b", self.cluster.kafka_bootstrap, "-t", "strict"],
            input="plain\n",
            text=True,
            capture_output=True,
            timeout=60,
            check=False,
        )
        self.assertIn("Broker failed to validate record", refused.stderr)
        self.assertEqual(self.run_ok("consume", "strict"), '{"n":2}\n')


class Failures(WithRegistry):
    NODES = 3

    def test_unique_ids(self):
        """registry: ids stay unique while all nodes register at once and the table's leader is killed (REG-1)"""
        first = self.register("first", record())
        for node in 2, 3:
            self.ok("GET", f"/schemas/ids/{first}", node=node)

        def register(number):
            schema = json.dumps(record(name=f"Unique{number}"))
            for node in itertools.islice(itertools.cycle(self.cluster.nodes), number, number + 60):
                with contextlib.suppress(OSError, http.client.HTTPException):
                    status, value = self.send("POST", f"/subjects/s{number}/versions", {"schema": schema}, node=node)
                    if status == 200:
                        return value["id"]
                    self.assertGreaterEqual(status, 429, value)
            return self.fail(f"schema {number} was never registered")

        leader = self.ok("GET", "/api/v1/topics/__schemas")["partitions"][0]["leader"]
        with ThreadPoolExecutor(12) as pool:
            results = [pool.submit(register, number) for number in range(90)]
            results[30].result()
            self.cluster.kill(leader)
            ids = [result.result() for result in results]
        self.cluster.launch(leader)
        self.cluster.wait_ready()
        self.assertEqual(sorted(ids), list(range(first + 1, first + 91)))
        for number, found in enumerate(ids):
            self.assertEqual(self.ok("GET", f"/schemas/ids/{found}/schema", node=leader)["name"], f"Unique{number}")

    def test_backup(self):
        """registry: a backup of the cluster includes it"""
        number = self.register("saved", record(("n", "int")))
        place = self.cluster.directory / "backup"
        self.run_ok("backup", "create", place)
        with harness.Cluster(3, with_proxy=False) as other:
            other.start()
            self.run_ok("backup", "restore", place, cluster=other)
            self.assertEqual(self.ok("GET", "/subjects/saved/versions/1", cluster=other)["id"], number)
            self.assertEqual(self.ok("POST", "/subjects/more/versions", {"schema": json.dumps(record())}, cluster=other)["id"], number + 1)


class Moves(WithRegistry):
    """The class's cluster is the source. Its schema 1 is a decimal, which a target's schema 1 may read as another number."""

    PRICE = record(("total", PAYMENT["fields"][2]["type"]), name="Price")
    ORDER = '{"price":{"total":12.50}}\n'

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        self = cls()
        self.register("price", cls.PRICE)
        self.register("Order", record(("price", "Price"), name="Order"), references=[{"name": "Price", "subject": "price", "version": 1}])
        self.register("unrelated", record())
        self.run_ok("topic", "create", "--partitions=1", "--config=compression.type=lz4", "orders")
        self.run_ok("produce", "--value-schema=Order", "orders", lines=cls.ORDER * 50)
        cls.backup = cls.cluster.directory / "backup"
        self.run_ok("backup", "create", "--topic=orders", cls.backup)

    def setUp(self):
        self.target = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.target.start()
        self.migrate = "migrate", f"--from={self.cluster.kafka_bootstrap}", "--topic=orders"

    def there(self, method, path, body=None):
        return self.ok(method, path, body, cluster=self.target)

    def register_there(self, subject, schema):
        return self.there("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"]

    def refusal(self, *words):
        done = self.target.type(*words)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return done.stderr

    def check_orders(self, topic="orders"):
        self.assertEqual(self.run_ok("consume", "-c1", topic, cluster=self.target), self.ORDER)

    def test_restore(self):
        """restore: a topic brings the schemas that its records need, next to the cluster's own, and their ids are not given out"""
        self.assertEqual(self.register_there("cost", self.PRICE), 1)
        self.run_ok("backup", "restore", "--topic=orders", "--as=old", self.backup, cluster=self.target)
        self.check_orders("old")
        self.assertEqual(self.there("GET", "/subjects"), ["Order", "cost", "price"])
        self.assertEqual(self.register_there("new", record()), 4)
        self.run_ok("backup", "restore", self.backup, cluster=self.target)
        self.assertEqual(self.there("GET", "/subjects/unrelated/versions/1")["id"], 3)

    def test_conflict(self):
        """restore, migrate: an id that another schema has or had is refused before any record is copied (IMP-2)"""
        self.register_there("cents", record(("total", "long")))
        restore = "backup", "restore", "--topic=orders", self.backup
        self.assertRegex(self.refusal(*restore), "schema 1 .version 1 of 'cents'. differs.*--without-schemas")
        self.assertNotIn("orders", self.run_ok("topic", "list", cluster=self.target))
        self.assertRegex(self.refusal(*self.migrate), "schema 1 .* differs.*--exclude=__schemas.*--raw\n")
        self.assertRegex(
            self.refusal(*self.migrate, f"--from-registry=http://{self.cluster.nodes[1].http}"), "id 1; .*new cluster.*--mode=READWRITE'\n"
        )
        self.assertNotIn("orders", self.run_ok("topic", "list", cluster=self.target))
        for query in "", "?permanent=true":
            self.there("DELETE", "/subjects/cents" + query)
        self.assertIn("--reuse-schema-ids", self.refusal(*restore, "--as=old"))
        self.run_ok(*restore, "--as=old", "--reuse-schema-ids", cluster=self.target)
        self.check_orders("old")

    def test_backup_without_schemas(self):
        """restore: the ids in a backup that lacks its schemas are kept free, or refused if the cluster has them (IMP-2)"""
        self.run_ok("backup", "restore", "--topic=orders", "--without-schemas", self.backup, cluster=self.target)
        bare = self.target.directory / "bare"
        self.run_ok("backup", "create", bare, cluster=self.target)
        self.assertRegex(self.run_failing("backup", "restore", "--topic=orders", "--as=bare", bare), "id 2, which the backup lacks")
        with harness.Cluster(1, with_proxy=False) as self.target:
            self.target.start()
            self.assertIn("seem to have the schema id 2", self.target.type("backup", "restore", bare).stderr)
            self.assertEqual(self.register_there("new", record()), 4)

    def test_reserved_ids(self):
        """restore: --without-schemas reserves the records' ids for their own schemas (IMP-2)"""
        other = self.target.directory / "other"
        with harness.Cluster(1, with_proxy=False) as cluster:
            cluster.start()
            for subject in "first", "temp-value":
                self.ok("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(record(("celsius", "long")))}, cluster=cluster)
            self.run_ok("topic", "create", "temp", cluster=cluster)
            self.run_ok("backup", "create", other, cluster=cluster)
            self.assertIn("will show wrong values", cluster.type("backup", "restore", "--without-schemas", self.backup).stderr)
        self.run_ok("backup", "restore", "--without-schemas", self.backup, cluster=self.target)
        self.assertRegex(self.refusal("backup", "restore", "--topic=temp", other), "reserved the source's schema id 2 .*--reuse-schema-ids")
        self.assertEqual(self.register_there("new", record()), 4)
        self.run_ok("backup", "restore", "--topic=__schemas", self.backup, cluster=self.target)
        self.check_orders()

    def test_renamed_subject(self):
        """restore: a topic that requires a schema keeps accepting it under a new name, or the restore warns"""
        place, line = self.target.directory / "strict", '{"total":12.50}\n'
        self.run_ok("topic", "create", "--config=confluent.value.schema.validation=true", "a", cluster=self.target)
        number = self.register_there("a-value", self.PRICE)
        self.run_ok("backup", "create", place, cluster=self.target)
        restore = "backup", "restore", "--topic=a", place
        self.assertNotIn("warning", self.target.type(*restore, "--as=a2").stderr)
        self.run_ok("produce", f"--value-schema={number}", "a2", lines=line, cluster=self.target)
        self.assertEqual(self.there("GET", f"/schemas/ids/{number}/subjects"), ["a-value", "a2-value"])
        self.assertIn("'pyralog schema register a3-value FILE'", self.target.type(*restore, "--as=a3", "--without-schemas").stderr)

    def test_standby(self):
        """migrate: the registry of a Pyralog source works while it is followed, and a promotion skips the ids that may be lost"""

        def subjects():
            return self.there("GET", "/subjects?deleted=true")

        with subprocess.Popen(self.target.command(*self.migrate[:2]), stdout=subprocess.DEVNULL) as follower:
            try:
                for subject in "gone", "again":
                    self.register(subject, record())
                harness.wait_for("the first copy", lambda: "again" in subjects() and self.target.type("consume", "orders").stdout)
                self.check_orders()
                self.refused(42205, "POST", "/subjects/new/versions", {"schema": '"int"'}, cluster=self.target)
                for subject, query in itertools.product(["again", "gone"], ["", "?permanent=true"]):
                    self.ok("DELETE", f"/subjects/{subject}{query}")
                again = self.register("again", record())
                harness.wait_for(
                    "the changes", lambda: self.there("GET", "/schemas?deleted=true") == self.ok("GET", "/schemas?deleted=true")
                )
            finally:
                follower.kill()
        lost = self.register("lost", record())
        self.run_ok("migrate", "--promote", cluster=self.target)
        self.assertEqual(self.there("GET", "/subjects/again/versions/1")["id"], again)
        self.assertGreater(self.register_there("new", record()), lost)


class Following(WithRegistry):
    """A migration follows a new source, while the target has schemas of its own."""

    PAY, TEMP = record(("cents", "long"), name="Pay"), record(("celsius", "long"), name="Temp")

    @classmethod
    def setUpClass(cls):
        pass

    def setUp(self):
        self.cluster, self.target = (self.enterContext(harness.Cluster(1, with_proxy=False)) for _ in range(2))
        for cluster in self.cluster, self.target:
            cluster.start()
        self.run_ok("topic", "create", "--partitions=1", "pay")
        self.run_ok("produce", "pay", lines="first")
        self.migrate = "migrate", f"--from={self.cluster.kafka_bootstrap}"
        self.from_registry = f"--from-registry=http://{self.cluster.nodes[1].http}"

    def register_there(self, subject, schema):
        return self.ok("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)}, cluster=self.target)["id"]

    def copied(self):
        return self.target.type("consume", "pay").stdout

    def follow(self, *options):
        follower = self.enterContext(
            subprocess.Popen(self.target.command(*self.migrate, *options), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        )
        self.addCleanup(follower.kill)
        harness.wait_for("the first record", self.copied)
        return follower

    def produce(self, key=b"k", value=b"v", headers=()):
        """Append one record at the source."""

        def encoded(name, data):
            return {name: base64.b64encode(data).decode(), f"{name}_encoding": "base64"}

        listed = [{"key": name, **encoded("value", data)} for name, data in headers]
        self.ok("POST", "/api/v1/topics/pay/records", {**encoded("key", key), **encoded("value", value), "headers": listed})

    def check_clash(self, follower, framed):
        """Register a schema whose id the target has, and write the record that @framed makes of its prefix. Return the error."""
        self.produce(**framed(struct.pack(">bi", 0, self.register("pay-value", self.PAY))))
        error = follower.communicate(timeout=60)[1]
        self.assertNotEqual(follower.returncode, 0, error)
        self.assertEqual(self.copied(), "first\n")
        return error

    def test_late_registry(self):
        """migrate: a record waits for its schema if the source's registry appears later (MIG-4)"""
        self.register_there("temp-value", self.TEMP)
        error = self.check_clash(self.follow(), lambda prefix: {"value": prefix + b"\x02"})
        self.assertRegex(error, "schema 1 .* differs")

    def clash_on_second_id(self):
        self.register("shared", PAYMENT)
        self.register_there("shared", PAYMENT)
        self.register_there("temp-value", self.TEMP)

    def test_later_id(self):
        """migrate: a record waits for the schema of its key (MIG-4)"""
        self.clash_on_second_id()
        error = self.check_clash(self.follow(), lambda prefix: {"key": prefix + b"\x02"})
        self.assertRegex(error, "schema 2 .* differs")
        commands = re.findall("'pyralog ([^']*)'", error)
        self.assertEqual(commands, ["schema config --mode=READWRITE", "topic delete pay"])
        for command in commands:
            self.run_ok(*command.split(), cluster=self.target)
        self.assertEqual(self.register_there("new", record()), 3)

    def test_excluded_registry(self):
        """migrate: without the registry, it warns that the target will show wrong values"""
        self.register_there("temp-value", self.TEMP)
        self.produce(value=struct.pack(">bib", 0, self.register("pay-value", self.PAY), 2))
        done = self.target.type(*self.migrate, "--exclude=__schemas", "--cutover")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("pay: the target will show wrong values, because values have the schema id 1", done.stderr)

    def test_header(self):
        """migrate: with --from-registry, a record waits for the schema that its header names (MIG-4)"""
        self.clash_on_second_id()
        error = self.check_clash(
            self.follow(self.from_registry), lambda prefix: {"value": b"\x02", "headers": [("__value_schema_id", prefix)]}
        )
        self.assertIn("id 2", error)

    def test_refused_schema(self):
        """migrate: a record waits if its schema cannot be copied, and the target has another one with that id (MIG-4)"""
        self.register_there("temp-value", self.TEMP)
        self.register_there("pay-value", record())
        follower = self.follow(self.from_registry)
        self.produce(value=struct.pack(">bib", 0, self.register("pay-value", self.PAY), 2))
        harness.wait_for("the warning", lambda: "celsius" in self.copied() or "id 1 wait" in follower.stderr.readline())
        self.assertEqual(self.copied(), "first\n")

    def test_false_ids(self):
        """migrate: keys that only look like schema ids are copied, and so is a record with a new schema"""
        count = 1
        for options in [], [], [self.from_registry]:  # The first round creates the source's registry.
            follower = self.follow(*options)
            for number in range(100):
                self.produce(key=struct.pack(">q", (1000 + number) << 24))
            self.register(f"new-{count}", record(("n", "int")))
            self.run_ok("produce", f"--value-schema=new-{count}", "pay", lines='{"n":1}')
            count += 101
            harness.wait_for("all records", lambda count=count: self.copied().count("\n") == count)
            self.assertTrue(self.copied().endswith('{"n":1}\n'))
            follower.kill()


class Owners(WithRegistry):
    IS_SECURE, SETTINGS = True, {"limits.memory": "64MiB"}

    @harness.nightly
    def test_full_owner(self):
        """registry: a user that fills its share is refused alone, also after a restart, until an administrator purges its schemas"""
        self.cluster.security.add_users(self.cluster)
        for user in "ann", "bob":
            self.run_ok("user", "create", user, f"--new-password-file={self.cluster.security.password_file}")
            self.run_ok("acl", "add", user, "--operation=all", "--subject=*")
        references = [{"name": f"n{number}", "subject": f"{number:0250}", "version": 1} for number in range(60)]
        for subject in "..", *(one["subject"] for one in references):
            self.register(subject, record(), user="bob")
        self.ok("PUT", "/mode/..", {"mode": "READONLY"}, user="bob")
        for number in range(1000):
            if (
                self.send("POST", f"/subjects/s{number}/versions", {"schema": json.dumps(record()), "references": references}, user="bob")[
                    0
                ]
                != 200
            ):
                break
        self.register("before", record(), user="ann", references=references[:1])
        self.cluster.kill(1)
        self.cluster.start()
        self.assertIn("'bob' has used up its share", self.register("more", record(), 42205, user="bob", references=references))
        last = self.register("after", record(), user="ann")

        self.assertRegex(self.run_ok("user", "state", "bob"), r"schema +s0 \(version 1\) +exists")
        self.assertNotIn("deleted", self.run_ok("user", "purge", "bob"))
        self.assertEqual(self.run_ok("user", "purge", "--schemas", "bob").count("kept"), 1)
        self.assertEqual(self.ok("GET", "/subjects?deleted=true"), [references[0]["subject"], "after", "before"])
        self.assertLess(sum(one["uses"]["schemas"] for one in self.ok("GET", "/debug/memory")["accounts"]), 20_000)
        self.assertEqual(self.register("more", record(), user="bob"), last + 1)  # REG-1


class Access(WithRegistry):
    IS_SECURE = True

    def test_acls(self):
        """registry: ACLs on subjects decide who reads, writes and decodes, and the audit log has changes and denials"""
        self.cluster.security.add_users(self.cluster, "ann")
        self.run_ok("user", "create", "bob", f"--new-password-file={self.cluster.security.password_file}")
        self.run_ok("acl", "add", "bob", "--operation=all", "--topic=*")
        self.run_ok("acl", "add", "bob", "--operation=read,write", "--subject=bob-", "--prefix")
        secret = self.register("secret", record(("n", "int"), name="Secret"))
        own = self.register("bob-1", record(("n", "int")), user="bob")
        self.assertIn("'write' on the subject 'other'", self.register("other", record(), 40301, user="bob"))
        self.register(
            "bob-2", record(("s", "Secret")), 40301, user="bob", references=[{"name": "Secret", "subject": "secret", "version": 1}]
        )
        self.assertEqual(self.ok("GET", "/subjects", user="bob"), ["bob-1"])
        self.assertEqual([one["id"] for one in self.ok("GET", "/schemas", user="bob")], [own])
        for method, path, body in [
            ("GET", f"/schemas/ids/{secret}", None),
            ("GET", "/subjects/secret/versions/1", None),
            ("DELETE", "/subjects/bob-1", None),
            ("PUT", "/config", {"compatibility": "NONE"}),
            ("PUT", "/mode/bob-1", {"mode": "READONLY"}),
        ]:
            self.refused(40301, method, path, body, user="bob")
        self.refused(401, "GET", "/subjects", user="nobody")
        self.assertEqual(self.send("PUT", "/api/v1/tables/__schemas/keys/next-id", {"value": "1"}, user="bob")[0], 403)
        self.assertEqual(self.send("GET", "/api/v1/tables/__schemas/keys", user="bob")[0], 403)  # They identify the owners.

        self.run_ok("topic", "create", "--partitions=1", "mixed")
        for number in own, secret:
            self.run_ok("produce", f"--value-schema={number}", "mixed", lines='{"n":1}')
        readable, hidden = self.ok("GET", "/api/v1/topics/mixed/partitions/0/records", user="bob")["records"]
        self.assertEqual(readable["value"], '{"n":1}')
        self.assertIn("permission denied", hidden["value_error"])
        self.assertEqual(
            self.send("POST", "/api/v1/sql", {"statement": "SELECT sum(n) FROM mixed WHERE json_valid(value)"}, user="bob")[0], 403
        )
        self.assertIn("secret", self.run_ok("schema", "list"))
        url = f"https://b%6Fb:{urllib.parse.quote(harness.PASSWORD)}@{self.cluster.nodes[1].http}"
        listed = self.run_ok(
            "schema", "list", "--json", f"--schema-registry={url}", f"--schema-registry-ca={self.cluster.security.native.ca}"
        )
        self.assertEqual([one["subject"] for one in json.loads(listed)["versions"]], ["bob-1"])
        for line in "bob.*schema registry: POST /subjects/bob-1/versions", "bob.*/subjects/other/versions: permission denied":
            harness.wait_for(line, lambda line=line: re.search(line, self.cluster.nodes[1].log.read_text()))
        self.check_references()
        self.check_roles()

    def test_backup(self):
        """backup: a user who may not read the registry, or cannot even see it, is warned that the schemas are left out"""
        self.run_ok("user", "create", "eve", f"--new-password-file={self.cluster.security.password_file}")
        self.run_ok("topic", "create", "saved")
        self.register("saved-value", record())
        for number, (allowed, options) in enumerate([("saved", ["--topic=saved"]), ("saved", []), ("*", ["--topic=saved"])]):
            self.run_ok("acl", "add", "eve", "--consumer", f"--topic={allowed}", "--group=g")
            command = [
                harness.program(),
                "backup",
                "create",
                *options,
                self.cluster.directory / f"backup{number}",
                *self.cluster.security.options("eve"),
                f"--server={self.cluster.nodes[1].client}",
            ]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertIn("schemas are left out", done.stderr)

    def check_roles(self):
        """A topic's producers and consumers need no ACL of their own for its subjects."""
        self.register("paid-value", record(), 40301, user="bob")
        self.run_ok("acl", "add", "bob", "--producer", "--topic=paid")
        self.register("paid-key", record(), user="bob")
        self.register("paid-value", record(), user="bob")
        self.register("paid-other", record(), 40301, user="bob")
        self.run_ok("acl", "remove", "bob", "--topic=paid")
        self.refused(40301, "GET", "/subjects/paid-value/versions/1", user="bob")
        self.run_ok("acl", "add", "bob", "--consumer", "--prefix", "--topic=pai")
        self.ok("GET", "/subjects/paid-value/versions/1", user="bob")
        self.register("paid-value", record(name="Other"), 40301, user="bob")

    def check_references(self):
        """A consumer may fetch what its topic's schema refers to, but may not pass that on in a schema of its own."""

        def reference(name, subject):
            return {"references": [{"name": name, "subject": subject, "version": 1}]}

        self.register("deep", record(name="Deep"))
        self.register("middle", record(("deep", "Deep"), name="Middle"), **reference("Deep", "deep"))
        self.register("top-value", record(("middle", "Middle"), name="Top"), **reference("Middle", "middle"))
        self.refused(40301, "GET", "/subjects/deep/versions/1", user="bob")
        self.run_ok("acl", "add", "bob", "--operation=read", "--subject=top-value")
        self.ok("GET", "/subjects/deep/versions/1", user="bob")
        self.refused(40301, "GET", "/subjects/deep/versions/latest", user="bob")
        self.assertIn("'middle'", self.register("bob-3", record(("top", "Top")), 40301, user="bob", **reference("Top", "top-value")))
        self.run_ok("acl", "add", "bob", "--deny", "--operation=read", "--subject=deep")
        self.refused(40301, "GET", "/subjects/deep/versions/1", user="bob")
