# SPDX-License-Identifier: Apache-2.0
"""What the suites about schemas share: requests to a registry, and the installation of its clients."""

import base64
import http.client
import json
import struct

import apache_kafka
import interop
import toolchains

PYTHON_PACKAGES = [
    "confluent-kafka[avro,json,protobuf,schemaregistry]==2.17.0",
    "protobuf==7.37.1",
    "googleapis-common-protos==1.76.1",
    "fastavro==1.17.0",
    "python-schema-registry-client==2.6.1",
]


def install_python():
    """Make Confluent's client and the packages of its serializers importable, and return their directory."""
    return interop.make_importable(*PYTHON_PACKAGES)


def fetch_artifact(artifact, directory):
    toolchains.require("javac", "mvn")
    interop.run(
        "mvn",
        "--batch-mode",
        "--quiet",
        "--strict-checksums",
        f"-Dmaven.repo.local={apache_kafka.HOME / 'maven'}",
        f"-Dartifact={artifact}",
        f"-DoutputDirectory={directory}",
        apache_kafka.COPY_GOAL.removesuffix("-dependencies"),
        cwd=directory,
    )


class Registry:
    """A connection to the REST API at @address, whose paths start with @prefix."""

    def __init__(self, address, prefix=""):
        self.address, self.prefix, self.url = str(address), prefix, f"http://{address}{prefix}"

    def send(self, method, path, body=None):
        """Return the status and the body of the response."""
        connection = http.client.HTTPConnection(self.address, timeout=60)
        try:
            connection.request(
                method, self.prefix + path, body and json.dumps(body), {"Content-Type": "application/vnd.schemaregistry.v1+json"}
            )
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        finally:
            connection.close()

    def call(self, method, path, body=None):
        status, value = self.send(method, path, body)
        assert status < 300, f"{value}\n{method} {path} {str(body)[:2000]}"
        return value

    # The other methods need Pyralog's HTTP API.

    def create_topic(self, topic):
        self.call("POST", "/api/v1/topics", {"topic": topic, "partition_count": 1})

    def append(self, topic, values, **schema):
        """Append the @values, which are JSON if there is a @schema, and otherwise bytes. Return the first offset."""
        records = [
            {"value": value} if schema else {"value": base64.b64encode(value).decode(), "value_encoding": "base64"} for value in values
        ]
        return self.call("POST", f"/api/v1/topics/{topic}/records", {"records": records, **schema})["offset"]

    def read(self, topic, offset, count, query=""):
        records = self.call("GET", f"/api/v1/topics/{topic}/partitions/0/records?offset={offset}&limit={count}{query}")["records"]
        assert not (failed := [one for one in records if "value_error" in one]), failed[0]
        return [one["value"] for one in records]

    def decode(self, topic, schema_id, payloads):
        """Return the JSON that Pyralog shows for each of the @payloads, which lack the framing."""
        return self.read(topic, self.append(topic, [struct.pack(">bi", 0, schema_id) + data for data in payloads]), len(payloads))

    def encode(self, topic, texts, **schema):
        """Return Pyralog's encoding of each of the JSON @texts, without the framing."""
        return [base64.b64decode(value)[5:] for value in self.read(topic, self.append(topic, texts, **schema), len(texts), "&raw=true")]
