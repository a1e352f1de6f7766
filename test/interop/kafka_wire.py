# SPDX-License-Identifier: Apache-2.0
"""A minimal Kafka protocol client that shares nothing with Pyralog's codec.

The message layouts come from the JSON schemas inside Apache Kafka's own client library. A message is a dict with the
field names of its schema. The encoder uses the default for a missing field, and ignores keys that the chosen version
does not have, so that one dict can serve all versions. The decoder rejects what the schema does not allow.
"""

import functools
import gzip
import io
import json
import re
import socket
import struct
import zipfile

import apache_kafka
import segments

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d", "uuid": "16s"}
BATCH_HEADER = struct.Struct(">qiibIhiqqqhii")
BATCH_FIELDS = (
    "BaseOffset",
    "Length",
    "LeaderEpoch",
    "Magic",
    "Crc",
    "Attributes",
    "LastOffsetDelta",
    "BaseTimestamp",
    "MaxTimestamp",
    "ProducerId",
    "ProducerEpoch",
    "BaseSequence",
    "Count",
)
CRC_END = 21
# By codec number. Except for gzip, each wraps its input in the codec's format as one literal block.
COMPRESSORS = {
    1: lambda data: gzip.compress(data, mtime=0),
    2: lambda data: uvarint(len(data)) + struct.pack("<BH", 61 << 2, len(data) - 1) + data,
    3: lambda data: bytes.fromhex("04224d18604082") + struct.pack("<I", len(data) | 1 << 31) + data + bytes(4),
    4: lambda data: bytes.fromhex("28b52ffd0050") + struct.pack("<I", len(data) << 3 | 1)[:3] + data,
}


@functools.cache
def schemas():
    """Return the schemas by name, such as "FetchRequest"."""
    with zipfile.ZipFile(next(apache_kafka.LIBS.glob("kafka-clients-*.jar"))) as jar:
        texts = [jar.read(name).decode() for name in jar.namelist() if re.fullmatch(r"common/message/\w+\.json", name)]
    return {schema["name"]: schema for schema in (json.loads(re.sub(r"(?m)^\s*//.*$", "", text)) for text in texts)}


def includes(versions, version):
    """Return whether a range such as "none", "3", "3+" or "3-5" includes @version."""
    numbers = [int(number) for number in re.findall(r"\d+", versions)]
    return bool(numbers) and numbers[0] <= version and (versions.endswith("+") or version <= numbers[-1])


def uvarint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + uvarint(number >> 7)


def varint(number):
    return uvarint(number << 1 ^ number >> 63)


def default_of(field):
    kind, text = field["type"], str(field.get("default", ""))
    if text == "null":
        return None
    if kind in NUMBERS:
        return bytes(16) if kind == "uuid" else text.lower() == "true" if kind == "bool" else int(text or "0", 0)
    return [] if kind.startswith("[]") else text if kind == "string" else b"" if kind in ("bytes", "records") else {}


class Codec:
    """Encodes and decodes one version of the message @name. It sends no tagged fields, but decodes them."""

    def __init__(self, name, version):
        self.schema, self.version = schemas()[name], version
        self.is_flexible = includes(self.schema["flexibleVersions"], version)

    def fields(self, parent, is_tagged=False):
        if "fields" not in parent:
            parent = next(one for one in self.schema["commonStructs"] if one["name"] == parent["type"].lstrip("[]"))
        return [field for field in parent["fields"] if includes(field["versions"], self.version) and ("tag" in field) == is_tagged]

    def is_nullable_struct(self, field):
        return not field["type"].startswith("[]") and includes(field.get("nullableVersions", ""), self.version)

    def encode(self, value, field=None, kind="struct"):
        field = field or self.schema
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind not in ("string", "bytes", "records") and not kind.startswith("[]"):
            if value is None:
                return b"\xff"
            flag = b"\1" * self.is_nullable_struct(field)
            return (
                flag
                + b"".join(self.encode(value.get(one["name"], default_of(one)), one, one["type"]) for one in self.fields(field))
                + b"\0" * self.is_flexible
            )
        value = value.encode() if isinstance(value, str) else value
        count = -1 if value is None else len(value)
        prefix = uvarint(count + 1) if self.is_flexible else struct.pack(">h" if kind == "string" else ">i", count)
        return prefix + (b"".join(self.encode(item, field, kind[2:]) for item in value or []) if kind[0] == "[" else value or b"")

    def decode(self, source, field=None, kind="struct"):
        field = field or self.schema
        if kind in NUMBERS:
            return struct.unpack(">" + NUMBERS[kind], source.take(struct.calcsize(">" + NUMBERS[kind])))[0]
        if kind not in ("string", "bytes", "records") and not kind.startswith("[]"):
            if self.is_nullable_struct(field) and source.take(1) == b"\xff":
                return None
            value = {one["name"]: self.decode(source, one, one["type"]) for one in self.fields(field)}
            known = {one["tag"]: one for one in self.fields(field, is_tagged=True)}
            for tag, data in source.tags() if self.is_flexible else []:
                value[known[tag]["name"]] = self.decode(Reader(data), known[tag], known[tag]["type"])
            return value
        count = source.uvarint() - 1 if self.is_flexible else self.decode(source, field, "int16" if kind == "string" else "int32")
        if count < 0:
            if count != -1 or not includes(field.get("nullableVersions", ""), self.version):
                raise ValueError(f"{self.schema['name']} v{self.version}: {field['name']} has the length {count}")
            return None
        if kind.startswith("[]"):
            return [self.decode(source, field, kind[2:]) for _ in range(count)]
        return source.take(count).decode() if kind == "string" else source.take(count)


class Reader(io.BytesIO):
    def take(self, count):
        if len(data := self.read(count)) < count:
            raise ValueError("the response ends in the middle of a field")
        return data

    def varint(self):
        number = self.uvarint()
        return number >> 1 ^ -(number & 1)

    def varint_bytes(self):
        count = self.varint()
        return None if count < 0 else self.take(count)

    def uvarint(self):
        byte = self.take(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.uvarint() << 7

    def tags(self):
        return [(self.uvarint(), self.take(self.uvarint())) for _ in range(self.uvarint())]


def frame(api, version, fields, correlation_id=0, edit=lambda body: body):
    """Return a complete request. Its encoded body is passed through @edit."""
    codec = Codec(f"{api}Request", version)
    data = struct.pack(">hhih", codec.schema["apiKey"], version, correlation_id, 6) + b"script"
    data += b"\0" * codec.is_flexible + edit(codec.encode(fields))
    return struct.pack(">i", len(data)) + data


class Connection:
    """A connection to the broker at @address, which is "host:port"."""

    def __init__(self, address, seconds_max=40):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), seconds_max)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.sent_count = self.socket.makefile("rb"), 0

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, api, version, fields, edit=lambda body: body):
        """Send a request, and return the ticket for receive()."""
        self.sent_count += 1
        self.socket.sendall(frame(api, version, fields, self.sent_count, edit))
        return api, version, self.sent_count

    def receive(self, ticket):
        """Return the next response, which must be that to @ticket. Raises ConnectionError if the broker has disconnected."""
        api, version, correlation_id = ticket
        if len(prefix := self.input.read(4)) < 4:
            raise ConnectionError("the broker closed the connection")
        source, codec = Reader(self.input.read(int.from_bytes(prefix, "big"))), Codec(f"{api}Response", version)
        if int.from_bytes(source.take(4), "big") != correlation_id:
            raise ValueError(f"{api} v{version}: the response has the wrong correlation id")
        if codec.is_flexible and api != "ApiVersions":
            source.tags()
        response = codec.decode(source)
        if source.read():
            raise ValueError(f"{api} v{version}: the response has trailing bytes")
        return response

    def call(self, api, version, **fields):
        return self.receive(self.send(api, version, fields))


def batch(records, edit=lambda body: body, **header):
    """Return a record batch of (timestamp, key, value) tuples. @header overrides BATCH_FIELDS, and the codec in its
    Attributes is applied. The records are passed through @edit before the checksum is computed."""
    times, body = [record[0] for record in records] or [0], b""
    for number, (timestamp, *parts) in enumerate(records):
        record = b"\0" + varint(timestamp - times[0]) + varint(number)
        record += b"".join(varint(-1) if part is None else varint(len(part)) + part for part in parts) + varint(0)
        body += varint(len(record)) + record
    body = edit(COMPRESSORS.get(header.get("Attributes", 0) & 7, bytes)(body))
    values = (0, BATCH_HEADER.size - 12 + len(body), -1, 2, 0, 0, len(records) - 1, times[0], max(times), -1, -1, -1, len(records))
    fields = dict(zip(BATCH_FIELDS, values)) | header
    fields["Crc"] = header.get("Crc", segments.crc32c(BATCH_HEADER.pack(*fields.values())[CRC_END:] + body))
    return BATCH_HEADER.pack(*fields.values()) + body


def batches_in(data):
    """Return the header fields and the Body of each complete batch in @data. Crc tells whether the checksum is right."""
    found = []
    while len(data) >= BATCH_HEADER.size:
        fields = dict(zip(BATCH_FIELDS, BATCH_HEADER.unpack_from(data)))
        if (end := 12 + fields["Length"]) > len(data):
            break
        found.append(fields | {"Crc": fields["Crc"] == segments.crc32c(data[CRC_END:end]), "Body": data[BATCH_HEADER.size : end]})
        data = data[end:]
    return found


def only_record_in(body):
    """Return the fields of the only record in @body, the Body of an uncompressed batch."""
    source = Reader(body)
    source.varint()  # The record's length.
    record = {"Attributes": source.take(1), "TimestampDelta": source.varint(), "OffsetDelta": source.varint()}
    record |= {"Key": source.varint_bytes(), "Value": source.varint_bytes()}
    headers = [{"Name": source.varint_bytes().decode(), "Value": source.varint_bytes()} for _ in range(source.varint())]
    return record | {"Headers": headers}
