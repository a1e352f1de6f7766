# SPDX-License-Identifier: Apache-2.0
"""Sends single Kafka requests, for the APIs that Debian's librdkafka lacks. The layouts come from src/protocol/kafka.

    Connection(node.kafka_address).call("metadata", topics=[{"name": "orders"}])["topics"][0]["topic_id"]

A message is a dict with the field names of messages.def. A missing field has its default, and tagged fields are skipped.
A struct may also be given as bytes, already encoded.
"""

import collections
import functools
import io
import re
import socket
import struct

import harness

SOURCES = harness.ROOT / "src" / "protocol" / "kafka"
NUMBERS = {"BOOL": ">?", "INT8": ">b", "INT16": ">h", "INT32": ">i", "INT64": ">q", "UUID": "16s"}
Field = collections.namedtuple("Field", "shape kind name options")
STRUCTS = {
    text.partition(",")[0]: [Field(*one) for one in re.findall(r"(FIELD|ARRAY|ROWS)\((\w+), (\w+), (.*)", text)]
    for path in SOURCES.glob("messages*.def")
    for text in path.read_text().split("\nSTRUCT(")[1:]
}
APIS = {
    name: (int(key), int(last), int(flexible or 127))
    for key, name, last, flexible in re.findall(r"(?m)^API\((\d+), \w+, (\w+), \d+, (\d+), (\d*)", (SOURCES / "apis.def").read_text())
}


@functools.cache
def option(field, pattern, otherwise):
    return int(found[1]) if (found := re.search(pattern + r"(-?\d+)", field.options)) else otherwise


def uvarint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + uvarint(number >> 7)


class Codec(io.BytesIO):
    def __init__(self, api, version, data=b""):
        super().__init__(data)
        self.version, self.is_flexible = version, version >= APIS[api][2]

    def fields(self, kind):
        return [
            one
            for one in STRUCTS[kind]
            if "TAGGED" not in one.options
            and option(one, r"^(?:SINCE|BETWEEN)\(", 0) <= self.version <= option(one, r"^(?:UNTIL\(|BETWEEN\(\d+, )", 127)
        ]

    def put_length(self, value, kind):
        count = -1 if value is None else len(value)
        return uvarint(count + 1) if self.is_flexible else self.put("INT16" if kind == "STRING" else "INT32", count)

    def put(self, kind, value):
        if kind in NUMBERS:
            return struct.pack(NUMBERS[kind], value)
        if kind in STRUCTS:
            return (
                value
                if isinstance(value, bytes)
                else b"".join(self.put_field(one, value) for one in self.fields(kind)) + b"\0" * self.is_flexible
            )
        value = value.encode() if isinstance(value, str) else value
        return self.put_length(value, kind) + (value or b"")

    def put_field(self, field, values):
        is_number = field.shape == "FIELD" and field.kind.startswith(("INT", "BOOL"))
        value = values.get(field.name, option(field, r"DEFAULT\(", 0) if is_number else None if "NULLABLE" in field.options else b"")
        if field.shape == "FIELD":
            return self.put(field.kind, value)
        if "SINGLE" in field.options:
            return b"\xff" if value is None else b"\1" * ("NULLABLE" in field.options) + self.put(field.kind, value)
        return self.put_length(value, field.shape) + b"".join(self.put(field.kind, one) for one in value or [])

    def get_uvarint(self):
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.get_uvarint() << 7

    def get_length(self, kind):
        return self.get_uvarint() - 1 if self.is_flexible else self.get("INT16" if kind == "STRING" else "INT32")

    def get(self, kind, field_count=None):
        if kind in NUMBERS:
            return struct.unpack(NUMBERS[kind], self.read(struct.calcsize(NUMBERS[kind])))[0]
        if kind not in STRUCTS:
            count = self.get_length(kind)
            return None if count < 0 else self.read(count).decode() if kind == "STRING" else self.read(count)
        values = {one.name: self.get_field(one) for one in self.fields(kind)[:field_count]}
        for _ in range(self.is_flexible and not field_count and self.get_uvarint()):
            self.get_uvarint()
            self.read(self.get_uvarint())
        return values

    def get_field(self, field):
        if "SINGLE" in field.options and "NULLABLE" in field.options and self.get("INT8") < 0:
            return None
        if field.shape == "FIELD" or "SINGLE" in field.options:
            return self.get(field.kind)
        count = self.get_length(field.shape)
        return None if count < 0 else [self.get(field.kind) for _ in range(count)]


def encode_request(api, version, /, **fields):
    """Return the frame of a request."""
    codec = Codec(api, version)
    header = struct.pack(">hhih4s", APIS[api][0], version, 0, 4, b"test") + b"\0" * codec.is_flexible
    data = header + codec.put(f"{api}_request", fields)
    return struct.pack(">i", len(data)) + data


class Connection:
    def __init__(self, address, tls_context=None):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, port), 120)
        if tls_context:
            self.socket = tls_context.wrap_socket(self.socket, server_hostname=host)
        self.input = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, api, version=None, **fields):
        """Send a request, by default in the highest version. Return a function that awaits the response, and can
        be told to decode only its first fields."""
        codec = Codec(api, APIS[api][1] if version is None else version)
        self.socket.sendall(encode_request(api, codec.version, **fields))

        def receive(field_count=None):
            if not (response := self.input.read(int.from_bytes(self.input.read(4), "big"))):
                raise ConnectionError("the node closed the connection")
            return Codec(api, codec.version, response[4 + (codec.is_flexible and api != "api_versions") :]).get(
                f"{api}_response", field_count
            )

        return receive

    def call(self, api, version=None, **fields):
        return self.send(api, version, **fields)()
