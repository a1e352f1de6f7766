#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A fake server with optional bugs, used to test the clients, faults and checker themselves.

    fake_node.py serve --config FILE

This single node stores each log in one file and implements the part of the native protocol that
harness/clients.py uses. It drops some responses. It is correct under kill -9 unless FAKE_NODE_BUG selects one of
these bugs:

    forget   acknowledges writes that are still in a user-space buffer, and loses them when killed
    repeat   ignores producer sequence numbers, so a retry is appended twice
    lag      sometimes hides the newest batch from readers
"""

import http.server
import json
import os
import random
import re
import socketserver
import struct
import sys
import threading
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import segments
import wire

BUG = os.environ.get("FAKE_NODE_BUG", "")
EPOCH = 1025
FORGET_BYTES = 1 << 16
LOST_SHARE = 0.01  # Fraction of produce requests for which the connection is closed without a response.


class Log:
    """The batches of one partition, in memory and in a file."""

    def __init__(self, directory):
        directory.mkdir(parents=True, exist_ok=True)
        self.lock, self.end, self.seen = threading.Lock(), 0, {}
        self.batches = segments.read_log(directory)
        for batch in self.batches:
            self.learn(batch)
        path = directory / f"{0:020}.log"
        self.file = open(path, "r+b" if path.exists() else "w+b", buffering=FORGET_BYTES)
        self.file.truncate(sum(len(batch.data) for batch in self.batches))
        self.file.seek(0, os.SEEK_END)

    def learn(self, batch):
        self.end = batch.end
        producer = struct.unpack_from(">qhi", batch.data, 43)
        if producer[0] >= 0 and BUG != "repeat":
            self.seen[producer] = batch.base

    def append(self, payload):
        """Append one batch unless it is a duplicate, and return its offset."""
        producer = struct.unpack_from(">qhi", payload, 43)
        with self.lock:
            if producer in self.seen:
                return self.seen[producer]
            data = struct.pack(">q", self.end) + payload[8:12] + struct.pack(">i", EPOCH) + payload[16:]
            self.file.write(data)
            if BUG != "forget":
                self.file.flush()
            batch = segments.batch_at(data, 0, {})
            self.batches.append(batch)
            self.learn(batch)
            return batch.base

    def read(self, offset):
        """Return (batches from @offset on, visible end)."""
        with self.lock:
            batches = self.batches
            if BUG == "lag" and batches and random.random() < 0.1:
                batches = batches[:-1]
            found = b"".join(batch.data for batch in batches[-1000:] if batch.end > offset)
            if batches and batches[-1000:][0].base > offset:
                found = b"".join(batch.data for batch in batches if offset < batch.end <= offset + 1000)
            return found, batches[-1].end if batches else 0


class Store:
    def __init__(self, directory):
        self.directory, self.logs, self.lock = Path(directory), {}, threading.Lock()
        self.directory.mkdir(parents=True, exist_ok=True)
        for path in self.directory.iterdir():
            if re.fullmatch(r".*-\d+", path.name):
                self.open(path.name)

    def open(self, name):
        with self.lock:
            self.logs.setdefault(name.encode().ljust(16, b"\0")[:16], Log(self.directory / name))

    def respond(self, kind, asked, payload):
        """Return the type, fields and payload of the response."""
        fields, batches = {}, b""
        if kind == "CLIENT_HELLO":
            fields = {"version": 1, "node": 1}
        elif kind == "TOPIC_CREATE":
            for number in range(asked["partition_count"]):
                self.open(f"{asked['name']}-{number}")
        elif kind == "METADATA":
            name = asked["topics"][0]["name"]
            rows = [
                {"number": int(log.rstrip(b"\0").rpartition(b"-")[2]), "log": log, "leader": 1, "epoch": EPOCH}
                for log in self.logs
                if log.startswith(name.encode() + b"-")
            ]
            fields = {"topics": [{"name": name, "partitions": rows}]}
        elif kind == "PRODUCER_ID":
            fields = {"producer": random.getrandbits(60), "epoch": 0}
        elif kind == "PRODUCE":
            fields = {"offset": self.logs[asked["log"]].append(payload), "epoch": EPOCH, "replicas_in_memory": 1, "replicas_durable": 1}
        elif kind == "FETCH":
            batches, end = self.logs[asked["log"]].read(asked["offset"])
            fields = {"offset_committed": end, "offset_end": end}
        return f"{kind}_RESPONSE", fields, batches


class Connection(socketserver.BaseRequestHandler):
    def handle(self):
        with self.request.makefile("rb") as stream:
            while len(head := stream.read(4)) == 4:
                message = wire.decode(head + stream.read(int.from_bytes(head, "little")))
                kind, fields, payload = self.server.store.respond(message.kind, message.fields, message.payload)
                if kind == "PRODUCE_RESPONSE" and random.random() < LOST_SHARE:
                    return
                self.request.sendall(wire.encode(kind, fields, payload, correlation=message.correlation))


class Ready(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True


def main(arguments):
    config = json.loads(Path(arguments[-1]).read_text())
    for key, handler in (("client_address", Connection), ("http_address", Ready)):
        host, port = config["network"][key].split(":")
        server = Server((host, int(port)), handler)
        if handler is Connection:
            server.store = Store(config["node"]["data_dir"])
            threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        server.serve_forever()
    except SystemExit:
        return 0


if __name__ == "__main__":
    import signal

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    sys.exit(main(sys.argv[1:]))
