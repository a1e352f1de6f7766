#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""An independent client of the native protocol, written from docs/reference/formats/wire.md.

    wire.py samples FILE                        decode and re-encode samples from test/unit/wire/testdata
    wire.py HOST:PORT topics                    print the METADATA response
    wire.py HOST:PORT create TOPIC [PARTITIONS]
    wire.py HOST:PORT produce TOPIC PARTITION   each line of stdin is a record
    wire.py HOST:PORT fetch TOPIC PARTITION [OFFSET]

It shares no code with the server. The message layouts are parsed from wire.md at import time, so an error or
omission in that document makes the tests fail. Use in tests:

    client = wire.Client("127.0.0.1:9192")
    client.call("TOPIC_CREATE", request=os.urandom(16), name="a", partition_count=1)
    log = client.partition("a", 0)["log"]
    response, _ = client.call("PRODUCE", wire.batch_of([b"hello"]), log=log, acks=2, timeout_ms=5000, token=-1,
                              expected_end=-1)
    response, batches = client.call("FETCH", log=log, offset=0, bytes_max=65536, level=1)
    [record.value for record in wire.records_of(batches)]
"""

import collections
import json
import os
import re
import socket
import struct
import sys
import time
from pathlib import Path

from segments import crc32c

PAGE = Path(__file__).resolve().parent.parent.parent / "docs" / "reference" / "formats" / "wire.md"
HEADER, SENDER, HAS_SENDER = struct.Struct("<IBBHIIQI"), struct.Struct("<16s16siQQ"), 1
NUMBERS = {"u8": "<B", "u32": "<I", "u64": "<Q", "i32": "<i", "i64": "<q", "error": "<I", "node": "<i"}

Field = collections.namedtuple("Field", "name type body most since")
Kind = collections.namedtuple("Kind", "number name body has_payload since")
Sender = collections.namedtuple("Sender", "cluster storage node incarnation run")
ENSURE = 4  # The action that sets a topic's setting, unless the value is already in effect.
Message = collections.namedtuple("Message", "kind version shard correlation sender fields payload")
Record = collections.namedtuple("Record", "offset timestamp_ms key value is_control")


class WireError(Exception):
    """A protocol violation or an error response. `code` is the error's name, if there is one."""

    def __init__(self, text, code=None, fields=None):
        super().__init__(text)
        self.code, self.fields = code, fields


# -- Parsing wire.md --


def rows_of(text):
    """Return the cells of the rows of the first table in @text."""
    rows = re.search(r"^\|[- |]+\|\n((?:\|.*\n)*)", text, re.M)[1].splitlines()
    return [[cell.strip() for cell in row.strip("|").split("|")] for row in rows]


def field_of(row):
    name, kind, since, _ = row
    match = re.fullmatch(r"(\w+)(?: \[(\w+)\]\(#\w+\))?(?:, at most (\d+))?", kind)
    return Field(name, match[1], match[2], int(match[3] or 0), int(since))


class Tables:
    """The versions, message types, errors and fields that wire.md defines."""

    def __init__(self, page=PAGE):
        text = page.read_text()
        self.version = int(re.search(r"^The newest version is (\d+)", text, re.M)[1])
        parts = re.split(r"^##+ (.*)\n", text, flags=re.M)
        parts = dict(zip(parts[1::2], parts[2::2]))
        kinds = [Kind(int(row[0]), row[1], re.match(r"\[(\w+)\]", row[2])[1], bool(row[3]), int(row[4])) for row in rows_of(parts["Kinds"])]
        self.errors = {int(row[0]): row[1] for row in rows_of(parts["Errors"])}
        self.kinds = {kind.name: kind for kind in kinds}
        self.numbers = {kind.number: kind for kind in kinds}
        self.bodies = {
            name: [field_of(row) for row in rows_of(part)] for name, part in parts.items() if re.search(r"^\| field \| type \|", part, re.M)
        }


TABLES = Tables()


# -- Frames --


def put_fields(body, values, version):
    """Encode the dict @values. Missing fields are zero or empty."""
    unknown = set(values) - {field.name for field in TABLES.bodies[body]}
    if unknown:
        raise KeyError(f"{body} has no {', '.join(sorted(unknown))}")
    out = b""
    for field in TABLES.bodies[body]:
        if field.since > version:
            continue
        value = values.get(field.name)
        if field.type == "one":
            out += put_fields(field.body, value or {}, version)
        elif field.type == "rows":
            out += struct.pack("<I", len(value or ()))
            distinct = {id(row): row for row in value or ()}  # A test may repeat one row many times.
            encoded = {key: put_fields(field.body, row, version) for key, row in distinct.items()}
            out += b"".join(encoded[id(row)] for row in value or ())
        elif field.type == "text":
            text = (value or "").encode(errors="surrogateescape")
            out += struct.pack("<I", len(text)) + text
        elif field.type == "id":
            out += struct.pack("16s", value or b"")
        elif field.type == "flag":
            out += bytes([1 if value else 0])
        else:
            out += struct.pack(NUMBERS[field.type], value or 0)
    return out


def encode(kind, fields, payload=b"", version=1, shard=0, correlation=0, sender=None):
    """Encode a message as a frame."""
    row = TABLES.kinds[kind]
    body = put_fields(row.body, fields, version)
    behind = (SENDER.pack(*sender) if sender else b"") + body
    flags = HAS_SENDER if sender else 0
    head = HEADER.pack(HEADER.size - 4 + len(behind) + len(payload), version, flags, row.number, 0, shard, correlation, len(body))
    crc = crc32c(head[:8] + head[12:] + behind)
    return head[:8] + struct.pack("<I", crc) + head[12:] + behind + payload


class Reader:
    """A cursor over bytes. Reading past the end raises WireError."""

    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, count):
        if count > len(self.data) - self.at:
            raise WireError(f"{count} bytes wanted at {self.at} of {len(self.data)}")
        self.at += count
        return self.data[self.at - count : self.at]

    def number(self, form):
        return struct.unpack(form, self.take(struct.calcsize(form)))[0]


def get_fields(reader, body, version):
    values = {}
    for field in TABLES.bodies[body]:
        count = reader.number("<I") if field.since <= version and field.type in ("rows", "text") else 0
        if field.type == "one":
            values[field.name] = get_fields(reader, field.body, version if field.since <= version else 0)
        elif field.type == "rows":
            values[field.name] = [get_fields(reader, field.body, version) for _ in range(count)]
        elif field.type == "text":
            values[field.name] = reader.take(count).decode(errors="surrogateescape")
        elif field.since > version:
            values[field.name] = bytes(16) if field.type == "id" else 0
        elif field.type == "id":
            values[field.name] = reader.take(16)
        elif field.type == "flag":
            values[field.name] = reader.number("<B") == 1
        else:
            values[field.name] = reader.number(NUMBERS[field.type])
    return values


def decode(frame):
    """Decode @frame into a Message."""
    rest, version, flags, number, crc, shard, correlation, field_bytes = HEADER.unpack_from(frame)
    fields_at = HEADER.size + (SENDER.size if flags & HAS_SENDER else 0)
    end = fields_at + field_bytes
    if rest != len(frame) - 4 or end > len(frame) or crc32c(frame[:8] + frame[12:end]) != crc:
        raise WireError("corrupt frame")
    kind = TABLES.numbers[number]
    sender = Sender(*SENDER.unpack_from(frame, HEADER.size)) if flags & HAS_SENDER else None
    reader = Reader(frame[fields_at:end])
    fields = get_fields(reader, kind.body, version)
    if reader.at != field_bytes:
        raise WireError(f"{kind.name}: bytes are left behind the fields")
    return Message(kind.name, version, shard, correlation, sender, fields, frame[end:])


# -- Uncompressed batches (docs/reference/formats/batch.md) --


def varint(value):
    value = (value << 1) ^ (value >> 63)
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes(out + bytes([value]))


def field_bytes(data):
    return varint(-1) if data is None else varint(len(data)) + data


def seal(records, count, timestamp_ms, producer=(-1, -1, -1), attributes=0):
    """Put a batch header in front of the encoded @records, which are not checked."""
    checked = struct.pack(">hiqqqhii", attributes, count - 1, timestamp_ms, timestamp_ms, *producer, count) + records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def encode_records(values):
    """Encode the records of a batch. Each of @values is a value or a (key, value) pair."""
    records = bytearray()
    for index, value in enumerate(values):
        key, value = value if isinstance(value, tuple) else (None, value)
        record = b"\0" + varint(0) + varint(index) + field_bytes(key) + field_bytes(value) + varint(0)
        records += varint(len(record)) + record
    return bytes(records)


def batch_of(values, producer=(-1, -1, -1), timestamp_ms=None):
    """Encode a batch of @values, as in encode_records. @producer is (id, epoch, sequence)."""
    now = int(time.time() * 1000) if timestamp_ms is None else timestamp_ms
    return seal(encode_records(values), len(values), now, producer)


def get_varint(reader):
    value = shift = 0
    while True:
        byte = reader.take(1)[0]
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1)


def get_bytes(reader):
    count = get_varint(reader)
    return None if count < 0 else reader.take(count)


def records_of(batches):
    """Yield the records in @batches."""
    reader = Reader(batches)
    while reader.at < len(batches):
        first, count = struct.unpack(">qi", reader.take(12))
        batch = Reader(reader.take(count))
        _, magic, crc = struct.unpack(">ibI", batch.take(9))
        if magic != 2 or crc32c(batch.data[9:]) != crc:
            raise WireError(f"the batch at offset {first} is damaged")
        attributes, _, time_first, *_, records = struct.unpack(">hiqqqhii", batch.take(40))
        if attributes & 7:
            raise WireError(f"the batch at offset {first} is compressed")
        for _ in range(records):
            record = Reader(batch.take(get_varint(batch)))
            record.take(1)
            timestamp, offset = time_first + get_varint(record), first + get_varint(record)
            yield Record(offset, timestamp, get_bytes(record), get_bytes(record), bool(attributes & 0x20))


# -- A client --


def config_rows(settings):
    """Return the field `configs` of a request that gives a topic the @settings, a map from names to values."""
    return [{"name": name, "value": str(value), "action": ENSURE} for name, value in settings.items()]


def settings_of(topic):
    """Return the settings that the row @topic of a METADATA response lists, as a map from names to texts."""
    return {row["name"]: row["value"] for row in topic["configs"]}


class Client:
    """A blocking connection to one node. Methods raise WireError or OSError on failure."""

    def __init__(self, address, timeout_s=10, version_max=None, context=None, source=""):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host.strip("[]"), int(port)), timeout_s, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if context:
            self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self.correlation, self.version = 0, 1
        self.keepalive_time = time.monotonic()
        self.shard_key = 0  # Must be set to reach a log on a node that has several shards.
        self.hello, _ = self.call("CLIENT_HELLO", version_min=1, version_max=version_max or TABLES.version, client="wire.py")
        self.version = self.hello["version"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.socket.close()

    def keep_alive(self):
        """Send a keepalive, at most once a second. A node closes a connection that has been silent for five."""
        if time.monotonic() - self.keepalive_time > 1:
            self.keepalive_time = time.monotonic()
            self.socket.sendall(bytes(4))

    def receive(self, count):
        data = bytearray()
        while len(data) < count:
            piece = self.socket.recv(count - len(data))
            if not piece:
                raise ConnectionError("the node has closed the connection")
            data += piece
        return bytes(data)

    def send(self, kind, payload=b"", **fields):
        """Send a request and return its correlation id."""
        self.correlation += 1
        self.socket.sendall(encode(kind, fields, payload, self.version, self.shard_key, self.correlation))
        return self.correlation

    def response(self):
        """Return the next message."""
        while (rest := self.receive(4)) == bytes(4):  # Skip keepalives.
            pass
        return decode(rest + self.receive(int.from_bytes(rest, "little")))

    def ask(self, kind, payload=b"", **fields):
        """Send a request and return the response's (fields, payload), even if it reports an error."""
        correlation = self.send(kind, payload, **fields)
        message = self.response()
        while message.correlation != correlation:  # Skip responses to abandoned requests.
            message = self.response()
        return message.fields, message.payload

    def call(self, kind, payload=b"", **fields):
        """Like ask, but raise WireError if the response reports an error."""
        found, payload = self.ask(kind, payload, **fields)
        if found.get("error"):
            code = TABLES.errors.get(found["error"], str(found["error"]))
            raise WireError(f"{kind}: {code}: {found.get('message')}", code, found)
        return found, payload

    def partition(self, topic, number):
        """Return the metadata of one partition."""
        found, _ = self.call("METADATA", topics=[{"name": topic}])
        if found["topics"][0]["error"]:
            code = TABLES.errors[found["topics"][0]["error"]]
            raise WireError(f"topic '{topic}': {code}", code, found)
        for row in found["topics"][0]["partitions"]:
            if row["number"] == number:
                return row
        raise WireError(f"topic '{topic}' has no partition {number} yet", "PYR_ERR_NOT_FOUND", found)


def connect_many(count, connect):
    """Return @count clients from @connect(). On a busy machine, that can take longer than a node lets the first ones be silent."""
    clients = []
    for _ in range(count):
        clients.append(connect())
        for client in clients:
            client.keep_alive()
    return clients


# -- Command line --


def lines_of(fields, body, path=""):
    """Yield (field, " name=value") in the format of the C message printer."""
    for field in TABLES.bodies[body]:
        value, name = fields[field.name], path + field.name
        if field.type == "one":
            for inner, text in lines_of(value, field.body, name + "."):  # A nested field is no older than its parent.
                yield max(inner, field, key=lambda one: one.since), text
        elif field.type == "rows":
            yield field, f" {name}={len(value)}"
            for index, row in enumerate(value):
                yield from lines_of(row, field.body, f"{name}[{index}].")
        elif field.type == "text":
            yield field, f" {name}={json.dumps(value)}"
        elif field.type == "id":
            yield field, f" {name}={value.hex()}"
        else:
            yield field, f" {name}={TABLES.errors[value] if field.type == 'error' else int(value)}"


def text_of(message):
    node = f" node={message.sender.node}" if message.sender else ""
    text = f"{message.kind} v{message.version} #{message.correlation} shard={message.shard}{node}"
    text += "".join(part for field, part in lines_of(message.fields, TABLES.kinds[message.kind].body) if field.since <= message.version)
    return text + (f" payload={len(message.payload)} bytes" if message.payload else "")


def check_samples(path):
    """Yield (name, problem) for each sample, which is a line of text followed by the frame in hex."""
    lines = Path(path).read_text().splitlines()
    for text, frame in zip(lines[::2], lines[1::2]):
        message = decode(bytes.fromhex(frame))
        again = encode(message.kind, message.fields, message.payload, message.version, message.shard, message.correlation, message.sender)
        problem = "" if text_of(message) == text else f"decoded {text_of(message)}, expected {text}"
        yield " ".join(text.split()[:2]), problem or ("" if again.hex() == frame else f"encoded {again.hex()}")


def show(client, words):
    what, *words = words
    if what == "topics":
        found, _ = client.call("METADATA")
        print(json.dumps(found, indent=2, default=bytes.hex))
    elif what == "create":
        count = int(words[1]) if len(words) > 1 else 1
        found, _ = client.call("TOPIC_CREATE", request=os.urandom(16), name=words[0], partition_count=count, timeout_ms=10000)
        print(found["topic"].hex())
    elif what == "produce":
        log = client.partition(words[0], int(words[1]))["log"]
        values = [line.rstrip(b"\n") for line in sys.stdin.buffer]
        found, _ = client.call("PRODUCE", batch_of(values), log=log, acks=2, timeout_ms=10000, token=-1, expected_end=-1)
        print(json.dumps(found))
    else:
        log = client.partition(words[0], int(words[1]))["log"]
        offset = int(words[2]) if len(words) > 2 else 0
        _, batches = client.call("FETCH", log=log, offset=offset, bytes_max=1 << 20, level=1)
        for record in records_of(batches):
            if not record.is_control and record.offset >= offset:
                print(record.offset, (record.value or b"").decode(errors="replace"))


def main(words):
    if len(words) == 2 and words[0] == "samples":
        problems = [f"{name}: {problem}" for name, problem in check_samples(words[1]) if problem]
        print("\n".join(problems))
        return 1 if problems else 0
    if len(words) < 2 or words[1] not in ("topics", "create", "produce", "fetch"):
        print(__doc__, file=sys.stderr)
        return 2
    try:
        with Client(words[0]) as client:
            show(client, words[1:])
        return 0
    except (WireError, OSError) as error:
        print(f"wire.py: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
