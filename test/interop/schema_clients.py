#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run the packaged tests of Confluent's registry clients for JavaScript and Go, and use its serializers for Python, which has none."""

import base64
import datetime
import decimal
import importlib
import json
import re
import shutil

import interop
import golang
import registry
import toolchains

# Confluent's tests call toThrowError, which Jest 30 has removed.
NPM_PACKAGES = ["@confluentinc/schemaregistry@1.10.1", "jest@29.7.0", "kafkajs@2.2.4"]
GO_MODULE = "github.com/confluentinc/confluent-kafka-go/v2@v2.16.1"
PAYMENT = {
    "type": "record",
    "name": "Payment",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    ],
}


def install_javascript():
    toolchains.require("node")
    return interop.cached(
        "-".join(package.split("/")[-1] for package in NPM_PACKAGES),
        lambda directory: interop.run(
            "npm", "install", "--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund", *NPM_PACKAGES
        ),
    )


def install_go():
    return interop.cached(
        f"confluent-kafka-go-{GO_MODULE.partition('@')[2]}",
        lambda directory: golang.build_tests(GO_MODULE, "./schemaregistry", directory / "registry.test"),
    )


def install():
    registry.install_python()
    install_javascript()
    install_go()


def run_go(target, api):
    """Go: TestClient"""
    directory = target.directory / "go"
    shutil.copytree(install_go() / "source" / "schemaregistry" / "test", directory / "schemaregistry" / "test")
    (directory / "kafka").mkdir()
    (directory / "kafka" / "testconf.json").write_text(json.dumps({"SchemaRegistryURL": api.url}))
    output = interop.run(install_go() / "registry.test", "-test.run=^TestClient$", "-test.v", cwd=directory / "schemaregistry")
    assert "--- PASS: TestClient" in output and "using mock client" not in output, output
    assert api.call("GET", "/subjects?deleted=true&subjectPrefix=schema")
    api.call("DELETE", "/config")


def run_javascript(target, api, report):
    modules, directory = install_javascript() / "node_modules", target.directory / "javascript"
    shutil.copytree(modules / "@confluentinc" / "schemaregistry", directory)
    constants = directory / "dist" / "test" / "test-constants.js"
    constants.write_text(constants.read_text().replace("http://localhost:8081", api.url))
    config = {
        "rootDir": str(directory),
        "roots": ["dist/e2e"],
        "testMatch": ["**/*.spec.js"],
        "transform": {},
        "modulePaths": [str(modules)],
        "moduleNameMapper": {"^@confluentinc/kafka-javascript$": str(interop.HERE / "schemas" / "kafka_javascript.js")},
    }
    _, output = interop.execute(
        modules / ".bin" / "jest",
        f"--config={json.dumps(config)}",
        "--runInBand",
        "--forceExit",
        "--json",
        f"--outputFile={directory / 'results.json'}",
        env={"BROKERS": target.bootstrap, "KAFKAJS_NO_PARTITIONER_WARNING": "1"},
    )
    interop.save_log("schemaregistry-javascript", output)
    files = json.loads((directory / "results.json").read_text())["testResults"]
    assert len(files) == 3 and all(file["assertionResults"] for file in files), output
    for file in files:
        for result in file["assertionResults"]:
            problem = "" if result["status"] == "passed" else "\n".join(result["failureMessages"])[:1500] or result["status"]
            report.result(f"JavaScript: {result['fullName']}", problem)


class Python:
    """Writes with one of Confluent's serializers, and compares what its deserializer and Pyralog read."""

    def __init__(self, target, api):
        self.target, self.api = target, api
        self.ck, self.sr = map(importlib.import_module, ("confluent_kafka", "confluent_kafka.schema_registry"))
        self.client = self.sr.SchemaRegistryClient({"url": api.url})

    def module(self, name):
        return importlib.import_module(f"confluent_kafka.schema_registry.{name}")

    def check(self, topic, serializer, deserializer, value, shown):
        serialization = importlib.import_module("confluent_kafka.serialization")
        self.api.call(
            "POST", "/api/v1/topics", {"topic": topic, "partition_count": 1, "configs": {"confluent.value.schema.validation": "true"}}
        )
        context, errors = serialization.SerializationContext(topic, serialization.MessageField.VALUE, []), []
        data, producer = serializer(value, context), self.ck.Producer({"bootstrap.servers": self.target.bootstrap})
        for payload, headers in (data, context.headers), (b"plain", []):
            producer.produce(topic, payload, headers=headers, on_delivery=lambda error, _: errors.append(error and error.name()))
            producer.flush(60)
        assert errors == [None, "INVALID_RECORD"], errors
        assert (found := self.target.cluster.type("consume", topic).stdout) == shown + "\n", found
        encoded = self.target.cluster.type("produce", "--value-schema=latest", topic, lines=shown)
        assert encoded.returncode == 0, encoded.stderr
        (ours,) = self.api.read(topic, 1, 1, "&raw=true")
        assert deserializer(data, context) == value
        assert deserializer(base64.b64decode(ours), serialization.SerializationContext(topic, context.field)) == value


def python_avro(python):
    """Python: Avro, with the id in the value and with the GUID in a header"""
    avro, value = (
        python.module("avro"),
        {"id": 2**63 - 1, "at": datetime.datetime(2027, 1, 2, tzinfo=datetime.UTC), "total": decimal.Decimal("-0.05")},
    )
    for topic, settings in ("avro", {}), ("avro-header", {"schema.id.serializer": python.sr.header_schema_id_serializer}):
        python.check(
            topic,
            avro.AvroSerializer(python.client, json.dumps(PAYMENT), conf=settings),
            avro.AvroDeserializer(python.client),
            value,
            '{"id":9223372036854775807,"at":"2027-01-02T00:00:00.000Z","total":-0.05}',
        )


def python_protobuf(python):
    """Python: Protobuf, which sends descriptors and registers its imports"""
    kind, protobuf = importlib.import_module("google.api.log_pb2").LogDescriptor, python.module("protobuf")
    for topic, settings in ("protobuf", {}), ("protobuf-header", {"schema.id.serializer": python.sr.header_schema_id_serializer}):
        python.check(
            topic,
            protobuf.ProtobufSerializer(kind, python.client, settings),
            protobuf.ProtobufDeserializer(kind, None, python.client),
            kind(name="n", labels=[{"key": "k", "value_type": "BOOL"}]),
            '{"name":"n","labels":[{"key":"k","value_type":"BOOL","description":""}],"description":"","display_name":""}',
        )


def python_json(python):
    """Python: JSON Schema"""
    module, schema = (
        python.module("json_schema"),
        json.dumps({"title": "User", "type": "object", "properties": {"name": {"type": "string"}}}),
    )
    python.check(
        "json",
        module.JSONSerializer(schema, python.client, json_encode=lambda value: json.dumps(value, separators=",:")),
        module.JSONDeserializer(schema),
        {"name": "Ada"},
        '{"name":"Ada"}',
    )


def python_client(python):
    """Python: the client's calls for versions, compatibility and deletion"""
    client, schemas = (
        python.client,
        [python.sr.Schema(json.dumps(PAYMENT | {"fields": PAYMENT["fields"][:count]}), "AVRO") for count in (2, 1, 3)],
    )
    ids = [client.register_schema("calls", schema) for schema in schemas[:2]]
    assert client.lookup_schema("calls", schemas[0]).version == 1 and client.get_latest_version("calls").schema_id == ids[1]
    assert not client.test_compatibility("calls", schemas[2]) and not client.test_compatibility_all_versions("calls", schemas[2])
    try:
        client.register_schema("calls", schemas[2])
        raise AssertionError("an incompatible schema was registered")
    except python.sr.SchemaRegistryError as error:
        assert error.http_status_code == 409 and re.search("incompatible", error.error_message), error
    client.set_compatibility("calls", "FORWARD")
    assert client.get_compatibility("calls") == "FORWARD" and client.get_versions("calls") == [1, 2]
    assert client.delete_version("calls", 1) == 1 and client.delete_subject("calls") == [2] and "calls" not in client.get_subjects()


def python_schema_registry_client(python):
    """python-schema-registry-client: its calls, some of whose paths end with a slash, and its serializer"""
    module, serializers = map(importlib.import_module, ("schema_registry.client", "schema_registry.serializers"))
    client = module.SchemaRegistryClient(python.api.url)
    old, new, wrong = (module.schema.AvroSchema(PAYMENT | {"name": "Other", "fields": PAYMENT["fields"][:count]}) for count in (2, 1, 3))
    assert client.get_compatibility() == "BACKWARD" and client.update_compatibility("BACKWARD")
    ids = [client.register("other-value", schema) for schema in (old, new)]
    assert client.check_version("other-value", old).version == 1 and client.get_schema("other-value").schema_id == ids[1]
    assert client.get_versions("other-value") == [1, 2] and not client.test_compatibility("other-value", wrong)
    assert [one.subject for one in client.get_schema_subject_versions(ids[0])] == ["other-value"]
    data = serializers.AvroMessageSerializer(client).encode_record_with_schema("other-value", new, {"id": 7})
    python.api.create_topic("other")
    assert python.api.read("other", python.api.append("other", [data]), 1) == ['{"id":7}']
    assert serializers.AvroMessageSerializer(module.SchemaRegistryClient(python.api.url)).decode_message(data) == {"id": 7}
    assert client.delete_version("other-value", 1) == 1 and client.delete_subject("other-value") == [2]


def run(target, report):
    api = registry.Registry(target.cluster.nodes[2].http)
    report.functions([run_go], target, api)  # It expects to find only its own subjects.
    report.functions([python_avro, python_protobuf, python_json, python_client, python_schema_registry_client], Python(target, api))
    if report.wants("JavaScript"):  # It changes the global level.
        run_javascript(target, api, report)


if __name__ == "__main__":
    interop.main(run, install)
